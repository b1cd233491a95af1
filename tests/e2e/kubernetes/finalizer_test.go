package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestRemoveOldFinalizer runs the manual's command on Services that another load balancer left behind.
func TestRemoveOldFinalizer(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	const old, unrelated = "service.kubernetes.io/load-balancer-cleanup", "example.com/unrelated"
	section := manual.Read(t, repoRoot+"/docs/kubernetes/services.md")[0].Section(t, "Remove the old finalizer")
	command := manual.Page{Text: section}.Code()[0].Text
	k := startKubeCluster(t, *programs)
	withFinalizers := func(names ...string) func(meta, spec object) {
		return func(meta, _ object) { meta["finalizers"] = names }
	}
	k.createService("deleted", withFinalizers(old), "n1")
	vip := k.awaitVIP("deleted")
	k.send("DELETE", services+"/deleted", nil)
	k.createService("successor", func(_, spec object) { spec["loadBalancerIP"] = vip.String() }, "n1")
	k.post("/api/v1/namespaces", object{"metadata": object{"name": "other"}})
	const otherServices = "/api/v1/namespaces/other/services"
	k.post(otherServices, object{
		"metadata": object{"name": "kept", "finalizers": []string{old, unrelated}},
		"spec":     object{"type": "LoadBalancer", "ports": []object{{"port": 80}}},
	})

	shell := exec.Command("sh", "-ec", command)
	shell.Env = append(os.Environ(), "PATH="+k.bin+":"+os.Getenv("PATH"), "KUBECONFIG="+k.kubeconfig("admin"))
	shell.Stderr = t.Output()
	must.Do(t, k.api.Do(shell.Run))

	if got := k.awaitVIP("successor"); got != vip {
		t.Errorf("VIP of the successor = %s, want %s", got, vip)
	}
	finalizers := k.send("GET", otherServices+"/kept", nil)["metadata"].(object)["finalizers"]
	if got, want := fmt.Sprint(finalizers), "["+unrelated+"]"; got != want {
		t.Errorf("finalizers after the command = %s, want %s", got, want)
	}
}
