package fsm

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// A HeldOn says which addresses a node may still hold without proof (QuorumLossHold). It has lost them, because another node owns
// the group or the document has changed, but may not know that yet. Until then no other node opens such an address for a group
// that promises a single owner: see Awaited.
type HeldOn struct {
	Node InstanceID
	// Before is the index of the entry that took the addresses away. A node that has applied that entry does not hold them any
	// more.
	Before    uint64
	Addresses []netip.Addr
}

// LetGo says that a node has applied the log up to an index, and has nothing open without proof.
type LetGo struct {
	Node  InstanceID
	Index uint64
}

// mostHeldOn bounds the list. A document that would make it longer is refused. A change of owner is never refused, because it
// adds at most one entry for each node and group of the document.
const maxHeldOn = 4096

// listHeldOn notes that a node may still hold addresses that it has just lost. Nobody waits for a removed node, because the
// person who removes it says that its host was stopped.
//
//quorate:rule held-on-listed
func (s *State) addHeldOn(index uint64, node InstanceID, lost []netip.Addr) {
	if _, removed := s.Retired[node]; s.Level <= 1 || removed || node.IsZero() || len(lost) == 0 {
		return
	}
	same := func(h HeldOn) bool { return h.Node == node && slices.Equal(h.Addresses, lost) }
	s.HeldOn = append(slices.DeleteFunc(slices.Clone(s.HeldOn), same), HeldOn{Node: node, Before: index, Addresses: lost})
}

// ownerLeft notes which addresses the owner of a group may still hold when another owner is named.
func (s *State) trackOwnerChange(index uint64, group string, to InstanceID) {
	if s.Level <= 1 {
		return
	}
	owner := s.Assignments[group].Owner
	if g, ok := s.Document.Group(group); ok && owner != to && g.OnQuorumLoss == QuorumLossHold {
		s.addHeldOn(index, owner, g.Addrs())
	}
}

// documentLeft notes which addresses the owners of groups may still hold because only the last document allowed it.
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
		s.addHeldOn(index, owners[g.Name].Owner, lost)
	}
	if n := len(s.HeldOn); n > maxHeldOn && n > before {
		return fmt.Errorf("%w: nodes that have not been heard of lately may hold addresses of %d groups on by earlier documents, want at most %d; "+
			"start those nodes, or stop their hosts and remove them with `quorate remove --stopped`", ErrBadDocument, n, maxHeldOn)
	}
	return nil
}

// anyMayHoldOn is called for the entry that begins the list. Any member may still hold without proof what it has lost before.
func (s *State) initHeldOn(index uint64) {
	var addrs []netip.Addr
	for _, g := range s.Document.Groups {
		if g.OnQuorumLoss == QuorumLossHold {
			addrs = append(addrs, g.Addrs()...)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(s.Nodes), InstanceID.Compare) {
		if s.Nodes[id].Role == Member {
			s.addHeldOn(index, id, addrs)
		}
	}
}

// mayHoldOn reports whether a node may hold an address on without proof, or may as soon as it is cut off.
//
//quorate:rule removed-by-state
func (s *State) mayHoldUnconfirmed(id InstanceID) bool {
	return slices.ContainsFunc(s.HeldOn, func(h HeldOn) bool { return h.Node == id }) || slices.ContainsFunc(s.Document.Groups, func(g Group) bool {
		return g.OnQuorumLoss == QuorumLossHold && s.Assignments[g.Name].Owner == id
	})
}

// unlistHeldOn removes some entries. If none is left the list is nil, as in a snapshot.
func (s *State) removeHeldOn(match func(HeldOn) bool) {
	s.HeldOn = slices.DeleteFunc(slices.Clone(s.HeldOn), match)
	if len(s.HeldOn) == 0 {
		s.HeldOn = nil
	}
}

// AwaitedWhy tells people why the owner of a group cannot open it yet. It is empty if nothing prevents that.
func (s *State) AwaitedWhy(g *Group) string {
	holders := s.Awaited(g, s.Assignments[g.Name].Owner)
	if len(holders) == 0 {
		return ""
	}
	return fmt.Sprintf("nobody opens it until %s has let go of %s, which it may hold on without proof by an earlier document (on_quorum_loss: hold): "+
		"start %[1]s or mend its network, or stop its host for good and `quorate remove %[1]s --stopped`", displayName(s, holders[0].Node), holders[0].Addresses[0])
}

// Awaited returns which other nodes may still hold addresses of the group without proof, if this node has to open it. A group
// that promises a single owner is not opened before that is over. With QuorumLossHold the document allows a second owner.
//
//quorate:rule held-on-awaited
func (s *State) Awaited(g *Group, node InstanceID) (holders []HeldOn) {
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
