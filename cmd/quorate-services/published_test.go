package main

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
)

func setPublished(s *corev1.Service, addr string) {
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: addr}}
}

// TestPublishedAddressInvariant takes over Services with addresses, and then changes the pools,
// the requests and the cluster configuration at random, while some VIPs fail to come up and some
// statuses are not written.
func TestPublishedAddressInvariant(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		addr := func(i int) string { return fmt.Sprint("10.0.0.", 1+i) }
		in := planInput{members: nodes, maxVIPs: 99}
		for i, n := range r.Perm(8)[:4] {
			in.services = append(in.services, newService(fmt.Sprint("old", i), r.IntN(9), addr(n), "", 80))
		}
		for step := range 60 {
			s := in.services[r.IntN(len(in.services))]
			switch r.IntN(10) {
			case 0:
				in.pools = nil
			case 1, 2:
				in.pools = poolsOf(t, addr(r.IntN(4))+"-"+addr(4+r.IntN(4)))
			case 3:
				in.groups = nil // quorate is installed again
			case 4:
				in.services = append(in.services, newService(fmt.Sprint("new", step), r.IntN(9), "", "", 80))
			case 5, 6:
				s.Annotations["quorate/address"] = addr(r.IntN(8))
			case 7:
				s.Annotations = map[string]string{"quorate/pool": []string{"", "unseen"}[r.IntN(2)]}
			case 8:
				in.refusals = map[any]refusal{netip.MustParseAddr(addr(r.IntN(8))): {reason: "is refused"}}
			}
			pl := newPlan(in)
			in.groups = pl.desiredGroups()
			up := map[netip.Addr]bool{}
			for i, g := range in.groups {
				up[g.addr] = pl.groupsByAddr[g.addr].up || r.IntN(2) == 0
				in.groups[i].up = up[g.addr]
			}
			isUp := func(a netip.Addr) bool { return up[a] }
			if err := checkInvariant(pl, isUp); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
			if r.IntN(3) == 0 {
				continue // the controller stops before it writes the statuses
			}
			for _, c := range pl.claims {
				c.svc.Status.LoadBalancer.Ingress = toIngress(c.addrsToPublish(isUp))
			}
		}
	}
}

// checkInvariant checks a plan for IPv4 Services that cannot share addresses.
func checkInvariant(pl *plan, isUp func(netip.Addr) bool) error {
	users := map[netip.Addr]string{}
	for _, c := range pl.claims {
		name := c.svc.Name
		before := firstOfFamily(service.PublishedAddrs(c.svc), true)
		after := firstOfFamily(c.addrsToPublish(isUp), true)
		granted := after == requestedAddr(c.svc, true) && isUp(after)
		if before.IsValid() && after != before && !granted {
			return fmt.Errorf("the address of %s changes from %s to %s, want it kept", name, before, after)
		}
		if !after.IsValid() {
			continue
		}
		if users[after] != "" {
			return fmt.Errorf("%s and %s both publish %s, want one user", name, users[after], after)
		}
		users[after] = name
		for _, o := range pl.services {
			if !before.IsValid() && slices.Contains(service.PublishedAddrs(o), after) {
				return fmt.Errorf("%s gets %s, want it reserved while %s publishes it", name, after, o.Name)
			}
		}
		unseen := pl.pools.FindContaining(c.svc, after) == nil && !pl.isConfigured(after)
		if unseen && (isUp(after) || c.reason == "" && len(c.leaving) == 0) {
			return fmt.Errorf("%s has %s without a pool: up = %t and reason = %q, want it down with a reason",
				name, after, isUp(after), c.reason)
		}
	}
	return nil
}

func TestTakeoverBeforePoolIsSeen(t *testing.T) {
	f := newFixture(t)
	f.poolNamespaces = nil
	pending := f.addService("pending", 80)
	web := f.addService("web", 80)
	setPublished(web, "10.0.0.208")
	f.expect(web, "[10.0.0.208] False AddressOutsidePool")
	f.expectMessage(web, "--pool-namespaces")
	f.restart()
	f.expect(web, "[10.0.0.208] n1 True Answered")
	f.expect(pending, "[10.0.0.209] n1 True Answered")
}

func TestPublishedNodeAddressIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.node("n2").Status.Addresses = []corev1.NodeAddress{{Address: "10.0.0.2"}}
	web := f.addService("web", 80)
	setPublished(web, "10.0.0.2")
	f.expect(web, "[10.0.0.208] n1 True Answered")
}

// TestExchange rotates the VIPs of two and three Services, starting from every combination of
// statuses that an interrupted controller may have written.
func TestExchange(t *testing.T) {
	for n := 2; n <= 3; n++ {
		addr := func(i int) string { return fmt.Sprint("10.0.0.", 208+i%n) }
		for written := range 1 << n {
			t.Run(fmt.Sprintf("written=%0*b", n, written), func(t *testing.T) {
				f := newFixture(t)
				var all []*corev1.Service
				for i := range n {
					all = append(all, f.addService(fmt.Sprint("s", i), 80))
				}
				f.settle()
				rival := f.addService("rival", 80)
				rival.Annotations["quorate/address"] = addr(0)
				for round := 1; round <= 2; round++ {
					for i, s := range all {
						s.Annotations["quorate/address"] = addr(i + round)
						if written&(1<<i) != 0 {
							setPublished(s, addr(i+round))
						}
					}
					if err := f.pass(); err != nil {
						t.Fatalf("reconcile pass failed: %v", err)
					}
					for i, s := range all {
						f.expectNow(s, "["+addr(i+round)+"] n1 True Answered")
					}
					f.expect(rival, "[] False AddressRefused")
				}
			})
		}
	}
}
