package core

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A Contact grades what one node receives from another, and whether the other receives from it too.
// A greater value is better.
type Contact uint8

const (
	NoContact      Contact = iota
	InboundContact         // the node receives from the other; the reverse is not known to be true
	MutualContact          // both nodes receive from each other
)

// Contact returns the contact that node a has with node b, as far as this node knows from recent
// renewals. The result is exact if a is this node, and otherwise a lower bound.
func (s *NodeState) Contact(a, b fsm.InstanceID) Contact {
	switch {
	case !s.Detector.Receives(s.Now, a, b):
		return NoContact
	case !s.Detector.Receives(s.Now, b, a):
		return InboundContact
	}
	return MutualContact
}

// HasMutualContact reports whether renewals pass in both directions between this node and another.
func (s *NodeState) HasMutualContact(id fsm.InstanceID) bool {
	return s.Contact(s.Self.ID, id) == MutualContact
}

// HasSharedWitness reports whether another node is known to be a shared witness.
func (s *NodeState) HasSharedWitness() bool {
	return s.AnyOtherNode(func(n fsm.Node) bool { return s.Peer(n.ID).NeverLeads })
}

// HasRecentReport reports whether a peer's PeerReport is less than a lease old. Receiving its renewals
// is not enough: parts may be missing, or a renewal may refer to a group list that never arrived.
func (s *NodeState) HasRecentReport(now election.Instant, id fsm.InstanceID) bool {
	p := s.Peers[id]
	return p != nil && p.ReportedAt != 0 && now.Sub(p.ReportedAt) < s.Detector.SilenceTimeout(id)
}
