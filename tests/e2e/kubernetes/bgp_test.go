package kubernetes

import (
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
)

// routerConfig is the FRR configuration of the router that the recipe names.
const routerConfig = `router bgp 65001
 no bgp ebgp-requires-policy
 neighbor 10.0.0.1 remote-as 64512
 neighbor 10.0.0.2 remote-as 64512
 neighbor 10.0.0.3 remote-as 64512
`

// readBGPRecipe returns the two YAML blocks of the manual's BGP recipe.
func readBGPRecipe(t *testing.T) (values, service []byte) {
	t.Helper()
	recipe := manual.Read(t, repoRoot+"/docs/kubernetes/services.md")[0].Section(t, "Announce a Service with BGP")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?) *```").FindAllSubmatch([]byte(recipe), -1)
	if len(blocks) != 2 {
		t.Fatalf("the recipe has %d YAML blocks, want the Helm values and the Service", len(blocks))
	}
	return blocks[0][1], blocks[1][1]
}

// TestBGPRecipe follows the manual's BGP recipe, with FRR as the router and client. There are no
// kubelets, so the test copies the chart's configuration into the nodes' files and restarts them.
func TestBGPRecipe(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	values, service := readBGPRecipe(t)
	k := startKubeCluster(t, *programs)
	router := must.Get(k.Lab.AddHost("router", 111))(t)
	must.Do(t, router.Do(exec.Command("ip", "address", "add", "10.0.0.254/24", "dev", "eth0").Run))
	must.Do(t, must.Get(router.NewBGP(routerConfig))(t).Start())
	k.createService("lan", nil, "n1", "n2", "n3")
	lanVIP := k.awaitVIP("lan")

	config := k.renderConfig(values)
	for _, n := range k.Nodes {
		k.restartWith(n, config)
	}
	first := k.Nodes[0]
	must.Get(lab.RunCLIOn(t.Context(), first.Host, first.Binary, "apply", first.Config, "--socket", first.Socket))(t)
	k.post(services, parseYAML(t, service))
	k.post(endpoints, k.endpointSlice("web", "n2", "n3"))

	vip := netip.MustParseAddr("10.99.0.1")
	awaitPod := func(situation string, a netip.Addr) {
		k.until("a pod responds at "+a.String()+" "+situation, func() bool {
			node, _ := askPod(router, a)
			return k.Node(node) != nil
		})
	}
	awaitPod("after the recipe", vip)
	awaitPod("after the recipe", lanVIP)
	route := string(must.Get(exec.Command("ip", "-n", router.Namespace(), "route", "get", vip.String()).Output())(t))
	isNextHop := func(n *lab.Node) bool { return strings.Contains(route, "via "+n.Host.IPv4.String()+" ") }
	owner, found := slicesx.Find(k.Nodes, isNextHop)
	if !found {
		t.Fatalf("route of the router = %q, want a node as the next hop", route)
	}
	must.Do(t, owner.Host.Isolate())
	awaitPod("after its node was isolated", vip)
}

func parseYAML(t *testing.T, text []byte) (o object) {
	t.Helper()
	must.Do(t, yaml.Unmarshal(text, &o))
	return o
}

// renderConfig returns the daemon's configuration that the chart generates from the values.
func (k *kubeCluster) renderConfig(values []byte) object {
	k.t.Helper()
	path := filepath.Join(k.t.TempDir(), "values.yaml")
	must.Do(k.t, os.WriteFile(path, values, 0o600))
	helm := exec.Command(k.bin+"/helm", "template", "quorate", repoRoot+"/deploy/helm/quorate", "--namespace=quorate",
		"--values", path, "--show-only=templates/configmap.yaml")
	out, err := helm.CombinedOutput()
	if err != nil {
		k.t.Fatalf("helm template: %v\n%s", err, out)
	}
	return parseYAML(k.t, []byte(parseYAML(k.t, out)["data"].(object)["quorate.yaml"].(string)))
}

// restartWith restarts a node with the keys bgp and vips of config.
func (k *kubeCluster) restartWith(n *lab.Node, config object) {
	k.t.Helper()
	file := parseYAML(k.t, must.Get(os.ReadFile(n.Config))(k.t))
	file["bgp"] = config["bgp"]
	maps.Copy(file["vips"].(object), config["vips"].(object))
	must.Do(k.t, os.WriteFile(n.Config, must.Get(yaml.Marshal(file))(k.t), 0o600))
	must.Do(k.t, n.Process().Stop(eventually.Slack))
	must.Do(k.t, n.Start())
	k.until(n.Name+" has a quorum", func() bool {
		st, err := n.APIStatus(k.t.Context())
		return err == nil && st.Quorum
	})
}
