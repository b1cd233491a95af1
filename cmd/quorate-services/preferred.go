package main

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	preferredNodeAnnotation = "quorate/preferred-node"
	// The lead of the preferred node is smaller than the weight of a health check, so that a node
	// that can forward the traffic outranks a preferred node that cannot.
	preferredPriority = fsm.DefaultNodePriority + 10
	// How long the preferred node must be eligible before a VIP returns, unless --preempt is set.
	defaultFailbackDelay = 10 * time.Second

	// A new VIP would go to whichever node passes a new health check first. With headStartPriority,
	// the preferred node outranks the others before its own result is in. Nothing waits for a node
	// that is down, because the daemon compares only the priorities of eligible nodes.
	headStartPriority = 254
	// startPeriod is how long kube-proxy may take to answer the health check of a new Local Service.
	startPeriod = 3 * time.Second
)

// A startTracker holds the last time at which each new VIP had no owner, for up to startPeriod.
type startTracker map[netip.Addr]time.Time

// expire forgets the VIPs whose startPeriod is over.
func (t startTracker) expire(now time.Time) {
	maps.DeleteFunc(t, func(_ netip.Addr, last time.Time) bool { return now.Sub(last) >= startPeriod })
}

// record notes which of the groups have no owner.
func (t startTracker) record(now time.Time, groups []group) {
	for _, g := range groups {
		if g.owner == "" {
			t[g.addr] = now
		}
	}
}

// isStarting reports whether the placed group g is so new that nodes may lack a meaningful result of
// its health check. The check of kube-proxy itself has one at once.
func (pl *plan) isStarting(g *group) bool {
	_, recent := pl.starts[g.addr]
	local := localBackendsKey(g.services[0]) != ""
	return g.owner == "" || recent && (local || !g.up)
}

// hasHeadStart reports whether the preferred node of g gets headStartPriority.
func (g *group) hasHeadStart() bool {
	return g.starting && g.preferredNode != "" && (g.owner == "" || g.owner == g.preferredNode)
}

// preferredMember returns the member that the Services of the placed group g prefer, or "" if there
// is none or it should not get the VIP now. If the Services disagree, the oldest one decides.
func (pl *plan) preferredMember(g *group) string {
	preference := func(c *claim) string { return c.svc.Annotations[preferredNodeAnnotation] }
	claims := slicesx.Filter(pl.claimsByAddr[g.addr], func(c *claim) bool { return preference(c) != "" })
	if len(claims) == 0 {
		return ""
	}
	oldest := slices.MinFunc(claims, func(a, b *claim) int {
		return object.OlderFirst(a.svc.ObjectMeta, b.svc.ObjectMeta)
	})
	member, found := slicesx.Find(pl.members, func(m string) bool { return pl.nodeName(m) == preference(oldest) })
	obstacle := "no Node of that name runs quorate"
	if found {
		obstacle = pl.explainExclusion(g.addr, member)
	}
	for _, c := range claims {
		reason := obstacle
		if preference(c) != preference(oldest) {
			reason = "Service " + service.Key(oldest.svc) + " shares the VIP and prefers another node"
		}
		if reason != "" {
			c.setWarning("PreferredNodeUnavailable",
				"the preference for %.253q in the annotation %s is ignored: %s",
				preference(c), preferredNodeAnnotation, reason)
		}
	}
	// An unreachable member keeps its priority, so that failback does not depend on the controller.
	if slices.Contains(g.excludedNodes, member) || pl.isAvoided(g, member) {
		return ""
	}
	if !pl.endpointsAllowPreference(g, member) {
		return ""
	}
	return member
}

// endpointsAllowPreference reports whether the endpoints of g's Services allow a higher priority for
// the member. While the health check fails everywhere, as when kube-proxy restarts next to the only
// pod, or while it has an outdated result, that priority would draw the VIP away from a working pod.
func (pl *plan) endpointsAllowPreference(g *group, member string) bool {
	endpoints, local := pl.endpoints[service.Key(g.services[0])]
	switch {
	case !local:
		return true
	case g.starting && (g.owner == "" || g.owner == member):
		// The EndpointSlices of a new Service appear a moment after it.
		return endpoints.ready[member] || len(pl.nodesWithEndpoints(g)) == 0
	}
	return endpoints.ready[member] && (member == g.owner || !endpoints.outdated[member])
}
