package lanreach

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/vipctl/hello"
)

// With one network, a node that reaches no majority there loses its groups. This file gives a node
// with a second network the same result for the groups whose VIPs are on the network that it has lost.
// Package pathstate supplies the evidence.

// cutOffHoldDown is how long a node is a poor choice after it was cut off, so that a flapping port
// causes one move instead of one per flap.
const cutOffHoldDown = 30 * time.Second

// A network is one of the two networks between the nodes.
type network struct {
	core.NetworkLinks
	pathstate.Reach
	heldDownUntil election.Instant
}

// A standing is what the majority on the network of a group's VIPs means for this node. A greater
// value is worse.
type standing uint8

const (
	connected standing = iota
	heldDown           // this standby was cut off recently
	behind             // other nodes reach a majority, and this node does not
	cutOff             // like behind, but confirmed, and one of those nodes can replace this one
)

func (m *Monitor) onNetworksChanged(ev core.NetworksChanged) {
	changed := false
	for _, path := range pathstate.Both {
		n := &m.networks[path]
		reach := ev.Reach[path]
		changed = changed || reach.CutOff != n.CutOff || !slices.Equal(reach.Ahead, n.Ahead)
		if n.CutOff {
			n.heldDownUntil = m.shared.Now.Add(cutOffHoldDown)
		}
		n.Reach = reach
	}
	// The majority on the first network can depend on a witness, whose evidence is only as recent as
	// this node's last renewal to it.
	needsWitness := m.networks[pathstate.First].Degraded
	if needsWitness && (!m.shared.PollWitness || m.shared.RenewInterval > pathstate.TickInterval) {
		m.shared.RenewSoon()
	}
	m.shared.PollWitness = needsWitness
	m.shared.IsCutOffFromFirst = m.networks[pathstate.First].CutOff
	m.evaluate()
	if changed {
		m.Groups.OnEligibilityChanged()
	}
	if ev.Reach[pathstate.First].Recovered || ev.Reach[pathstate.Second].Recovered {
		m.Groups.OnLANsReturned(m.recoveredLinks()...)
	}
}

// recoveredLinks returns the interfaces that depend on a network on which a path has just come up.
func (m *Monitor) recoveredLinks() (links []string) {
	for link, p := range m.ports {
		if slices.ContainsFunc(m.networksOf(p), func(n *network) bool { return n.Recovered }) {
			links = append(links, link)
		}
	}
	return links
}

func (m *Monitor) onNetworksLocated(ev core.NetworksLocated) {
	for _, path := range pathstate.Both {
		m.networks[path].NetworkLinks = ev.Links[path]
	}
	if m.isAnyNetworkInDoubt() {
		m.Groups.OnEligibilityChanged()
	}
}

// isAnyNetworkInDoubt reports whether the standing of some group may differ from connected.
func (m *Monitor) isAnyNetworkInDoubt() bool {
	isInDoubt := func(n *network) bool { return len(n.Ahead) > 0 || m.shared.Now < n.heldDownUntil }
	return isInDoubt(&m.networks[pathstate.First]) || isInDoubt(&m.networks[pathstate.Second])
}

// networksOf returns the networks whose loss means the loss of the port's LAN. A port inherits the
// network of an interface on the same NIC, unless that NIC carries both networks: then the loss of
// only one is not a fault of the NIC.
func (m *Monitor) networksOf(p *port) []*network {
	if own := m.networksOn(p); len(own) > 0 {
		return own
	}
	first, second := &m.networks[pathstate.First], &m.networks[pathstate.Second]
	_, onFirst := slices.BinarySearch(first.Related, p.Link)
	_, onSecond := slices.BinarySearch(second.Related, p.Link)
	switch {
	case onFirst && !onSecond:
		return []*network{first}
	case onSecond && !onFirst:
		return []*network{second}
	}
	return nil
}

// networksOn returns the networks on which this node has its address on the port itself. If the node
// has started without its node address, the subnets of the VIPs show where that address belongs.
func (m *Monitor) networksOn(p *port) (own []*network) {
	hasNodeAddress := func(subnet netip.Prefix) bool {
		addr := m.shared.Self.Address.Addr()
		return subnet.Contains(addr) && !addr.IsLinkLocalUnicast()
	}
	for _, path := range pathstate.Both {
		n := &m.networks[path]
		isMissing := path == pathstate.First && n.Name == "" && n.Degraded
		if n.Name == p.Link || isMissing && slices.ContainsFunc(p.Networks, hasNodeAddress) {
			own = append(own, n)
		}
	}
	return own
}

// reachesMajority reports whether a majority of the voters has been reached through the port well after
// its hellos were last answered. The LAN then works, and only the peers' hellos are missing. The margin
// covers a node that can only receive, which takes a moment to learn of that.
func (m *Monitor) reachesMajority(p *port) bool {
	return slices.ContainsFunc(m.networksOn(p), func(n *network) bool {
		return n.Degraded && n.HasMajority && n.MajorityAt.Sub(p.doubtedAt) > hello.Interval
	})
}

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
	hasHealthyPeer, hasFailingPeer, hasUnknownPeer := m.replacements(n, g)
	// A host of unknown health counts, as with one network, unless a ping shows that the clients are here.
	hasUnknownPeer = hasUnknownPeer && !(healthy && m.pingsHost(g))
	switch {
	case isOwner && !n.CutOff:
		return connected
	case len(n.Ahead) == 0:
		if m.shared.Now < n.heldDownUntil && !m.ownerNeedsRelief(g.Name) {
			return heldDown
		}
		return connected
	case hasHealthyPeer || hasUnknownPeer || hasFailingPeer && !healthy:
		if n.CutOff {
			return cutOff
		}
	case hasFailingPeer && (!isOwner || m.pingsHost(g)):
		// The clients may be on this node's side, and a health check is how the operator tells. An
		// owner still raises the alarm, unless the check is evidence about the network.
		return connected
	}
	return behind
}

// replacements reports whether any of the connected peers on a network could hold a group in this
// node's place, separately for those that pass the group's health checks, those that fail them, and
// those whose reports do not arrive.
func (m *Monitor) replacements(n *network, g *fsm.Group) (healthy, failing, unknown bool) {
	for _, id := range m.connectedPeers(n) {
		peer := m.shared.Peer(id)
		report := peer.Groups[g.Name]
		view := fsm.PlacementView{Nodes: map[fsm.InstanceID]fsm.NodeView{id: {
			Alive:     true,
			OtherRole: map[string]bool{g.Name: report.Checks.OtherRole || report.Unfit == election.UnfitRoleCheckFailed},
		}}}
		// An owner keeps its group even while it is drained.
		isAllowed := m.shared.GroupOwner(g.Name) == id || fsm.Eligible(m.shared.State, view, g, id)
		unknown = unknown || isAllowed && !m.shared.ReceivesFrom(id) && !slices.Contains(n.Ahead, id)
		if !isAllowed || peer.Health.Stopping || !report.Unfit.MayServe() || !m.shared.HasRecentReport(m.shared.Now, id) {
			continue
		}
		switch report.Unfit {
		case election.UnfitCheckFailed, election.UnfitRoleCheckFailed, election.UnfitBackoff:
			failing = true
		default:
			healthy = true
		}
	}
	return healthy, failing, unknown
}

// connectedPeers returns the peers that are ahead on a network, and the nodes that those receive from
// but that are out of contact with this node. Such a node cannot show that it is ahead, for example
// because it has only the network that this node has lost.
func (m *Monitor) connectedPeers(n *network) []fsm.InstanceID {
	if len(n.Ahead) == 0 {
		return nil
	}
	peers := slices.Clone(n.Ahead)
	for _, node := range m.shared.Nodes() {
		isHidden := node.ID != m.shared.Self.ID && !m.shared.HasMutualContact(node.ID)
		receivesFromNode := func(id fsm.InstanceID) bool { return m.shared.Contact(id, node.ID) != core.NoContact }
		if isHidden && !slices.Contains(n.Ahead, node.ID) && slices.ContainsFunc(n.Ahead, receivesFromNode) {
			peers = append(peers, node.ID)
		}
	}
	return peers
}

// pingsHost reports whether the group has an icmp health check that rules a node out when it fails.
func (m *Monitor) pingsHost(g *fsm.Group) bool {
	return slices.ContainsFunc(m.shared.State.Document.Checks, func(c fsm.Check) bool {
		return c.ICMP != "" && c.Weight == 0 && slices.Contains(g.Checks, c.Name)
	})
}

// CutOffLink returns the interface on which this node is cut off from the clients of a group, so that
// it must give the group up, or "" if there is none. healthy is called only if the result depends on
// whether this node passes the group's health checks.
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

// majorityLostAt returns when this node last reached a majority on a network of the port that it has
// since lost, or the current time.
func (m *Monitor) majorityLostAt(p *port) election.Instant {
	at := m.shared.Now
	for _, n := range m.networksOf(p) {
		if n.CutOff {
			at = min(at, n.MajorityAt)
		}
	}
	return at
}
