package main

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// The subnet of the fixture's pool, and another one.
const (
	poolSubnet  = "10.0.0.0/24"
	otherSubnet = "10.1.0.0/24"
)

// expectExcluded checks which nodes may not hold the VIP of a Service.
func (f *fixture) expectExcluded(s *corev1.Service, want ...string) {
	f.t.Helper()
	f.settle()
	g := f.group(s)
	if got := slicesx.Filter(nodes, g.Excludes); !slices.Equal(got, want) {
		f.t.Errorf("with the subnets %v, the excluded nodes are %v, want %v", f.cluster.subnets, got, want)
	}
}

func TestNamedInterfaceInAnotherSubnet(t *testing.T) {
	f := newFixture(t)
	f.putAdvertisement("interfaces: [eth0]")
	f.cluster.subnets = map[string]string{"n1": otherSubnet, "n2": otherSubnet, "n3": poolSubnet}
	web := f.addService("web", 80)
	f.expect(web, "[10.0.0.208] n3 True Answered")
	if f.cluster.revision != 1 {
		t.Errorf("the VIP took %d revisions, want 1: it must never be on the wrong LAN", f.cluster.revision)
	}
	f.expectExcluded(web, "n1", "n2")

	f.cluster.subnets["n2"] = "" // an interface without an address
	f.expectExcluded(web, "n1")
	f.cluster.subnets["n1"] = "2001:db8::/64" // and one without an address of the VIP's family
	f.expectExcluded(web)
	f.cluster.subnets = map[string]string{"n1": otherSubnet, "n2": otherSubnet, "n3": otherSubnet}
	f.expectExcluded(web) // a pool outside the nodes' subnets
}

func TestSubnetOfUnreachableNodeIsRemembered(t *testing.T) {
	f := newFixture(t)
	f.putAdvertisement("interfaces: [eth0]")
	f.cluster.subnets = map[string]string{"n1": otherSubnet, "n2": otherSubnet, "n3": poolSubnet}
	web := f.addService("web", 80)
	f.settle()
	f.cluster.noLink = []string{"n3"}
	f.cluster.editStatus = func(st *nodestatus.Status) { st.Members[2].Alive = false }
	f.restart()
	f.expectExcluded(web, "n1", "n2")
	f.expectMessage(web, "On n1, n2, interface eth0 is in another subnet (10.1.0.0/24) than the address")
}

func TestNetworkAndBroadcastAddressesAreSkipped(t *testing.T) {
	f := newFixture(t)
	f.cluster.subnets = map[string]string{"n3": poolSubnet}
	f.putPool("lan", "addresses: [10.0.0.0/31, 10.0.0.254/31]")
	one, two, three := f.addService("one", 80), f.addService("two", 80), f.addService("three", 80)
	f.expect(one, "[10.0.0.1] n1 True Answered")
	f.expect(two, "[10.0.0.254] n1 True Answered")
	f.expectMessage(three, "10.0.0.0 is the network address of the subnet 10.0.0.0/24 "+
		"(and 1 more for a similar reason). Other Services have 2 of the addresses")

	three.Spec.LoadBalancerIP = "10.0.0.255"
	f.settle()
	f.expectMessage(three, "VIP 10.0.0.255 is the broadcast address of the subnet 10.0.0.0/24")
}

// Linux can use the network address, so a Service may have worked with it under another load balancer.
func TestPublishedNetworkAddressIsKept(t *testing.T) {
	f := newFixture(t)
	f.cluster.subnets = map[string]string{"n1": poolSubnet}
	f.putPool("lan", "addresses: [10.0.0.0/28]")
	web := f.addService("web", 80)
	web.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.0.0.0"}}
	f.expect(web, "[10.0.0.0] n1 True Answered")
}

func TestEmptyPoolNamesEachKindOfUse(t *testing.T) {
	f := newFixture(t)
	f.putPool("lan", "addresses: [10.0.0.22-10.0.0.23]")
	f.node("n2").Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.0.0.22"}}
	other := f.addService("other", 81)
	other.Spec.Type = corev1.ServiceTypeClusterIP
	other.Spec.ExternalIPs = []string{"10.0.0.23"}
	web := f.addService("web", 80)
	web.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.0.0.22"}}
	f.settle()
	f.expectMessage(web, "10.0.0.22 is the address of node n2. 10.0.0.23 is in spec.externalIPs of Service")
}
