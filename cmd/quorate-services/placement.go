package main

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// nodeStates describes which members should not hold VIPs. Its maps are keyed by member name.
type nodeStates struct {
	// Members that never get a VIP: those in cannotForward, and those with the label that excludes
	// a node from load balancers.
	excludedNodes map[string]bool
	cannotForward map[string]string // members that cannot reach pods, with the reason
	// Cordoned members get a VIP only if no other member can serve it. So do members whose kubelet
	// reports that it is not ready, but they keep the VIPs that they have.
	cordoned, notReady map[string]bool
	leaving            map[string]bool // about to lose their pod for good, and avoided like cordoned members
	unreachable        map[string]bool
	drained            map[string]bool   // by `quorate drain`
	nodeNames          map[string]string // empty for a member without a Kubernetes node
	// A late member counts as not ready for the VIPs whose ports it may not have closed.
	late map[string]lateMember
}

// classifyNodes returns the names and states of the members that are not witnesses. nodes is the
// result of nodesByMemberName.
func classifyNodes(
	st nodestatus.Status, nodes map[string]*corev1.Node, ignoreExcludeLabel bool,
) (members []string, s nodeStates) {
	s = nodeStates{
		excludedNodes: map[string]bool{},
		cannotForward: map[string]string{},
		cordoned:      map[string]bool{},
		leaving:       map[string]bool{},
		notReady:      map[string]bool{},
		drained:       map[string]bool{},
		nodeNames:     map[string]string{},
		unreachable:   map[string]bool{},
	}
	// If no member matches a Kubernetes node, then the names and addresses differ between the two
	// systems, and a missing node does not mean that it was deleted.
	anyMatched := false
	for _, n := range nodes {
		anyMatched = anyMatched || n.Name != ""
	}
	for _, m := range st.Members {
		n := nodes[m.Name]
		if n == nil {
			continue
		}
		members = append(members, m.Name)
		switch {
		case n.Name == "" && anyMatched:
			s.cannotForward[m.Name] = "is not a Kubernetes node"
		case hasCondition(n, corev1.NodeNetworkUnavailable, corev1.ConditionTrue):
			s.cannotForward[m.Name] = "has the condition NetworkUnavailable"
		}
		_, labeled := n.Labels[corev1.LabelNodeExcludeBalancers]
		s.excludedNodes[m.Name] = labeled && !ignoreExcludeLabel || s.cannotForward[m.Name] != ""
		s.cordoned[m.Name] = n.Spec.Unschedulable
		s.leaving[m.Name] = isLeaving(m)
		s.unreachable[m.Name] = !m.Alive
		s.drained[m.Name] = m.Drained
		s.nodeNames[m.Name] = n.Name
		// The status Unknown is ignored: it only shows that the kubelet lost the API server.
		s.notReady[m.Name] = hasCondition(n, corev1.NodeReady, corev1.ConditionFalse)
	}
	return members, s
}

// nodeName returns the name by which Kubernetes users know a member.
func (s *nodeStates) nodeName(member string) string { return cmp.Or(s.nodeNames[member], member) }

func hasCondition(n *corev1.Node, kind corev1.NodeConditionType, status corev1.ConditionStatus) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == kind && c.Status == status
	})
}

// A placement records how the nodes for a VIP were chosen, so that the choice can be explained.
type placement struct {
	coverage
	iface      string
	capable    []string // the selected members that can use iface
	allowed    []string // those of them that may hold the VIP
	passedOver []string // see neededNodes
}

// placeGroup chooses the interface on which g is announced and the nodes that must never hold it.
// If the VIP cannot be announced anywhere, placeGroup records the problem for each Service that
// uses it and returns false.
func (pl *plan) placeGroup(g *group) bool {
	claims := pl.claimsByAddr[g.addr]
	var scopes []*pool.Scope
	for _, c := range claims {
		g.services = append(g.services, c.svc)
		scopes = append(scopes, pl.scopesFor(c, g.addr)...)
	}
	covered := newCoverage(scopes)
	capable := pl.chooseInterface(g, covered)
	allowed, passedOver := pl.selectNodes(g, capable)
	g.excludedNodes = slicesx.Difference(pl.members, allowed)
	pl.placements[g.addr] = placement{covered, g.Interface, capable, allowed, passedOver}

	if len(covered.byMember) > 0 && pl.refusals[placementKey{addr: g.addr}].reason == "" {
		pl.warnLeftOut(g.addr)
		return true
	}
	for _, c := range claims {
		if slices.Contains(c.addrs, g.addr) {
			pl.reportNotAnnounced(c, g.addr)
		}
	}
	return false
}

// reportNotAnnounced records why the VIP a of a Service is left out of the cluster configuration.
func (pl *plan) reportNotAnnounced(c *claim, a netip.Addr) {
	if reason, text := pl.withheldReason(c.svc, a); reason != "" {
		if c.reason == "AddressRefused" {
			return // the Service asks for another address, and needs to know why it cannot have that
		}
		c.setProblem(reason, "VIP %s is reserved for this Service but not announced, because it %s",
			a, text+otherAddressHint(c.svc))
		return
	}
	if text := pl.refusals[placementKey{addr: a}].reason; text != "" {
		c.setFamilyProblem(a.Is4(), "AddressRefused", "VIP %s %s", a, text+otherAddressHint(c.svc))
		return
	}
	text := "no L2Advertisement selects its pool; create one in the pool's namespace, " +
		"or change spec.ipAddressPools or spec.ipAddressPoolSelectors"
	if len(pl.scopesFor(c, a)) > 0 {
		text = "spec.nodeSelectors of its L2Advertisement selects no node that runs quorate"
	} else if slices.ContainsFunc(pl.pools, func(p *pool.Pool) bool { return p.Contains(a) && len(p.Scopes) > 0 }) {
		text = "spec.serviceSelectors of its L2Advertisement does not select this Service"
	} else if ignored, found := pl.ignoredPools.Spanning(a); found {
		text = "no L2Advertisement selects its active pool. The address is also in " + ignored.String()
	}
	c.setFamilyProblem(a.Is4(), "NotAnnounced", "VIP %s is not announced: %s", a, text)
}

// scopesFor returns the scopes in which the VIP a is announced for a Service. A Service keeps a VIP
// that has left its pool, and the pool's advertisements still apply to it.
func (pl *plan) scopesFor(c *claim, a netip.Addr) []*pool.Scope {
	if withheld, _ := pl.withheldReason(c.svc, a); withheld != "" {
		return nil
	}
	p := pl.pools.FindContaining(c.svc, a)
	if p == nil {
		p, _ = slicesx.Find(pl.pools, func(p *pool.Pool) bool { return p.Contains(a) })
		if slices.Contains(c.addrs, a) {
			c.setWarning(pool.ReasonOutsidePool,
				"VIP %s %s. The Service keeps it until it requests another address or pool",
				a, pl.checkPool(c.svc, a))
		}
	}
	if p == nil || p.FromFlag {
		return []*pool.Scope{{Nodes: pl.members, Interfaces: []string{pl.defaultInterface}}}
	}
	return slicesx.Filter(p.Scopes, func(s *pool.Scope) bool { return s.Selects(c.svc) })
}

func (s *nodeStates) isUsable(node string) bool {
	return !s.excludedNodes[node] && !s.unreachable[node]
}

// isAvoided reports whether g should be on the node only as a last resort.
func (s *nodeStates) isAvoided(g *group, node string) bool {
	unprepared := s.notReady[node] || s.late[node].vips[g.addr]
	return s.cordoned[node] || s.leaving[node] || unprepared && node != g.owner
}

// selectNodes returns the nodes among capable that may hold g. An avoided node is included only if
// the Service would be down without it. passedOver is the result of neededNodes.
func (pl *plan) selectNodes(g *group, capable []string) (allowed, passedOver []string) {
	needed, passedOver := pl.neededNodes(g, capable)
	local := localBackendsKey(g.services[0]) != ""
	allowed = slicesx.Filter(capable, func(n string) bool {
		// The owner of a Local Service is moved by followEndpoints, once another node is ready for
		// the traffic. Without knowledge of the endpoints, any node may be the only one with a pod.
		servesLocally := local &&
			(pl.endpoints == nil || n == g.owner && pl.endpointsOf(g).serving[n])
		return !pl.excludedNodes[n] && (!pl.isAvoided(g, n) || servesLocally || slices.Contains(needed, n))
	})
	return allowed, passedOver
}

// bestNodes returns those of the nodes that are best suited to hold g. For a Service with the Local
// traffic policy, having an endpoint outranks not being cordoned.
func (pl *plan) bestNodes(g *group, nodes []string) []string {
	endpoints := pl.endpointsOf(g)
	for _, preferred := range []func(string) bool{
		func(n string) bool { return endpoints.ready[n] },
		func(n string) bool { return endpoints.serving[n] },
		func(n string) bool { return !pl.isAvoided(g, n) },
	} {
		if subset := slicesx.Filter(nodes, preferred); len(subset) > 0 {
			nodes = subset
		}
	}
	return nodes
}
