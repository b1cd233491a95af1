package main

import (
	"maps"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestExternalIPsAreReserved(t *testing.T) {
	f := newFixture(t)
	gateway := f.addService("gateway", 80)
	gateway.Spec.Type = corev1.ServiceTypeClusterIP
	gateway.Spec.ExternalIPs = []string{"10.0.0.208"}
	web := f.addService("web", 443)
	f.expect(web, "[10.0.0.209] n1 True Answered")

	wants := f.addService("wants", 80)
	wants.Annotations["quorate/address"] = "10.0.0.208"
	wants.Spec.ExternalIPs = []string{"10.0.0.208"}
	f.expect(wants, "[] False AddressRefused")
	f.expectMessage(wants, "spec.externalIPs of Service default/gateway")
	wants.Spec.Ports[0].Port = 81
	f.expect(wants, "[10.0.0.208] n1 True Answered")

	gateway.Spec.ExternalIPs = []string{"10.0.0.209"}
	f.expect(web, "[10.0.0.209] n1 True Answered")
}

func (f *fixture) addDualStackService(name string, policy corev1.IPFamilyPolicy) *corev1.Service {
	s := f.addService(name, 80)
	s.Spec.IPFamilies = []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}
	s.Spec.IPFamilyPolicy = &policy
	return s
}

func TestBothFamiliesFromOnePool(t *testing.T) {
	f := newFixture(t)
	f.putPool("a", "addresses: ['fd00::1/128']")
	f.putPool("mixed", "addresses: [10.0.1.0/31, 'fd01::1/128']")
	f.putPool("public", "addresses: [10.0.2.1/32, 'fd02::1/128'], autoAssign: false")
	const policy = corev1.IPFamilyPolicyRequireDualStack
	f.expect(f.addDualStackService("first", policy), "[10.0.1.0 fd01::1] n1 True Answered")
	f.expect(f.addDualStackService("second", policy), "[10.0.0.208 fd00::1] n1 True Answered")
	public := f.addDualStackService("public", policy)
	setLoadBalancerIP(public, "10.0.2.1")
	f.expect(public, "[10.0.2.1 fd02::1] n1 True Answered")
}

func TestOneFamilyUnusable(t *testing.T) {
	v6 := netip.MustParsePrefix("fd88::/64")
	for _, tt := range []struct {
		name          string
		daemon        fakeDaemon
		reason, field string
	}{
		{"outside the subnets", fakeDaemon{offLink: v6}, "AddressRefused", "spec.interfaces"},
		{"IPv6 disabled", fakeDaemon{down: v6, unfit: "kernel-refused"}, "AddressRefused", "spec.ipFamilies"},
		{"link down", fakeDaemon{down: v6, unfit: "no-carrier"}, "Unanswered", "spec.interfaces"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			*f.cluster = tt.daemon
			f.putPool("lan", "addresses: [10.0.0.208/28, 'fd88::100/120']")
			prefers := f.addDualStackService("prefers", corev1.IPFamilyPolicyPreferDualStack)
			requires := f.addDualStackService("requires", corev1.IPFamilyPolicyRequireDualStack)
			f.expect(prefers, "[10.0.0.208] n1 True Answered")
			f.expect(requires, "[10.0.0.209] n1 False "+tt.reason)
			f.expectMessage(prefers, tt.field)
			f.expectMessage(requires, tt.field)
		})
	}
}

func TestPreferredNode(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	web.Annotations[preferredNodeAnnotation] = "n3"
	f.settle()
	g := f.group(web)
	if !maps.Equal(g.Priority, map[string]uint8{"n3": preferredPriority}) ||
		g.Placement != fsm.PlacementPriority || g.Preempt.Delay != defaultFailbackDelay {
		t.Errorf("group = %+v, want placement by priority with failback to n3", g)
	}
	f.node("n3").Spec.Unschedulable = true
	f.settle()
	if got := f.group(web).Priority; !maps.Equal(got, map[string]uint8{"n3": 0}) {
		t.Errorf("priorities with the preferred node cordoned = %v, want n3 at 0", got)
	}
}

func TestPreferredNodeOfLocalService(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n2", "n3")
	web.Annotations[preferredNodeAnnotation] = "n3"
	f.expect(web, "[10.0.0.208] n3 True Answered")
	f.setPods(web, "n2")
	f.expect(web, "[10.0.0.208] n2 True Answered")
	if got := f.group(web).Priority["n3"]; got > fsm.DefaultNodePriority {
		t.Errorf("priority of the preferred node without a pod = %d, want no lead over other nodes", got)
	}
	f.setPods(web, "n2", "n3")
	f.expect(web, "[10.0.0.208] n3 True Answered")
	for _, check := range f.cluster.doc.Checks {
		if score := preferredPriority + check.Weight; score >= fsm.DefaultNodePriority {
			t.Errorf("score of a preferred node that fails %s = %d, want less than a healthy node's", check.Name, score)
		}
	}
}

func TestSharingComesBeforeFreeAddress(t *testing.T) {
	f := newFixture(t)
	f.putPool("lan", "addresses: [10.0.0.208/28, 'fd00::/126']")
	add := func(name, key string, port int32) *corev1.Service {
		s := f.addDualStackService(name, corev1.IPFamilyPolicyRequireDualStack)
		s.Annotations["quorate/share"] = key
		s.Spec.Ports[0].Port = port
		return s
	}
	old := add("old", "", 80)
	one := add("one", "k", 80)
	f.expect(one, "[10.0.0.209 fd00::1] n1 True Answered")
	must.Do(t, f.services.Delete(old))
	f.putPool("a", "addresses: [10.0.1.1/32, 'fd01::1/128']") // comes before the pool lan
	f.settle()
	f.expect(add("two", "k", 443), "[10.0.0.209 fd00::1] n1 True Answered")

	samePort := add("same-port", "k", 80)
	f.expect(samePort, "[10.0.1.1 fd01::1] n1 True Answered")
	samePort.Spec.Ports[0].Port = 81
	f.expect(samePort, "[10.0.1.1 fd01::1] n1 True Answered")
}

func TestSharingNeedsNoCapacity(t *testing.T) {
	all := []*corev1.Service{newService("first", 2, "", "", 80), newService("second", 1, "", "", 81)}
	for _, s := range all {
		s.Annotations["quorate/share"] = "k"
	}
	got := publishPlan(newPlan(planInput{members: nodes, maxVIPs: 1, pools: poolsOf(t, "10.0.0.8/29"), services: all}))
	if got["first"] == "" || got["second"] != got["first"] {
		t.Errorf("assigned VIPs with a limit of one = %v, want both Services on one VIP", got)
	}
}
