package main

import (
	"bytes"
	"maps"
	"net/http"
	"os"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestEditKeepsServiceRunning checks that an edit of a pool or advertisement neither withdraws a
// VIP nor lets it onto other nodes, also if the controller restarts before or after the edit.
func TestEditKeepsServiceRunning(t *testing.T) {
	const edge = "nodeSelectors: [{matchLabels: {edge: 'yes'}}]"
	deleteAll := func(resources ...string) func(*fixture) {
		return func(f *fixture) {
			for _, r := range resources {
				f.locked(func() { clear(f.objects[r]) })
			}
		}
	}
	for _, tt := range []struct {
		name   string
		edit   func(*fixture)
		events []string
	}{
		{"invalid selector", func(f *fixture) {
			f.putAdvertisement("nodeSelectors: [{matchExpressions: [{key: edge, operator: in, values: [x]}]}]")
		}, []string{"L2Advertisement/all Warning NotDone: The last valid version"}},
		{"missing interface", func(f *fixture) { f.putAdvertisement(edge + ", interfaces: [eht0]") },
			[]string{"L2Advertisement/all Warning InterfaceUnavailable", "Service/web Warning InterfaceUnavailable"}},
		{"invalid pool", func(f *fixture) { f.putPool("lan", "addresses: [10.0.0.208/38]") },
			[]string{"IPAddressPool/lan Warning NotDone: The last valid version"}},
		{"overlapping pool", func(f *fixture) {
			f.putPool("a", "addresses: [10.0.0.208/32]")
			f.put("l2advertisements", "L2Advertisement", "metallb-system", "a", "ipAddressPools: [a]")
		}, []string{"IPAddressPool/a Warning NotDone: This IPAddressPool is ignored: its addresses overlap"}},
		{"renamed pool", func(f *fixture) {
			f.putPool("new", "addresses: [10.0.0.208/28]")
			f.putAdvertisement(edge + ", ipAddressPools: [new]")
		}, []string{"L2Advertisement/all Warning NotDone: This L2Advertisement still announces pool lan, " +
			"because it selects IPAddressPool new, which is ignored: its addresses overlap"}},
		{"shrunk pool", func(f *fixture) { f.putPool("lan", "addresses: [10.0.0.216/29]") },
			[]string{"IPAddressPool/lan Warning AddressOutsidePool", "Service/web Warning AddressOutsidePool"}},
		{"restricted pool", func(f *fixture) {
			f.putPool("lan", "addresses: [10.0.0.208/28], serviceAllocation: {namespaces: [x]}")
		}, []string{"Service/web Warning AddressOutsidePool"}},
		{"deleted pool", deleteAll("ipaddresspools"), []string{"Service/web Warning AddressOutsidePool"}},
		{"deleted pool and advertisement", deleteAll("ipaddresspools", "l2advertisements"),
			[]string{"Service/web Warning AddressOutsidePool"}},
		{"pools cannot be listed", func(f *fixture) {
			f.locked(func() { f.broken = []string{"ipaddresspools"} })
		}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.node("n2").Labels = map[string]string{"edge": "yes"}
			f.putAdvertisement(edge)
			web := f.addService("web", 80)
			f.settle()
			tt.edit(f)
			for range 2 {
				f.restart()
				f.expect(web, "[10.0.0.208] n2 True Answered")
				if g := f.group(web); !maps.Equal(g.Priority, map[string]uint8{"n1": 0, "n3": 0}) || g.Interface != "" {
					t.Errorf("after the edit, the group has priorities %v and interface %q, want n1 and n3 at 0 and no interface",
						g.Priority, g.Interface)
				}
			}
			for _, e := range tt.events {
				f.expectEvent(e)
			}
		})
	}
}

// TestRenamePool follows a GitOps tool, which deletes the old pool last.
func TestRenamePool(t *testing.T) {
	const ignored = "IPAddressPool new, which is ignored: its addresses overlap those of pool metallb-system/lan"
	f := newFixture(t)
	f.putAdvertisement("ipAddressPools: [lan]")
	web, named, fixed := f.addService("web", 80), f.addService("named", 80), f.addService("fixed", 80)
	f.settle()
	revision := f.cluster.revision

	f.putPool("new", "addresses: [10.0.0.208/28]")
	f.putAdvertisement("ipAddressPools: [new]")
	named.Annotations["quorate/pool"] = "new"
	fixed.Annotations["quorate/pool"] = "new"
	fixed.Annotations["quorate/address"] = "10.0.0.220"
	f.expect(web, "[10.0.0.208] n1 True Answered")
	f.expectMessage(named, "selects "+ignored)
	f.expectMessage(fixed, "VIP 10.0.0.220 is in "+ignored)

	delete(fixed.Annotations, "quorate/address")
	f.locked(func() { delete(f.objects["ipaddresspools"], "lan") })
	f.expect(named, "[10.0.0.209] n1 True Answered")
	if f.cluster.revision != revision {
		t.Errorf("the rename changed the configuration %d times, want 0", f.cluster.revision-revision)
	}

	// A new advertisement has no earlier version that could stay active.
	f.putPool("lan", "addresses: [10.0.0.208/28]")
	f.locked(func() { clear(f.objects["l2advertisements"]) })
	f.put("l2advertisements", "L2Advertisement", "metallb-system", "other", "ipAddressPools: [lan]")
	f.settle()
	f.expectMessage(web, "The address is also in IPAddressPool lan, which is ignored: its addresses overlap")
}

func TestRenameTwoPools(t *testing.T) {
	f := newFixture(t)
	f.putPool("other", "addresses: [10.0.0.224/28]")
	f.putAdvertisement("ipAddressPools: [lan, other]")
	first, second := f.addService("first", 80), f.addService("second", 80)
	setLoadBalancerIP(second, "10.0.0.224")
	f.settle()
	f.putPool("lan2", "addresses: [10.0.0.208/28]")
	f.putPool("other2", "addresses: [10.0.0.224/28]")
	f.putAdvertisement("ipAddressPools: [lan2, other2]")
	for _, pruned := range []string{"", "lan", "other"} {
		f.locked(func() { delete(f.objects["ipaddresspools"], pruned) })
		f.expect(first, "[10.0.0.208] n1 True Answered")
		f.expect(second, "[10.0.0.224] n1 True Answered")
	}
}

// TestAdvertisementOfIgnoredPool checks which edits of an advertisement leave a dropped pool announced.
func TestAdvertisementOfIgnoredPool(t *testing.T) {
	const up, down = "[10.0.0.208] n1 True Answered", "[10.0.0.208] False NotAnnounced"
	for _, tt := range []struct{ name, before, after, want string }{
		{"replaced by an invalid pool", "ipAddressPools: [lan]", "ipAddressPools: [invalid]", up},
		{"renamed in two steps", "ipAddressPools: [lan, renamed]", "ipAddressPools: [renamed]", up},
		{"withdrawn", "ipAddressPools: [lan]", "ipAddressPools: [other]", down},
		{"withdrawn while another pool is renamed", "ipAddressPools: [lan, b]", "ipAddressPools: [b2]", down},
		{"the rest of the edit applies", "ipAddressPools: [lan]",
			"ipAddressPools: [renamed], serviceSelectors: [{matchLabels: {a: b}}]", down},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.putAdvertisement(tt.before)
			web := f.addService("web", 80)
			f.settle()
			f.putPool("b", "addresses: [10.0.0.224/28]")
			f.settle()
			f.putPool("b2", "addresses: [10.0.0.224/28]")
			f.putPool("renamed", "addresses: [10.0.0.208/28]")
			f.putPool("invalid", "addresses: [10.0.0.208/38]")
			f.settle()
			f.putAdvertisement(tt.after)
			f.expect(web, tt.want)
		})
	}
}

func TestConditionNamesFinalizerOfPredecessor(t *testing.T) {
	const finalizer = "service.kubernetes.io/load-balancer-cleanup"
	f := newFixture(t)
	old := f.addService("old", 80)
	old.Spec.ExternalIPs = []string{"10.0.0.220"}
	f.settle()
	old.Finalizers = []string{finalizer}
	old.DeletionTimestamp = new(metav1.Now())
	successor := f.addService("successor", 80)
	for _, address := range []string{"10.0.0.208", "10.0.0.220"} {
		setLoadBalancerIP(successor, address)
		f.expect(successor, "[] False AddressRefused")
		f.expectMessage(successor, "/old, whose deletion waits for the finalizer "+finalizer)
	}
}

func TestRetiredPoolAssignsNothing(t *testing.T) {
	f := newFixture(t)
	old := f.addService("old", 80)
	f.settle()
	f.putPool("lan", "addresses: [10.0.0.216/29]")
	f.expect(f.addService("new", 80), "[10.0.0.216] n1 True Answered")
	must.Do(t, f.services.Delete(old))
	f.settle()
	if len(f.writer.state.Retired) > 0 {
		t.Errorf("retired pools after their last Service was deleted = %v, want none", f.writer.state.Retired)
	}
}

func TestPoolInOtherNamespaceIsIgnored(t *testing.T) {
	f := newFixture(t)
	f.put("ipaddresspools", "IPAddressPool", "tenant", "mine", "addresses: [10.0.0.1/32]")
	f.put("l2advertisements", "L2Advertisement", "tenant", "mine", "")
	web := f.addService("web", 80)
	web.Annotations["quorate/address"] = "10.0.0.1"
	f.expect(web, "[] False AddressRefused")
	f.expectEvent("IPAddressPool/mine Warning NotDone")
	f.expectHTTP("/metrics", http.StatusOK, "quorate_services_invalid_objects 2")
}

// TestEditedSharerYields checks that of two Services that come into conflict on a shared VIP, the
// edited one loses it, whichever is older, and gets it back when the edit is undone.
func TestEditedSharerYields(t *testing.T) {
	for editedIndex := range 2 {
		f := newFixture(t)
		both := []*corev1.Service{f.addService("older", 80), f.addService("newer", 443)}
		for _, s := range both {
			s.Annotations["quorate/share"] = "key"
		}
		f.settle()
		edited := both[editedIndex]
		other := both[1-editedIndex]
		port := edited.Spec.Ports[0].Port
		edited.Spec.Ports[0].Port = other.Spec.Ports[0].Port
		for range 2 {
			f.restart()
			f.expect(other, "[10.0.0.208] n1 True Answered")
			f.expect(edited, "[] False AddressRefused")
		}
		edited.Spec.Ports[0].Port = port
		f.expect(edited, "[10.0.0.208] n1 True Answered")

		edited.Spec.Ports[0].Port = other.Spec.Ports[0].Port
		edited.Annotations["quorate/share"] = ""
		f.expect(edited, "[10.0.0.209] n1 True Answered")
		f.expect(other, "[10.0.0.208] n1 True Answered")
	}
}

// TestOldVIPStaysUpDuringMove checks that a Service keeps its VIP until the one it requests is up.
func TestOldVIPStaysUpDuringMove(t *testing.T) {
	f := newFixture(t)
	f.putPool("other", "addresses: [10.0.1.1-10.0.1.9], autoAssign: false")
	web := f.addService("web", 80)
	f.settle()
	f.cluster.conflicts = []string{"10.0.0.220", "10.0.1.1"}
	web.Annotations["quorate/address"] = "10.0.0.220"
	for range 3 {
		must.Do(t, f.pass())
		if f.group(web).Name == "" {
			t.Fatal("the published VIP was removed from the configuration, want it kept until the requested one is up")
		}
	}
	f.expect(web, "[10.0.0.208] n1 False AddressRefused")
	f.expectHTTP("/metrics", http.StatusOK, `quorate_services{answered="yes"} 1`)

	web.Annotations = map[string]string{"quorate/pool": "other"}
	f.expect(web, "[10.0.1.2] n1 True Answered")
	if n := len(f.cluster.doc.Groups); n != 1 {
		t.Errorf("after the move, the cluster configuration has %d groups, want 1", n)
	}
}

// TestControlPlaneVIPIsRefused checks that an address that a node rejects never enters the cluster
// configuration, not even for the other nodes.
func TestControlPlaneVIPIsRefused(t *testing.T) {
	f := newFixture(t)
	f.cluster.onHost = "10.0.0.220"
	web := f.addService("web", 80)
	f.settle()
	web.Annotations["quorate/address"] = "10.0.0.220"
	f.expect(web, "[10.0.0.208] n1 False AddressRefused")
	if n := len(f.cluster.doc.Groups); n != 1 {
		t.Errorf("after the requested VIP was refused, the cluster configuration has %d groups, want 1", n)
	}
}

func TestForeignAddressesAreNotAssigned(t *testing.T) {
	f := newFixture(t)
	foreign := f.addService("foreign", 80)
	foreign.Spec.LoadBalancerClass = new("other")
	foreign.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.0.0.208"}}
	f.node("n3").Status.Addresses = []corev1.NodeAddress{{Address: "10.0.0.209"}}
	web := f.addService("web", 80)
	wants := f.addService("wants", 80)
	wants.Annotations["quorate/address"] = "10.0.0.208"
	f.expect(web, "[10.0.0.210] n1 True Answered")
	f.expect(wants, "[] False AddressRefused")

	// A running Service keeps a VIP that others claim later.
	foreign.Status.LoadBalancer.Ingress[0].IP = "10.0.0.210"
	f.node("n1").Status.Addresses = []corev1.NodeAddress{{Address: "10.0.0.210"}}
	f.expect(web, "[10.0.0.210] n1 True Answered")
	f.expectEvent("Node/n1 Warning NodeAddressIsVIP: The kubelet reports VIP 10.0.0.210 of Service default/web as the address " +
		"of this node. Set the node's address as your distribution requires: " + nodeAddressesURL)
	if page := must.Get(os.ReadFile("../../docs/kubernetes/install.md"))(t); !bytes.Contains(page, []byte("# Node addresses\n")) {
		t.Errorf("install.md lacks the section that %s refers to, want it there", nodeAddressesURL)
	}
}

func TestKubeVIPAnnotation(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	web.Annotations["kube-vip.io/loadbalancerIPs"] = "10.0.0.215"
	f.expect(web, "[10.0.0.215] n1 True Answered")
}

func TestARPInterfaces(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	for _, tt := range []struct{ first, second, want string }{
		{"[eth0]", "[eth0]", "[eth0]"}, {"[eth1, eth0]", "[eth0]", "[eth0 eth1]"}, {"[eth0]", "[]", "[]"},
	} {
		f.putAdvertisement("interfaces: " + tt.first)
		f.put("l2advertisements", "L2Advertisement", "metallb-system", "second", "interfaces: "+tt.second)
		f.settle()
		if got := f.arpInterfaces(web, "n1"); got != tt.want {
			t.Errorf("with advertisements on %s and %s, ARP interfaces of the VIP = %s, want %s",
				tt.first, tt.second, got, tt.want)
		}
	}
}
