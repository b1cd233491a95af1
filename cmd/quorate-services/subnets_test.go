package main

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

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
	f.expectMessage(web, "Warning: VIP 10.0.0.208 has no standby, because only n3 can hold it. On n1, n2, interface eth0")
	f.expectEvent("Service/web Warning InterfaceUnavailable")

	web.Annotations["quorate/address"] = "10.0.0.208,typo"
	f.settle()
	f.expectMessage(web, "Warning: part of the request")
	delete(web.Annotations, "quorate/address")

	f.cluster.subnets["n2"] = poolSubnet
	f.expectExcluded(web, "n1")
	if got := meta.FindStatusCondition(web.Status.Conditions, conditionType).Message; strings.Contains(got, "Warning") {
		t.Errorf("condition with a standby in the same rack = %q, want no warning", got)
	}
}

func TestNodesOnOtherLANs(t *testing.T) {
	const prefix6 = "2001:db8::/64"
	for _, tt := range []struct {
		name       string
		n1, n2, n3 string
		excluded   []string
	}{
		{"interface without an address", otherSubnet, "", poolSubnet, []string{"n1"}},
		{"no address of the VIP's family", prefix6, "", poolSubnet, nil},
		{"pool outside all subnets", otherSubnet, "10.2.0.0/24", otherSubnet, nil},
		{"two subnets on one LAN", otherSubnet, otherSubnet, poolSubnet + " " + otherSubnet, nil},
		{"different prefix lengths", "10.1.0.0/16", "10.1.0.0/25", poolSubnet + " " + otherSubnet, nil},
		{"common subnet of the other family", otherSubnet + " " + prefix6, otherSubnet, poolSubnet + " " + prefix6,
			[]string{"n2"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.putAdvertisement("interfaces: [eth0]")
			f.cluster.subnets = map[string]string{"n1": tt.n1, "n2": tt.n2, "n3": tt.n3}
			f.expectExcluded(f.addService("web", 80), tt.excluded...)
		})
	}
}

func TestLostSubnetIsRemembered(t *testing.T) {
	f := newFixture(t)
	f.putAdvertisement("interfaces: [eth0]")
	f.cluster.subnets = map[string]string{"n1": otherSubnet, "n2": otherSubnet, "n3": poolSubnet}
	f.settle()
	f.cluster.subnets["n3"] = ""
	f.settle()
	web := f.addService("web", 80)
	f.expectExcluded(web, "n1", "n2")
	f.restart()
	f.expectExcluded(web, "n1", "n2")

	f.cluster.subnets["n3"] = otherSubnet
	f.expectExcluded(web)
}

func TestLostSubnetOfUnnamedInterfaceIsForgotten(t *testing.T) {
	f := newFixture(t)
	f.cluster.subnets = map[string]string{"n1": otherSubnet}
	f.settle()
	f.cluster.subnets = nil
	f.settle()
	if got := f.writer.state.Subnets["n1"]; len(got) > 0 {
		t.Errorf("saved subnets of an interface that is gone and that nothing names = %v, want none", got)
	}
}

func TestKeepLostSubnets(t *testing.T) {
	const dualStack = "10.0.0.0/24 10.1.0.0/24 2001:db8::/64"
	parse := func(text string) []netip.Prefix { return slicesx.Map(strings.Fields(text), netip.MustParsePrefix) }
	for _, tt := range []struct{ name, last, reported, want string }{
		{"link down", dualStack, "", dualStack},
		{"DHCP lease expired", dualStack, "2001:db8::/64", dualStack},
		{"first IPv6 prefix", poolSubnet, "2001:db8::/64", "10.0.0.0/24 2001:db8::/64"},
		{"one of two subnets removed", dualStack, "10.1.0.0/24 2001:db8::/64", "10.1.0.0/24 2001:db8::/64"},
		{"moved to a LAN without IPv6", dualStack, "10.2.0.0/24", "10.2.0.0/24"},
	} {
		if got := keepLostSubnets(parse(tt.last), parse(tt.reported)); !slices.Equal(got, parse(tt.want)) {
			t.Errorf("%s: keepLostSubnets(%s, %s) = %v, want %s", tt.name, tt.last, tt.reported, got, tt.want)
		}
	}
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
	f.expectMessage(web, "On n1, n2, interface eth0 was last seen in another subnet (10.1.0.0/24) than the address")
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

	setLoadBalancerIP(three, "10.0.0.255")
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
