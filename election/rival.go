package election

import (
	"bytes"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// Two clusters of one name and key must not go on side by side. Each node judges by what the nodes of both answer when
// it asks them over an authenticated connection. So nothing that was recorded or remembered counts. Both sides get the
// same answers and come to the same result, without a clock.

// A Stance is what a node says for the case that there is another cluster of the same name and key.
type Stance struct {
	Serves bool // its cluster could serve a group
	// Turns is how often its cluster has stood back or has gone on again, as far as the node knows. The cluster stands back
	// while that is odd.
	Turns uint
}

// leads reports whether a node is the leader of its cluster now. A leader that has no contact with a majority steps
// down within a second, so the cluster of a leader can serve. If a node only remembers a leader, that says nothing.
//
//quorate:rule only-for-a-majority
func (h Hello) isLeader() bool { return h.Leader == h.Node.Address }

// Judge returns how many turns the cluster of a node has made by now. If it has to stand back for another cluster of the same name
// and key, Judge also returns the leader of that one. heard has what the nodes of both have just answered. self has a Stance.
//
// If two clusters stand back for each other, because they had judged by different answers, the one goes on again that would not have to
// yield. That a third one stands back too says nothing about the one that stays.
func Judge(self Hello, replies []Hello) (turns uint, winner *Hello) {
	all := append([]Hello{self}, replies...)
	turns = maxTurns(self.ClusterID, all)
	superseded, mutual, yielding := turns%2 == 1, false, false
	for i := range replies {
		h := &replies[i]
		if h.Cluster != self.Cluster || !h.HasState || h.ClusterID.IsZero() || h.ClusterID == self.ClusterID {
			continue
		}
		loses := h.isLeader() && mustYield(self.ClusterID, h.ClusterID, all)
		switch {
		case h.isSuperseded(all):
			mutual, yielding = mutual || h.supersedes(self.ClusterID, all), yielding || loses
		case superseded && h.isLeader():
			return turns, h
		case !superseded && loses:
			return turns + 1, h
		}
	}
	if superseded && mutual && !yielding {
		turns++
	}
	return turns, nil
}

// stoodBackFor reports whether a cluster stands back for that of this node. Who stands back names the nodes of the other one as its peers.
func (h Hello) supersedes(cluster fsm.ClusterID, replies []Hello) bool {
	return slices.ContainsFunc(replies, func(o Hello) bool {
		return o.ClusterID == cluster && o.StandsBack && slices.Contains(o.Peers, h.Node.Address)
	})
}

// turnsOf returns the highest number of turns that a node of the cluster has answered. The others take it over.
func maxTurns(cluster fsm.ClusterID, replies []Hello) (turns uint) {
	for _, h := range replies {
		if h.ClusterID == cluster && h.Stance != nil {
			turns = max(turns, h.Stance.Turns)
		}
	}
	return turns
}

// standsBack reports whether the cluster of a node stands back. As long as it does not, the other one does so for good.
//
//quorate:rule back-for-good
func (h Hello) isSuperseded(all []Hello) bool {
	return h.Stance == nil && h.StandsBack || maxTurns(h.ClusterID, all)%2 == 1
}

// yields reports whether a cluster has to give way to another one. Of two clusters exactly one has to.
//
//quorate:rule one-yields
func mustYield(own, other fsm.ClusterID, replies []Hello) bool {
	a, b := representativeHello(own, replies), representativeHello(other, replies)
	// A release that does not say whether its cluster can serve does not ask for that either.
	legacy := slices.ContainsFunc(replies, func(h Hello) bool { return h.Stance == nil && (h.ClusterID == own || h.ClusterID == other) })
	if !legacy && a.Stance.Serves != b.Stance.Serves {
		return b.Stance.Serves
	}
	// If a node was in one cluster and is now in the other with the same data directory, `quorate recover` has taken it
	// there.
	if movedToOther, movedToOwn := hasMovedMember(other, a, replies), hasMovedMember(own, b, replies); movedToOther != movedToOwn {
		return movedToOther
	}
	// Two instances cannot live at one address. If a cluster has a node where the other one had one, it came later.
	if later, earlier := hasReplacedMember(own, b, replies), hasReplacedMember(other, a, replies); later != earlier {
		return later
	}
	if len(a.Members) != len(b.Members) {
		return len(a.Members) < len(b.Members)
	}
	return bytes.Compare(own[:], other[:]) > 0
}

// wordOf returns what the leader of a cluster says about it, or else any of its nodes.
func representativeHello(cluster fsm.ClusterID, replies []Hello) (best Hello) {
	for _, h := range replies {
		if h.ClusterID == cluster && (best.ClusterID.IsZero() || h.isLeader() && !best.isLeader()) {
			best = h
		}
	}
	return best
}

// moved reports whether a node that is in one cluster now is known to another cluster as a member, by the same
// instance. If that node does not answer, the members show it that its cluster has removed and the other one has not.
func hasMovedMember(cluster fsm.ClusterID, from Hello, replies []Hello) bool {
	removed := representativeHello(cluster, replies).Removed
	return slices.ContainsFunc(from.Members, func(n fsm.Node) bool {
		return slices.ContainsFunc(replies, func(h Hello) bool { return h.ClusterID == cluster && h.Node.ID == n.ID }) ||
			slices.ContainsFunc(removed, func(r fsm.Node) bool { return r.ID == n.ID })
	})
}

// replaced reports whether a node of a cluster has the address where another cluster has, or had, a node that does not
// live any more.
func hasReplacedMember(cluster fsm.ClusterID, from Hello, replies []Hello) bool {
	isAlive := func(id fsm.InstanceID) bool {
		return slices.ContainsFunc(replies, func(h Hello) bool { return h.Node.ID == id })
	}
	hasNodeAt := func(a netip.AddrPort) bool {
		return slices.ContainsFunc(replies, func(h Hello) bool { return h.ClusterID == cluster && h.Node.Address == a })
	}
	return slices.ContainsFunc(slices.Concat(from.Members, from.Removed), func(n fsm.Node) bool { return hasNodeAt(n.Address) && !isAlive(n.ID) })
}
