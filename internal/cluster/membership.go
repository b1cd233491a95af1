package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
)

const (
	// maintenanceInterval is how often a node runs maintainMembership.
	maintenanceInterval = 2 * time.Second
	// maintenanceTimeout is the time limit for one round of maintenance RPCs or one proposal.
	maintenanceTimeout = time.Second
)

// maintainMembership runs the periodic membership chores. In particular, a member that has no
// contact with a leader may have changed its address, so it announces its address to the other
// nodes. This is also how a node learns that it was removed while it was down.
func (n *Member) maintainMembership(ctx context.Context) {
	n.updateAddressBook()
	duplicateDetector{n}.triggerIfNeeded()
	if n.raft.Leader().Self {
		n.syncRaftAddresses(ctx)
		n.raiseFormatVersion(ctx)
	}
	if n.raft.HasState() && !n.isKnownAtAddress() {
		n.announceAddress(ctx)
	}
}

// isKnownAtAddress reports whether this node knows a leader, and the Raft configuration does not
// list it at a different address.
func (n *Member) isKnownAtAddress() bool {
	for _, m := range n.raft.Stats().Members {
		if m.ID == n.self.ID && m.Address != n.self.Address {
			return false
		}
	}
	return !n.raft.Leader().ID.IsZero()
}

// announceAddress sends a join request with this node's current address to all peers, since any of
// them could be the leader.
func (n *Member) announceAddress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	if n.raft.Leader().Self {
		if err := n.handleJoin(ctx, n.self); err != nil {
			n.log.Debug("the cluster rejected this node's new address", "error", err)
		}
		return
	}
	forEachPeer(n.peerAddresses(), n.self.Address, func(addr netip.AddrPort) {
		err := bootstrapClient{n}.Join(ctx, addr, n.self)
		if errors.Is(err, fsm.ErrRetired) ||
			peerlink.ReasonOf(err) == peerlink.OtherClusterID && n.wasDroppedByRecovery(ctx, addr) {
			n.markRemoved()
		} else if err != nil {
			n.log.Debug("peer did not acknowledge this node's address", "peer", addr, "error", err)
		}
	})
}

// forEachPeer calls fn concurrently for each distinct address except own, and waits for all calls
// to return. It reorders and overwrites the elements of all.
func forEachPeer(all []netip.AddrPort, own netip.AddrPort, fn func(netip.AddrPort)) {
	slices.SortFunc(all, netip.AddrPort.Compare)
	var wg sync.WaitGroup
	for _, addr := range slices.Compact(all) {
		if addr != own {
			wg.Go(func() { fn(addr) })
		}
	}
	wg.Wait()
}

// wasDroppedByRecovery reports whether `quorate recover` rebuilt this node's cluster without this
// node, judging by the reply of the node at addr. The rebuilt cluster has a new ID, so it rejects
// this node's join requests.
func (n *Member) wasDroppedByRecovery(ctx context.Context, addr netip.AddrPort) bool {
	h, err := bootstrapClient{n}.Hello(ctx, addr)
	return err == nil && slices.ContainsFunc(h.Removed, func(m fsm.Node) bool { return m.ID == n.self.ID })
}

// markRemoved records that this node was removed from the cluster, and logs it once.
func (n *Member) markRemoved() {
	if !n.removed.Swap(true) && !n.cfg.AutoRejoin {
		n.log.Error("this node was removed from the cluster; stop it, and delete its data_dir if it should rejoin",
			"data_dir", n.cfg.DataDir)
	}
}

// syncRaftAddresses updates the addresses in the Raft configuration to match the replicated node
// list. It does not change which nodes vote.
func (n *Member) syncRaftAddresses(ctx context.Context) {
	nodes := n.raft.State().Nodes
	for _, m := range n.raft.Stats().Members {
		node, known := nodes[m.ID]
		if !known || node.Address == m.Address {
			continue
		}
		if err := n.raft.AddNonvoter(ctx, node); err != nil {
			n.log.Warn("failed to update a node's address; retrying",
				"node", node.Name, "address", node.Address, "error", err)
			return
		}
		n.log.Info("node address changed", "node", node.Name, "address", node.Address, "was", m.Address)
	}
}

// handleJoin processes a node's request to join the cluster or to update its address.
func (n *Member) handleJoin(ctx context.Context, node fsm.Node) error {
	st := n.raft.State()
	if !st.Formed() {
		return fsm.ErrNotFormed
	}
	for _, other := range st.Nodes {
		if other.ID != node.ID && other.Address == node.Address {
			return fmt.Errorf("the address %s belongs to node %s (instance %s), but this is instance %s: %w; if "+
				"that node is permanently lost, run: quorate remove %s",
				node.Address, other.Name, other.ID.Short(), node.ID.Short(), fsm.ErrNameTaken, other.Name)
		}
	}
	if err := n.checkNodeVersion(st, node); err != nil {
		return err
	}
	if _, known := st.Nodes[node.ID]; !known {
		if n.secrets.isRotating() {
			return errors.New("the cluster key is being rotated; retrying")
		}
		if err := n.checkCapacity(st); err != nil {
			return err
		}
	}
	return n.agent.Join(ctx, node)
}

// isBenignNameClash reports whether c is a clash of two node names that should be ignored, because
// one of the nodes has been removed and only lingers in gossip. A node that has not joined yet does
// not know which nodes were removed, so it ignores all name clashes; a real clash makes its join
// request fail.
func (n *Member) isBenignNameClash(c gossip.Change) bool {
	st := n.raft.State()
	_, member := st.Retired[c.Member.Instance]
	_, other := st.Retired[c.Other.Instance]
	eitherRetired := member || other
	return c.Kind == gossip.NameClash && (!st.Formed() || eitherRetired)
}
