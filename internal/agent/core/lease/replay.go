package lease

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Any host on the LAN can capture and replay a datagram without being able to decrypt it. Only
// datagrams that were not seen before therefore count as a sign of life.

// An incarnation is one node during one boot of its host. The stamps of its renewals strictly
// increase.
type incarnation struct {
	node fsm.InstanceID
	boot election.BootID
}

// AcceptRenewal reports whether a renewal is newer than all others from the same incarnation and,
// if so, records its stamp.
func (m *Manager) AcceptRenewal(r election.Renewal) bool {
	key := incarnation{r.From, r.Stamp.Boot}
	if last, known := m.peerStamps[key]; known && r.Stamp.At <= last {
		return false
	}
	m.peerStamps[key] = r.Stamp.At
	return true
}

// PeerStateLen returns the number of items that this node stores on behalf of other nodes.
func (m *Manager) PeerStateLen() int {
	n := m.shared.Voter.Words() + len(m.peerStamps)
	for _, p := range m.shared.Peers {
		n += 10 + p.Len() // 10 accounts for the fixed fields of a peer
	}
	return n
}
