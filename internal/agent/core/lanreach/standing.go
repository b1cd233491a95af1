package lanreach

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// With one network, a node that reaches no majority there loses its groups. This file gives a node
// with a second network the same result for the groups whose VIPs are on the network that it has lost.
// Package pathstate supplies the evidence.

// A standing is what the majority on the network of a group's VIPs means for this node. A greater
// value is worse.
type standing uint8

const (
	connected standing = iota
	heldDown           // this standby was cut off recently
	behind             // other nodes reach a majority, and this node does not
	cutOff             // like behind, but confirmed, and one of those nodes can replace this one
)

// A replacement grades a peer that reaches a majority as the owner of a group. A greater value is better.
type replacement uint8

const (
	noReplacement      replacement = iota
	failingReplacement             // the peer fails a health check
	unknownReplacement             // the peer's reports do not arrive
	healthyReplacement
)

// standingOf returns this node's worst standing on the networks of a group's VIPs, and the interface
// that has it. healthy says whether this node passes the group's health checks.
func (m *Monitor) standingOf(g *fsm.Group, healthy bool) (worst standing, link string) {
	if !m.isAnyNetworkInDoubt() {
		return connected, ""
	}
	for _, at := range m.groups[g.Name].addrs {
		p := m.ports[at.Link]
		if p == nil || at.Link == link {
			continue
		}
		for _, n := range m.networksOf(p) {
			if s := m.standingOn(n, g, healthy); s > worst {
				worst, link = s, p.Link
			}
		}
	}
	return worst, link
}

func (m *Monitor) standingOn(n *network, g *fsm.Group, healthy bool) standing {
	isOwner := m.shared.GroupOwner(g.Name) == m.shared.Self.ID
	if isOwner && !n.CutOff {
		return connected
	}
	if len(n.Ahead) == 0 {
		if m.shared.Now < n.heldDownUntil && !m.ownerNeedsRelief(g.Name) {
			return heldDown
		}
		return connected
	}
	// The clients may be on this node's side, and a health check is how the operator tells. Any check
	// keeps the group from a host that fails it. Only a ping is evidence about the network, and so also
	// keeps the group from a host of unknown health, and keeps an owner from reporting an outage.
	best := m.bestReplacement(n, g)
	switch {
	case best == noReplacement:
		return behind
	case healthy && best != healthyReplacement && m.pingsHost(g):
		return connected
	case healthy && best == failingReplacement && !isOwner:
		return connected
	case healthy && best == failingReplacement, !n.CutOff:
		return behind
	}
	return cutOff
}

// bestReplacement grades the peers that reach a majority on a network, and returns the best grade.
func (m *Monitor) bestReplacement(n *network, g *fsm.Group) (best replacement) {
	for _, id := range n.Ahead {
		if best = max(best, m.gradeReplacement(id, g)); best == healthyReplacement {
			return best
		}
	}
	for _, node := range n.hidden {
		if m.shared.ReceivesFrom(node.ID) {
			best = max(best, m.gradeReplacement(node.ID, g))
		} else if m.mayHold(node.ID, g) {
			best = max(best, unknownReplacement)
		}
	}
	return best
}

// gradeReplacement grades a peer by its latest report.
func (m *Monitor) gradeReplacement(id fsm.InstanceID, g *fsm.Group) replacement {
	if !m.mayHold(id, g) || !m.shared.HasRecentReport(m.shared.Now, id) {
		return noReplacement
	}
	peer := m.shared.Peers[id]
	switch reason := eligibility.Of(peer.Groups[g.Name].Unfit); {
	case peer.Health.Stopping, reason.Effect == eligibility.Excluded:
		return noReplacement
	case reason.FailsCheck:
		return failingReplacement
	}
	return healthyReplacement
}

// mayHold reports whether a peer owns a group, which it keeps even while it is drained, or could be given
// the group.
func (m *Monitor) mayHold(id fsm.InstanceID, g *fsm.Group) bool {
	if m.shared.GroupOwner(g.Name) == id {
		return true
	}
	if !eligibility.IsAllowed(m.shared.State, m.shared.State.Nodes[id], g) {
		return false
	}
	report := m.shared.Peer(id).Groups[g.Name]
	return !report.Checks.OtherRole && report.Unfit != election.UnfitRoleCheckFailed
}

// pingsHost reports whether the group has an icmp health check that rules a node out when it fails.
func (m *Monitor) pingsHost(g *fsm.Group) bool {
	return slices.ContainsFunc(m.shared.State.Document.Checks, func(c fsm.Check) bool {
		return c.ICMP != "" && c.Weight == 0 && slices.Contains(g.Checks, c.Name)
	})
}

// CutOffLink returns the interface on which this node is cut off from the clients of a group, so that
// it must give the group up, or "" if there is none. healthy reports whether this node passes the
// group's health checks, and is not called while the networks work.
func (m *Monitor) CutOffLink(g *fsm.Group, healthy func() bool) string {
	if !m.networks[pathstate.First].CutOff && !m.networks[pathstate.Second].CutOff {
		return ""
	}
	if s, link := m.standingOf(g, healthy()); s == cutOff {
		return link
	}
	return ""
}

// networkProblem describes a standing that makes this node a poor choice, or returns "".
func networkProblem(s standing, link string) string {
	switch s {
	case heldDown:
		return holdDownProblem(link)
	case behind:
		return fmt.Sprintf("%s: this node reaches no majority of the voters through %s, although another node does",
			election.UnfitNoLAN, link)
	}
	return ""
}
