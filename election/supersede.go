package election

import (
	"bytes"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// Two clusters with the same name and key must not both stay active, so one supersedes the other,
// which then steps down. Each node decides which cluster wins from the current replies of the nodes
// of both clusters, obtained over authenticated connections, so replayed or cached data has no
// effect. Both sides see the same replies and reach the same result without using a clock.

// A ClusterConflictState is the information that a node reports to resolve a conflict with another
// cluster that has the same name and key.
type ClusterConflictState struct {
	Serves bool // the node's cluster is able to serve a group
	// Turns is a generation counter: how many times the node's cluster has been superseded (has
	// stepped down in favour of another cluster) or has resumed, as far as the node knows. The
	// cluster is superseded while Turns is odd.
	Turns uint
}

// isLeader reports whether the node itself currently leads its cluster. A leader that loses contact
// with a majority steps down within a second, so a cluster with a leader is able to serve. A node
// that merely remembers a leader proves nothing.
//
//quorate:rule yield-only-to-a-majority
func (h Hello) isLeader() bool { return h.Leader == h.Node.Address }

// ResolveClusterConflict decides between clusters that have the same name and key, all but one of
// which must step down. replies holds the current replies from the nodes of all these clusters.
// self.Stance must be set. The result is the new ClusterConflictState.Turns for the cluster of self
// and, if that cluster must step down, the leader of the winning cluster.
//
// Two clusters can each step down in favour of the other if they decided on different replies. The
// one that wins according to mustYield then resumes. A cluster does not resume merely because it
// finds a third cluster that has also stepped down, since the winner may still be active.
func ResolveClusterConflict(self Hello, replies []Hello) (turns uint, winner *Hello) {
	all := append([]Hello{self}, replies...)
	turns = maxTurns(self.ClusterID, all)
	superseded := turns%2 == 1
	mutual := false
	yielding := false
	for i := range replies {
		h := &replies[i]
		formed := h.HasState && !h.ClusterID.IsZero()
		if h.Cluster != self.Cluster || !formed || h.ClusterID == self.ClusterID {
			continue
		}
		loses := h.isLeader() && mustYield(self.ClusterID, h.ClusterID, all)
		switch {
		case h.isSuperseded(all):
			mutual = mutual || h.supersedes(self.ClusterID, all)
			yielding = yielding || loses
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

// supersedes reports whether the given cluster has stepped down in favour of the cluster of h. A
// node that has stepped down lists the nodes of the winning cluster as its peers.
func (h Hello) supersedes(cluster fsm.ClusterID, replies []Hello) bool {
	return slices.ContainsFunc(replies, func(o Hello) bool {
		return o.ClusterID == cluster && o.StandsBack && slices.Contains(o.Peers, h.Node.Address)
	})
}

// maxTurns returns the highest ClusterConflictState.Turns in the replies of a cluster's nodes,
// which its other nodes adopt.
func maxTurns(cluster fsm.ClusterID, replies []Hello) (turns uint) {
	for _, h := range replies {
		if h.ClusterID == cluster && h.Stance != nil {
			turns = max(turns, h.Stance.Turns)
		}
	}
	return turns
}

// isSuperseded reports whether the cluster of the node that sent h has stepped down in favour of
// another with the same name and key. A cluster that stepped down resumes only if the winning
// cluster has stepped down too.
//
//quorate:rule resume-only-if-rival-yielded
func (h Hello) isSuperseded(all []Hello) bool {
	return h.Stance == nil && h.StandsBack || maxTurns(h.ClusterID, all)%2 == 1
}

// mustYield reports which of two clusters with the same name and key must step down: true for own,
// false for other. For any two clusters, exactly one must.
//
//quorate:rule exactly-one-cluster-yields
func mustYield(own, other fsm.ClusterID, replies []Hello) bool {
	a := representativeHello(own, replies)
	b := representativeHello(other, replies)
	// A node that omits Hello.Stance does not say whether its cluster is able to serve a group. If
	// either cluster has such a node, skip that comparison so that both clusters pick the same
	// winner.
	lacksStance := slices.ContainsFunc(replies, func(h Hello) bool {
		return h.Stance == nil && (h.ClusterID == own || h.ClusterID == other)
	})
	if !lacksStance && a.Stance.Serves != b.Stance.Serves {
		return b.Stance.Serves
	}
	// Only `quorate recover` moves a node to another cluster with the same data directory. The
	// cluster that the node moved to wins.
	movedToOther := hasMovedMember(other, a, replies)
	movedToOwn := hasMovedMember(own, b, replies)
	if movedToOther != movedToOwn {
		return movedToOther
	}
	// Two node instances cannot run at one address at the same time. If one cluster has a node at
	// an address that the other cluster used, it must therefore be the newer cluster, and it steps
	// down.
	later := hasReplacedMember(own, b, replies)
	earlier := hasReplacedMember(other, a, replies)
	if later != earlier {
		return later
	}
	if len(a.Members) != len(b.Members) {
		return len(a.Members) < len(b.Members)
	}
	return bytes.Compare(own[:], other[:]) > 0
}

// representativeHello returns the reply of the cluster's leader, or of any of its nodes if the
// leader did not reply.
func representativeHello(cluster fsm.ClusterID, replies []Hello) (best Hello) {
	for _, h := range replies {
		if h.ClusterID != cluster {
			continue
		}
		if best.ClusterID.IsZero() || (h.isLeader() && !best.isLeader()) {
			best = h
		}
	}
	return best
}

// hasMovedMember reports whether a node has moved to the given cluster from another one, whose
// members are listed in from.Members. That is the case if one of those members has replied as a
// node of the given cluster. Because the moved node might not have replied, it is also enough that
// the given cluster has removed one of those members.
func hasMovedMember(cluster fsm.ClusterID, from Hello, replies []Hello) bool {
	removed := representativeHello(cluster, replies).Removed
	return slices.ContainsFunc(from.Members, func(n fsm.Node) bool {
		replied := slices.ContainsFunc(replies, func(h Hello) bool {
			return h.ClusterID == cluster && h.Node.ID == n.ID
		})
		return replied || slices.ContainsFunc(removed, func(r fsm.Node) bool { return r.ID == n.ID })
	})
}

// hasReplacedMember reports whether a node of the given cluster now uses the address of a dead node
// of another cluster, the one that the sender of from belongs to. The dead node must be listed in
// from as a current or removed cluster member.
func hasReplacedMember(cluster fsm.ClusterID, from Hello, replies []Hello) bool {
	isAlive := func(id fsm.InstanceID) bool {
		return slices.ContainsFunc(replies, func(h Hello) bool { return h.Node.ID == id })
	}
	hasNodeAt := func(a netip.AddrPort) bool {
		return slices.ContainsFunc(replies, func(h Hello) bool { return h.ClusterID == cluster && h.Node.Address == a })
	}
	return slices.ContainsFunc(slices.Concat(from.Members, from.Removed), func(n fsm.Node) bool {
		return hasNodeAt(n.Address) && !isAlive(n.ID)
	})
}
