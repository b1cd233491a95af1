package lanreach

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// This file tracks the two networks of a node with second_network, and which interfaces depend on each.
// standing.go draws the conclusions for each group.

// cutOffHoldDown is how long a node is a poor choice after it was cut off, so that a flapping port
// causes one move instead of one per flap.
const cutOffHoldDown = 30 * time.Second

// A network is one of the two networks between the nodes.
type network struct {
	core.NetworkLinks
	pathstate.Reach
	heldDownUntil election.Instant
	// hidden lists the nodes that a peer in Ahead receives from, but that are out of contact with this
	// node. Such a node cannot show that it is ahead, for example because it has only the network that
	// this node has lost.
	hidden []fsm.Node
}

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
		n.hidden = m.hiddenNodes(reach.Ahead)
	}
	// The evidence of a voter with one network is only as recent as this node's last renewal to it.
	first := ev.Reach[pathstate.First]
	if first.NeedsPolling && (!m.shared.FirstNetwork.NeedsPolling || m.shared.RenewInterval > pathstate.TickInterval) {
		m.shared.RenewSoon()
	}
	m.shared.FirstNetwork = first
	m.evaluate()
	if changed {
		m.Groups.OnEligibilityChanged()
	}
	if ev.Reach[pathstate.First].Recovered || ev.Reach[pathstate.Second].Recovered {
		m.Groups.OnLANsReturned(m.recoveredLinks()...)
	}
}

// hiddenNodes returns network.hidden for the given peers that are ahead.
func (m *Monitor) hiddenNodes(ahead []fsm.InstanceID) (hidden []fsm.Node) {
	for _, node := range m.shared.Nodes() {
		if node.ID == m.shared.Self.ID || m.shared.HasMutualContact(node.ID) || slices.Contains(ahead, node.ID) {
			continue
		}
		receivesFromNode := func(id fsm.InstanceID) bool { return m.shared.Contact(id, node.ID) != core.NoContact }
		if slices.ContainsFunc(ahead, receivesFromNode) {
			hidden = append(hidden, node)
		}
	}
	return hidden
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

// reachesMajority reports whether a majority of the voters is reached through the port although a path
// has failed. If hellos are missing then, their senders have lost the LAN, whatever their neighbours reply.
func (m *Monitor) reachesMajority(p *port) bool {
	return slices.ContainsFunc(m.networksOn(p), func(n *network) bool { return n.HasMajority })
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
