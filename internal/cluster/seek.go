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
	// seekEvery is how often a node checks whether the cluster knows where it is.
	maintenanceInterval = 2 * time.Second
	// seekTime bounds one question to all other nodes.
	maintenanceTimeout = time.Second
)

// seek keeps the cluster informed where this node is. If a node belongs to a cluster and no leader calls it, it may have another
// address than before. Then it tells the others where it is. So a node that was removed while it was away learns of that too.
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

// found reports whether the cluster calls this node at its address.
func (n *Member) isKnownAtAddress() bool {
	for _, m := range n.raft.Stats().Members {
		if m.ID == n.self.ID && m.Address != n.self.Address {
			return false
		}
	}
	return !n.raft.Leader().ID.IsZero()
}

// callOthers asks all nodes that may lead to accept this node at its address.
func (n *Member) announceAddress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	if n.raft.Leader().Self {
		if err := n.handleJoin(ctx, n.self); err != nil {
			n.log.Debug("the cluster does not take this node's new address", "error", err)
		}
		return
	}
	forEachPeer(n.peerAddresses(), n.self.Address, func(addr netip.AddrPort) {
		err := bootstrapClient{n}.Join(ctx, addr, n.self)
		if errors.Is(err, fsm.ErrRetired) || peerlink.ReasonOf(err) == peerlink.OtherFormation && n.wasDroppedByRecovery(ctx, addr) {
			n.markRemoved()
		} else if err != nil {
			n.log.Debug("no answer to where this node is", "peer", addr, "error", err)
		}
	})
}

// callEach calls do for each of the addresses except this node's own, for all at the same time, and returns when that is done.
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

// leftBehind reports whether the cluster of another node was recovered from the one that this node belongs to, without this node. Such a
// cluster has another id, and so it takes no request to join.
func (n *Member) wasDroppedByRecovery(ctx context.Context, addr netip.AddrPort) bool {
	h, err := bootstrapClient{n}.Hello(ctx, addr)
	return err == nil && slices.ContainsFunc(h.Removed, func(m fsm.Node) bool { return m.ID == n.self.ID })
}

// learnRemoved notes that the cluster goes on without this node.
func (n *Member) markRemoved() {
	if !n.removed.Swap(true) {
		n.log.Error("this node was removed from the cluster; stop it, and remove its data_dir if it is to join again", "data_dir", n.cfg.DataDir)
	}
}

// correctAddresses makes Raft call each node where the cluster's list of nodes says that it is. That does not change who votes.
func (n *Member) syncRaftAddresses(ctx context.Context) {
	nodes := n.raft.State().Nodes
	for _, m := range n.raft.Stats().Members {
		node, known := nodes[m.ID]
		if !known || node.Address == m.Address {
			continue
		}
		if err := n.raft.AddNonvoter(ctx, node); err != nil {
			n.log.Warn("a node's new address is not taken up; it is tried again", "node", node.Name, "address", node.Address, "error", err)
			return
		}
		n.log.Info("a node has another address", "node", node.Name, "address", node.Address, "was", m.Address)
	}
}

// join takes a node's request to belong to the cluster at the address that it names.
func (n *Member) handleJoin(ctx context.Context, node fsm.Node) error {
	st := n.raft.State()
	if !st.Formed() {
		return fsm.ErrNotFormed
	}
	for _, other := range st.Nodes {
		if other.ID != node.ID && other.Address == node.Address {
			return fmt.Errorf("the address %s belongs to node %s (instance %s), and this is instance %s: %w; if that one is lost for good: quorate remove %s",
				node.Address, other.Name, other.ID.Short(), node.ID.Short(), fsm.ErrNameTaken, other.Name)
		}
	}
	if err := n.checkNodeVersion(st, node); err != nil {
		return err
	}
	if _, known := st.Nodes[node.ID]; !known {
		if n.secrets.isRotating() {
			return errors.New("the cluster's key is being changed: it is tried again")
		}
		if err := n.checkCapacity(st); err != nil {
			return err
		}
	}
	return n.agent.Join(ctx, node)
}

// replaced reports whether two nodes of one name are a removed one, of which gossip has heard a while ago, and its successor. A
// node that belongs to no cluster yet cannot know that. When it asks to join, it is told whether it may have its name.
func (n *Member) isBenignNameClash(c gossip.Change) bool {
	st := n.raft.State()
	_, member := st.Retired[c.Member.Instance]
	_, other := st.Retired[c.Other.Instance]
	return c.Kind == gossip.NameClash && (!st.Formed() || member || other)
}
