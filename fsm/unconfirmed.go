package fsm

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// An UnconfirmedHold lists VIPs that a node might still be serving without a confirmed lease
// (QuorumLossHold). A change of owner or of the configuration has taken them from the node, but the
// node might not know that yet. Until it does, no other node brings up these VIPs for a group that
// guarantees a single owner. See State.UnconfirmedHolders.
type UnconfirmedHold struct {
	Node InstanceID
	// Before is the index of the log entry that took the VIPs from the node. Once the node has
	// applied that entry, it no longer holds them.
	Before    uint64
	Addresses []netip.Addr
}

// LetGo records that a node has applied the log up to Index and serves no VIP without a confirmed
// lease. It clears the node's entries up to that index in State.HeldOn.
type LetGo struct {
	Node  InstanceID
	Index uint64
}

// maxUnconfirmedHolds limits the length of State.HeldOn. A configuration change that would grow the
// list beyond it is rejected. A change of owner is never rejected, because such changes add at most
// one entry per node and configured group.
const maxUnconfirmedHolds = 4096

// addUnconfirmedHold records that a node may still hold the VIPs that it has just lost. Removed
// nodes are not recorded, because the operator who removes a node asserts that its host is stopped.
//
//quorate:rule list-unconfirmed-holders
func (s *State) addUnconfirmedHold(index uint64, node InstanceID, lost []netip.Addr) {
	_, removed := s.Retired[node]
	if !gateUnconfirmedHolds.In(s.Level) || removed || node.IsZero() || len(lost) == 0 {
		return
	}
	same := func(h UnconfirmedHold) bool { return h.Node == node && slices.Equal(h.Addresses, lost) }
	s.HeldOn = append(slices.DeleteFunc(slices.Clone(s.HeldOn), same),
		UnconfirmedHold{Node: node, Before: index, Addresses: lost})
}

// trackOwnerChange records the VIPs that the current owner of a group may still hold after the
// group is assigned to another node.
func (s *State) trackOwnerChange(index uint64, g *Group, to InstanceID) {
	if !gateUnconfirmedHolds.In(s.Level) {
		return
	}
	owner := s.Assignments[g.Name].Owner
	if owner != to && g.OnQuorumLoss == QuorumLossHold {
		s.addUnconfirmedHold(index, owner, g.Addrs())
	}
}

// trackDocumentChange records the VIPs that the previous configuration allowed their owners to keep
// without a confirmed lease (QuorumLossHold), and that the new one does not. It returns an error if
// that grows State.HeldOn beyond maxUnconfirmedHolds.
func (s *State) trackDocumentChange(index uint64, prev Document, owners map[string]Assignment) error {
	before := len(s.HeldOn)
	for _, g := range prev.Groups {
		if g.OnQuorumLoss != QuorumLossHold {
			continue
		}
		lost := g.Addrs()
		if cur, ok := s.Document.Group(g.Name); ok && cur.OnQuorumLoss == QuorumLossHold {
			lost = slices.DeleteFunc(lost, func(a netip.Addr) bool { return slices.Contains(cur.Addrs(), a) })
		}
		s.addUnconfirmedHold(index, owners[g.Name].Owner, lost)
	}
	if n := len(s.HeldOn); n > maxUnconfirmedHolds && n > before {
		return fmt.Errorf("%w: unreachable nodes may still hold the VIPs of %d groups from earlier revisions "+
			"(on_quorum_loss: hold), and the limit is %d; start those nodes, or power off their hosts and run "+
			"`quorate remove --stopped`", ErrBadDocument, n, maxUnconfirmedHolds)
	}
	return nil
}

// initUnconfirmedHolds seeds State.HeldOn when the cluster's format version is raised to one that
// supports the field. Earlier changes of owner were not tracked, so any cluster member might still
// hold any VIP of a QuorumLossHold group.
func (s *State) initUnconfirmedHolds(index uint64) {
	var addrs []netip.Addr
	for _, g := range s.Document.Groups {
		if g.OnQuorumLoss == QuorumLossHold {
			addrs = append(addrs, g.Addrs()...)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(s.Nodes), InstanceID.Compare) {
		if s.Nodes[id].Role == Member {
			s.addUnconfirmedHold(index, id, addrs)
		}
	}
}

// mayHoldUnconfirmed reports whether a node might be serving a VIP without a confirmed lease
// (QuorumLossHold), or would do so as soon as it is partitioned.
//
//quorate:rule recheck-holder-on-removal
func (s *State) mayHoldUnconfirmed(id InstanceID) bool {
	return slices.ContainsFunc(s.HeldOn, func(h UnconfirmedHold) bool { return h.Node == id }) ||
		slices.ContainsFunc(s.Document.Groups, func(g Group) bool {
			return g.OnQuorumLoss == QuorumLossHold && s.Assignments[g.Name].Owner == id
		})
}

// removeUnconfirmedHolds deletes the matching entries. An empty list becomes nil, as it is after
// restoring a snapshot.
func (s *State) removeUnconfirmedHolds(match func(UnconfirmedHold) bool) {
	s.HeldOn = slices.DeleteFunc(slices.Clone(s.HeldOn), match)
	if len(s.HeldOn) == 0 {
		s.HeldOn = nil
	}
}

// WaitReason returns a human-readable reason why the group's owner must wait for another node
// before it brings the group up (see UnconfirmedHolders). It returns "" if there is no need to
// wait.
func (s *State) WaitReason(g *Group) string {
	holders := s.UnconfirmedHolders(g, s.Assignments[g.Name].Owner)
	if len(holders) == 0 {
		return ""
	}
	return fmt.Sprintf("the group stays down until %s has released %s, which it may still hold without a lease under "+
		"an earlier configuration (on_quorum_loss: hold): start %[1]s or fix its network, or power it off "+
		"permanently and run `quorate remove %[1]s --stopped`", displayName(s, holders[0].Node),
		holders[0].Addresses[0])
}

// UnconfirmedHolders returns the other nodes that might still serve VIPs of g without a confirmed
// lease, with the VIPs concerned. The given node must not bring the group up until the result is
// empty. The result is always empty for a group with QuorumLossHold, which tolerates a second
// owner.
//
//quorate:rule await-unconfirmed-holder
func (s *State) UnconfirmedHolders(g *Group, node InstanceID) (holders []UnconfirmedHold) {
	if g.OnQuorumLoss == QuorumLossHold {
		return nil
	}
	for _, h := range s.HeldOn {
		if h.Node == node {
			continue
		}
		h.Addresses = slices.DeleteFunc(slices.Clone(h.Addresses), func(a netip.Addr) bool {
			return !slices.ContainsFunc(g.Addresses, func(p netip.Prefix) bool { return p.Addr() == a })
		})
		if len(h.Addresses) > 0 {
			holders = append(holders, h)
		}
	}
	return holders
}
