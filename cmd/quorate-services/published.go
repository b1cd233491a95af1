package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// assignPublished gives a Service the address in its status, which another controller may have
// written. It is the first step of every plan, and does not consult the pools. The planner's
// invariant follows from that: a published address stays with its Service, and is not free for any
// other, until the Service has published a replacement that it requested. The pools only decide
// whether the address is announced (see withheldReason).
//
// There are two exceptions. If two Services publish an address that they cannot share, one loses
// it. And the address of a node, as k3s's ServiceLB publishes it, was never the Service's own.
func (pl *plan) assignPublished(c *claim, v4 bool) {
	for _, a := range service.PublishedAddrs(c.svc) {
		belongsToNode := pl.isNodeAddr[a] && !pl.isConfigured(a)
		if a.Is4() == v4 && !belongsToNode && pl.checkSharing(c, a) == "" {
			pl.assign(c, a)
			return
		}
	}
}

// withheldReason returns why the address a is only reserved for a Service and not announced, as the
// reason of a condition and as text. Both are empty if the address may be announced. A status alone
// must not bring up a VIP: without a pool, it is unknown which nodes and interfaces may have it.
func (pl *plan) withheldReason(s *corev1.Service, a netip.Addr) (reason, text string) {
	if pl.isConfigured(a) {
		return "", ""
	}
	if use := cmp.Or(pl.reserved[a], pl.foreign[a]); use != "" {
		return "AddressRefused", use
	}
	if text := pl.checkPool(s, a); text != "" {
		return pool.ReasonOutsidePool, text
	}
	return "", ""
}

// assignRecorded gives a Service a VIP that the cluster configuration or the saved state records
// for it, but that is not in its status yet. That also resumes a move.
func (pl *plan) assignRecorded(c *claim, v4 bool) {
	last, shared := pl.sharers[c.svc.UID]
	conflict := ""
	for _, a := range slices.Concat(pl.addrsByPrefix[c.groupPrefix], last.Addrs) {
		if current := c.assignedAddr(v4); a.Is4() != v4 || current.IsValid() && !pl.wantsMove(c.svc, current, a) {
			continue
		}
		if withheld, _ := pl.withheldReason(c.svc, a); withheld != "" || pl.refusals[a].reason != "" {
			continue
		}
		reason := pl.checkSharing(c, a)
		if reason == "" {
			pl.assign(c, a)
			continue
		}
		if key := service.SharingKey(c.svc); key != "" && key == service.SharingKey(pl.claimsByAddr[a][0].svc) {
			conflict = fmt.Sprintf("VIP %s %s", a, reason)
		}
	}
	if shared && conflict != "" && !c.assignedAddr(v4).IsValid() {
		c.sharingConflict = true
		c.setProblem("AddressRefused", "%s. Undo the change, or remove the sharing annotation to get a different VIP",
			conflict)
	}
}

// wantsMove reports whether the address to meets a Service's request while from does not.
func (pl *plan) wantsMove(s *corev1.Service, from, to netip.Addr) bool {
	if pl.pools.FindContaining(s, to) == nil || from == to {
		return false
	}
	if want := requestedAddr(s, to.Is4()); want.IsValid() {
		return want == to
	}
	return service.RequestedPool(s) != "" && pl.pools.FindContaining(s, from) == nil
}

// assignExchanged grants the requests of Services that exchange their VIPs, and would otherwise
// wait for each other forever. It grants c's request together with those of all Services that are
// in its way, directly or indirectly, or else none of them.
func (pl *plan) assignExchanged(c *claim, v4 bool) {
	movers := []*claim{c}
	for i := 0; i < len(movers); i++ {
		m := movers[i]
		if !pl.canExchange(m, v4) {
			return
		}
		want := requestedAddr(m.svc, v4)
		conflicts := func(o *claim) bool { return sharingObstacle(m.svc, o.svc, want) != "" }
		competes := func(o *claim) bool { return requestedAddr(o.svc, v4) == want && conflicts(o) }
		if slices.ContainsFunc(movers[:i], competes) {
			return
		}
		for _, o := range pl.claimsByAddr[want] {
			if conflicts(o) && !slices.Contains(movers, o) && !pl.isHandingOver(o, want) {
				movers = append(movers, o)
			}
		}
	}
	for _, m := range movers {
		pl.grantRequest(m, requestedAddr(m.svc, v4))
	}
}

// canExchange reports whether a Service with a published address requests another VIP that is up
// already, so that only other Services can keep it from moving there.
func (pl *plan) canExchange(c *claim, v4 bool) bool {
	want := requestedAddr(c.svc, v4)
	hasPublished := firstOfFamily(service.PublishedAddrs(c.svc), v4).IsValid()
	return hasPublished && want != c.assignedAddr(v4) && pl.groupsByAddr[want].up && pl.checkRequest(c.svc, want) == ""
}

// isHandingOver reports whether a Service is leaving a for a VIP that is up already.
func (pl *plan) isHandingOver(c *claim, a netip.Addr) bool {
	return slices.Contains(c.leaving, a) && pl.groupsByAddr[c.assignedAddr(a.Is4())].up
}

// addrsToPublish returns the addresses for the Service's status. A new VIP is published only once
// it is up, and until then the address that it replaces stays.
func (c *claim) addrsToPublish(isUp func(netip.Addr) bool) []netip.Addr {
	return slicesx.Filter(slicesx.Map(c.addrs, func(a netip.Addr) netip.Addr {
		if isUp(a) || slices.Contains(service.PublishedAddrs(c.svc), a) {
			return a
		}
		return firstOfFamily(c.leaving, a.Is4())
	}), netip.Addr.IsValid)
}
