package lease

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Any host on the LAN can capture and replay a datagram without being able to decrypt it. Only
// datagrams that were not seen before therefore count as a sign of life.

// An incarnation is one node during one boot of its host. The timestamps of its lease renewals
// strictly increase.
type incarnation struct {
	node fsm.InstanceID
	boot election.BootID
}

// AcceptRenewal reports whether a renewal is newer than all others that its sender has sent since
// its host booted. If so, it records the renewal's timestamp.
func (m *Manager) AcceptRenewal(r election.Renewal) bool {
	key := incarnation{r.From, r.Stamp.Boot}
	if last, known := m.peerStamps[key]; known && r.Stamp.At <= last {
		return false
	}
	m.peerStamps[key] = r.Stamp.At
	return true
}

// PeerStateLen returns the number of items, such as timestamps and group reports, that this node
// stores about other nodes.
func (m *Manager) PeerStateLen() int {
	n := m.shared.Voter.StoredEntryCount() + len(m.peerStamps)
	for _, p := range m.shared.Peers {
		n += 10 + p.Len() // count the fixed fields of each peer as 10 items
	}
	return n
}
