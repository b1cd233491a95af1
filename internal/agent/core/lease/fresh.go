package lease

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Anybody on the LAN can record a datagram and send it again, without being able to read it. So only datagrams that
// were not heard before count as a sign of life.

// A life is one node during one boot of its host. The stamps of its renewals only grow.
type incarnation struct {
	node fsm.InstanceID
	boot election.BootID
}

// NewRenewal reports whether a renewal has a later stamp than all others that were heard from that boot of the node.
func (m *Manager) AcceptRenewal(r election.Renewal) bool {
	key := incarnation{r.From, r.Stamp.Boot}
	if last, known := m.peerStamps[key]; known && r.Stamp.At <= last {
		return false
	}
	m.peerStamps[key] = r.Stamp.At
	return true
}

// Words returns how many things this node keeps that others have said.
func (m *Manager) PeerStateLen() int {
	n := m.Voter.Words() + len(m.peerStamps)
	for _, p := range m.Peers {
		n += 10 + p.Len() // what is kept of each node besides
	}
	return n
}
