package lanreach

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// unmonitoredAfter is how long hellos may take to pass on a LAN. A switch port with spanning tree can
// block for 30 s after it gets carrier.
const unmonitoredAfter = 35 * time.Second

// trackUnmonitored records since when no other node has exchanged hellos on the port's LAN, although
// one could take over a group there.
func (m *Monitor) trackUnmonitored(p *port) {
	switch {
	case p.HasPeers || !m.hasStandby(p.sampleGroup):
		p.unmonitoredSince = 0
	case p.unmonitoredSince == 0:
		p.unmonitoredSince = m.shared.Now
	}
}

func (m *Monitor) hasStandby(group string) bool {
	g := m.shared.Group(group)
	return g != nil && m.shared.AnyOtherNode(func(n fsm.Node) bool { return m.shared.CanTakeOver(*g, n) })
}

// chooseSampleGroups sets the sampleGroup of each port.
func (m *Monitor) chooseSampleGroups() {
	for _, g := range m.shared.State.Document.Groups {
		for _, at := range m.groups[g.Name].addrs {
			if p := m.ports[at.Link]; p != nil {
				p.sampleGroup = g.Name
			}
		}
	}
}

// Unmonitored returns the sorted interfaces on which this node would not notice being cut off,
// because hellos do not pass between the nodes, and the other nodes are no majority on that LAN.
func (m *Monitor) Unmonitored(now election.Instant) (links []string) {
	for link, p := range m.ports {
		lacksHellos := p.unmonitoredSince != 0 && now.Sub(p.unmonitoredSince) >= unmonitoredAfter
		if lacksHellos && !slices.ContainsFunc(m.networksOn(p), func(n *network) bool { return n.CanBeOutvoted }) {
			links = append(links, link)
		}
	}
	slices.Sort(links)
	return links
}
