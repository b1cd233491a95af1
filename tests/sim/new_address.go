package sim

import (
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/votes"
)

// recordedAddress returns the address of h in the Raft configuration. The simulated configuration
// has no addresses, so all hosts learn of a change as soon as one of them has applied it.
func (w *World) recordedAddress(h *host) netip.AddrPort {
	if st := w.monitor.newestState; st != nil {
		if node, known := st.Nodes[h.node.ID]; known {
			return node.Address
		}
	}
	return h.node.Address
}

// mayDialRaft reports whether from is allowed to open Raft connections, and has the address of to.
func (w *World) mayDialRaft(from, to *host) bool {
	voters := w.raft.Configuration(from.i).Voters.Len()
	allowed := votes.MayRequestVotes(from.node.Address, w.recordedAddress(from), voters)
	return allowed && w.recordedAddress(to) == to.node.Address
}

// nodeAddress parses argument i as an IP address, and adds the cluster port.
func (a storyArgs) nodeAddress(i int) netip.AddrPort {
	addr, err := netip.ParseAddr(a.word(i))
	a.must(err)
	return netip.AddrPortFrom(addr, makeNode(0).Address.Port())
}

// storyRegister implements `register H IP`.
func storyRegister(s *Story, a storyArgs) {
	l := a.leader()
	node := a.host(0).node
	node.Address = a.nodeAddress(1)
	registered := s.state(l).Nodes[node.ID]
	var occupant fsm.Node
	for _, h := range s.hosts {
		if h.node.Address == registered.Address && h.isRunning() && s.canCall(l.i, h.i) {
			occupant = h.node
		}
	}
	if votes.MayRecordAddress(registered, occupant) {
		l.post(core.JoinRequested{Node: node})
	}
}
