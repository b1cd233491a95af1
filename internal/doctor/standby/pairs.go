package standby

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A pair is an owner and a standby, with the VIPs that the standby could take over from the owner.
// VIPs whose takeover may prepare the standby form a pair of their own.
type pair struct {
	pairKey
	vips      []*vip
	endpoints []endpoint // the service ports of the VIPs
}

type pairKey struct {
	owner, standby *host
	mayPrepare     bool // see takeover
}

// A vip is an address of a served group.
type vip struct {
	addr     netip.Addr
	group    string
	usesBGP  bool
	takeover *takeover
}

// An endpoint is a service port of a VIP.
type endpoint struct {
	netip.AddrPort
	vip *vip
}

// A takeover describes what changes on a node that takes over a set of groups which move together.
type takeover struct {
	// mayPrepare is set if a hook runs, or if the service is expected to differ between the owner and
	// the standbys. A listener or a route may then appear only when it is needed.
	mayPrepare bool
	routes     []fsm.Route
	hasRules   bool
}

// findTakeovers returns the takeover of each group in doc.
func findTakeovers(doc *fsm.Document) []*takeover {
	hasStartHook := func(h fsm.Hooks) bool { return len(h.Active)+len(h.BeforeActive) > 0 }
	dependsOnRole := map[string]bool{}
	for _, check := range doc.Checks {
		dependsOnRole[check.Name] = check.SelectsRole || check.OwnerOnly
	}
	all := make([]*takeover, len(doc.Groups))
	for i, root := range doc.AffinityRoots() {
		if all[root] == nil {
			all[root] = &takeover{mayPrepare: hasStartHook(doc.Hooks)}
		}
		g, t := &doc.Groups[i], all[root]
		hasRole := slices.ContainsFunc(g.Checks, func(name string) bool { return dependsOnRole[name] })
		t.mayPrepare = t.mayPrepare || hasStartHook(g.Hooks) || hasRole
		t.routes = append(t.routes, g.Routes...)
		t.hasRules = t.hasRules || len(g.Rules) > 0
		all[i] = t
	}
	return all
}

// findPairs returns the pairs of all served groups whose owner has replied to the probe.
func findPairs(in Input) (pairs []*pair) {
	hosts := findHosts(in)
	owners := map[string]*host{} // by group
	for i := range in.Status.VIPs {
		if v := &in.Status.VIPs[i]; v.IsServed() {
			owners[v.Name], _ = slicesx.Find(hosts, func(h *host) bool { return h.name == v.Owner })
		}
	}
	byKey := map[pairKey]*pair{}
	for i, t := range findTakeovers(&in.Document) {
		g := &in.Document.Groups[i]
		owner, vips := owners[g.Name], vipsOf(g, t)
		for _, h := range hosts {
			if owner == nil || h == owner || !h.isEligible(&in.Document, i) {
				continue
			}
			key := pairKey{owner: owner, standby: h, mayPrepare: t.mayPrepare}
			if byKey[key] == nil {
				byKey[key] = &pair{pairKey: key}
				pairs = append(pairs, byKey[key])
			}
			byKey[key].vips = append(byKey[key].vips, vips...)
		}
	}
	return pairs
}

// vipsOf returns the VIPs of g that can have clients. A link-local VIP is a router's address.
func vipsOf(g *fsm.Group, t *takeover) (vips []*vip) {
	for _, addr := range g.Addrs() {
		if !fsm.IsIPv6LinkLocal(addr) {
			vips = append(vips, &vip{addr: addr, group: g.Name, usesBGP: g.UsesBGP(), takeover: t})
		}
	}
	return vips
}

// findEndpoints sets p.endpoints from the owner's service.
func (p *pair) findEndpoints() {
	for _, v := range p.vips {
		for _, port := range p.owner.servicePorts[v.addr] {
			p.endpoints = append(p.endpoints, endpoint{netip.AddrPortFrom(v.addr, port), v})
		}
	}
}

// preparableGap returns a gap that a hook or a change of role could close in a takeover.
func (p *pair) preparableGap(message, advice string) doctor.ServiceGap {
	if p.mayPrepare {
		advice = "unless a hook or a change of role corrects this in a takeover, " + advice
	}
	return doctor.ServiceGap{Message: message, Advice: advice, MayBeHarmless: p.mayPrepare}
}
