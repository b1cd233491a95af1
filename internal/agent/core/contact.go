package core

import (
	"time"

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

// AreCut reports whether renewals between two nodes are known to be lost in at least one direction. To know
// that, this node needs the reports of both nodes, unless it is one of them.
func (s *NodeState) AreCut(now election.Instant, a, b fsm.InstanceID) bool {
	fd := s.Detector
	isKnown := a == s.Self.ID || b == s.Self.ID || s.ReceivesFromAt(now, a) && s.ReceivesFromAt(now, b)
	return isKnown && !(fd.Receives(now, a, b) && fd.Receives(now, b, a))
}

// CutVoters returns the voters from which a node is cut, if this node receives from both.
func (s *NodeState) CutVoters(now election.Instant, id fsm.InstanceID) (cut []fsm.InstanceID) {
	if !s.ReceivesFromAt(now, id) {
		return nil
	}
	for _, voter := range s.VoterLog.Last.Voters {
		if s.ReceivesFromAt(now, voter) && s.AreCut(now, id, voter) {
			cut = append(cut, voter)
		}
	}
	return cut
}

// HasContactWithin reports whether a peer's last report is younger than maxAge, and shows that the peer had
// received from this node within that time. It can notice a fault sooner than the failure detector.
func (s *NodeState) HasContactWithin(id fsm.InstanceID, maxAge time.Duration) bool {
	p := s.Peer(id)
	return s.Since(p.ReportedAt) < maxAge && p.SinceLastFromUs < maxAge
}

// HasSharedWitness reports whether another node is known to be a shared witness.
func (s *NodeState) HasSharedWitness() bool {
	return s.AnyOtherNode(func(n fsm.Node) bool { return s.Peer(n.ID).NeverLeads })
}
