package kubernetes

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestAllocation checks that a takeover from another load balancer loses no address, and that a
// request that cannot be granted sets a condition that names what to change.
func TestAllocation(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	k := startKubeCluster(t, *programs)
	k.createMetalLBObject("L2Advertisement", "all", object{})
	k.subtest("externalIPs are reserved", k.testExternalIPsReserved)
	k.subtest("takeover before the pool exists", k.testTakeoverWithoutPool)
	k.subtest("takeover of a pool outside the subnets", k.testTakeoverOutsideSubnets)
	k.subtest("a node has the requested address", k.testAddressOnNode)
	k.subtest("preferred node", k.testPreferredNode)
	k.subtest("a subnet that only one node has", k.testSubnetOfOneNode)
	k.subtest("every node is labeled as excluded", k.testAllNodesExcluded)
}

func (k *kubeCluster) testExternalIPsReserved(t *testing.T) {
	k.createService("gateway", func(_, spec object) {
		spec["type"] = "ClusterIP"
		spec["externalIPs"] = []string{"10.0.0.201"}
		delete(spec, "loadBalancerClass")
	})
	k.createService("plain", nil)
	if got := k.awaitVIP("plain"); got.String() != "10.0.0.202" {
		t.Errorf("VIP with 10.0.0.201 in another Service's externalIPs = %s, want 10.0.0.202", got)
	}
}

func (k *kubeCluster) testTakeoverWithoutPool(t *testing.T) {
	vip := netip.MustParseAddr("10.0.0.160")
	k.createService("waiting", annotated("metallb.io/address-pool", "late"))
	k.inheritService("inherited", vip)
	k.awaitConditionWith("inherited", "status:False", "reason:AddressOutsidePool", "--pool-namespaces")
	k.awaitConditionWith("waiting", "status:False", "metallb.io/address-pool")
	k.checkVIPs(map[string]netip.Addr{"inherited": vip})
	if n := k.owner(vip); n != nil {
		t.Errorf("%s holds %s, want no owner for an address without a pool", n.Name, vip)
	}
	k.createMetalLBObject("IPAddressPool", "late", object{"addresses": []string{"10.0.0.160/31"}})
	k.awaitConditionWith("inherited", "status:True")
	k.awaitConditionWith("waiting", "status:True")
	k.checkVIPs(map[string]netip.Addr{"inherited": vip, "waiting": vip.Next()})
}

func (k *kubeCluster) testTakeoverOutsideSubnets(*testing.T) {
	vip := netip.MustParseAddr("10.88.0.20")
	k.createMetalLBObject("IPAddressPool", "far", object{"addresses": []string{"10.88.0.16/28"}})
	k.inheritService("far", vip)
	k.awaitConditionWith("far", "status:False", "not in any subnet", "spec.interfaces of the L2Advertisement")
	k.send("PATCH", metallb+"/l2advertisements/all", object{"spec": object{"interfaces": []string{"eth0"}}})
	k.awaitConditionWith("far", "status:True")
	k.until("the ServiceL2Status lists the advertised interface", func() bool {
		all, err := k.request("GET",
			"/apis/metallb.io/v1beta1/namespaces/quorate/servicel2statuses?labelSelector=metallb.io/service-name=far", nil)
		return err == nil && strings.Contains(fmt.Sprint(all["items"]), "interfaces:[map[name:eth0]]")
	})
	k.checkVIPs(map[string]netip.Addr{"far": vip})
}

func (k *kubeCluster) testAddressOnNode(t *testing.T) {
	must.Do(t, k.Nodes[1].Host.Do(func() error {
		return exec.Command("ip", "address", "add", "10.0.0.230/24", "dev", "eth0").Run()
	}))
	k.createService("static", annotated("metallb.io/loadBalancerIPs", "10.0.0.230"))
	got := k.awaitConditionWith("static", "status:False", "n2", "already has the address", "metallb.io/loadBalancerIPs")
	if got += k.events("static"); strings.Contains(got, "ip address del") {
		t.Errorf("status and events = %s, want no advice for hosts", got)
	}
}

func (k *kubeCluster) testPreferredNode(*testing.T) {
	k.createService("prefers", annotated("quorate/preferred-node", "n3"))
	vip := k.awaitVIP("prefers")
	for _, cordoned := range []bool{false, true, false} {
		k.send("PATCH", "/api/v1/nodes/n3", object{"spec": object{"unschedulable": cordoned}})
		k.until(fmt.Sprintf("the VIP is on n3 unless that is cordoned (cordoned = %t)", cordoned), func() bool {
			n := k.owner(vip)
			return n != nil && (n.Name == "n3") != cordoned
		})
	}
}

// testSubnetOfOneNode gives n2 an address in a second subnet of the nodes' LAN. The other nodes must be able
// to hold a VIP there too. It relies on the advertisement that testTakeoverOutsideSubnets has limited to eth0.
func (k *kubeCluster) testSubnetOfOneNode(t *testing.T) {
	must.Do(t, k.Nodes[1].Host.Do(func() error {
		return exec.Command("ip", "address", "add", "10.77.0.2/24", "dev", "eth0").Run()
	}))
	k.createMetalLBObject("IPAddressPool", "public", object{"addresses": []string{"10.77.0.254/31"}, "autoAssign": false})
	k.createService("public", func(meta, _ object) {
		meta["annotations"] = object{"metallb.io/address-pool": "public", "quorate/preferred-node": "n3"}
	})
	k.awaitConditionWith("public", "status:True", "n3 answers requests for VIP 10.77.0.254")
	k.createService("one-too-many", annotated("metallb.io/address-pool", "public"))
	k.awaitConditionWith("one-too-many", "status:False", "10.77.0.255 is the broadcast address")
}

func (k *kubeCluster) testAllNodesExcluded(*testing.T) {
	const label = "node.kubernetes.io/exclude-from-external-load-balancers"
	for _, n := range k.Nodes {
		k.send("PATCH", "/api/v1/nodes/"+n.Name, object{"metadata": object{"labels": object{label: ""}}})
	}
	k.awaitConditionWith("prefers", label) // the controller has seen the label of n3, the last node
	k.createService("excluded", nil)
	k.awaitConditionWith("excluded", "status:False", label, "--ignore-exclude-lb")
	for _, n := range k.Nodes {
		must.Do(k.t, k.controllers[n].Stop(10*time.Second))
		k.startController(n, "--ignore-exclude-lb")
	}
	k.awaitConditionWith("excluded", "status:True")
}

func annotated(key, value string) func(meta, spec object) {
	return func(meta, _ object) { meta["annotations"] = object{key: value} }
}

func (k *kubeCluster) createMetalLBObject(kind, name string, spec object) {
	k.t.Helper()
	o := object{"apiVersion": "metallb.io/v1beta1", "kind": kind, "metadata": object{"name": name}, "spec": spec}
	// The API server needs a moment to serve a resource that has just been defined.
	k.until(kind+" "+name+" is created", func() bool {
		_, err := k.request("POST", metallb+"/"+strings.ToLower(kind)+"s", o)
		return err == nil
	})
}

// inheritService restarts the controllers, which then find a Service with an address from another
// load balancer.
func (k *kubeCluster) inheritService(name string, vip netip.Addr) {
	k.t.Helper()
	for _, n := range k.Nodes {
		must.Do(k.t, k.controllers[n].Stop(10*time.Second))
	}
	k.createService(name, nil)
	k.send("PATCH", services+"/"+name+"/status",
		object{"status": object{"loadBalancer": object{"ingress": []object{{"ip": vip.String()}}}}})
	for _, n := range k.Nodes {
		k.startController(n)
	}
}

// awaitConditionWith waits until the status of a Service contains all texts, and returns it.
func (k *kubeCluster) awaitConditionWith(name string, texts ...string) (status string) {
	k.t.Helper()
	defer func() { k.t.Logf("status of Service %s: %s", name, status) }()
	k.until(fmt.Sprintf("the status of Service %s contains %q", name, texts), func() bool {
		status = fmt.Sprint(k.send("GET", services+"/"+name, nil)["status"])
		for _, text := range texts {
			if !strings.Contains(status, text) {
				return false
			}
		}
		return true
	})
	return status
}
