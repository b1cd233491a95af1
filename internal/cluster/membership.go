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
func (m *Member) maintainMembership(ctx context.Context) {
	m.updateAddressBook()
	duplicateDetector{m}.triggerIfNeeded()
	if m.raft.Leader().Self {
		m.syncRaftAddresses(ctx)
		m.raiseFormatVersion(ctx)
	}
	if m.raft.HasState() && !m.isKnownAtAddress() {
		m.announceAddress(ctx)
	}
}

// isKnownAtAddress reports whether this node knows a leader, and the Raft configuration does not
// list it at a different address.
func (m *Member) isKnownAtAddress() bool {
	for _, server := range m.raft.Stats().Members {
		if server.ID == m.self.ID && server.Address != m.self.Address {
			return false
		}
	}
	return !m.raft.Leader().ID.IsZero()
}

// announceAddress sends a join request with this node's current address to all peers, since any of
// them could be the leader.
func (m *Member) announceAddress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	if m.raft.Leader().Self {
		if err := m.handleJoin(ctx, m.self); err != nil {
			m.log.Debug("the cluster rejected this node's new address", "error", err)
		}
		return
	}
	forEachPeer(m.peerAddresses(), m.self.Address, func(addr netip.AddrPort) {
		err := bootstrapClient{m}.Join(ctx, addr, m.self)
		if errors.Is(err, fsm.ErrRetired) ||
			peerlink.ReasonOf(err) == peerlink.ClusterIDMismatch && m.wasDroppedByRecovery(ctx, addr) {
			m.markRemoved()
		} else if err != nil {
			m.log.Debug("peer did not acknowledge this node's address", "peer", addr, "error", err)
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
// this node's join requests. A superseded cluster does not count, because this node's cluster may
// be the one that serves.
func (m *Member) wasDroppedByRecovery(ctx context.Context, addr netip.AddrPort) bool {
	h, err := bootstrapClient{m}.Hello(ctx, addr)
	if err != nil || h.StandsBack {
		return false
	}
	return slices.ContainsFunc(h.Removed, func(node fsm.Node) bool { return node.ID == m.self.ID })
}

// markRemoved records that this node was removed from the cluster, and logs it once.
func (m *Member) markRemoved() {
	if !m.removed.Swap(true) && !m.cfg.AutoRejoin {
		m.log.Error("this node was removed from the cluster; stop it, and delete its data_dir if it should rejoin",
			"data_dir", m.cfg.DataDir)
	}
}

// syncRaftAddresses updates the addresses in the Raft configuration to match the replicated node
// list. It does not change which nodes vote.
func (m *Member) syncRaftAddresses(ctx context.Context) {
	nodes := m.raft.State().Nodes
	for _, server := range m.raft.Stats().Members {
		node, known := nodes[server.ID]
		if !known || node.Address == server.Address {
			continue
		}
		if err := m.raft.AddNonvoter(ctx, node); err != nil {
			m.log.Warn("failed to update a node's address; retrying",
				"node", node.Name, "address", node.Address, "error", err)
			return
		}
		m.log.Info("node address changed", "node", node.Name, "address", node.Address, "was", server.Address)
	}
}

// handleJoin processes a node's request to join the cluster or to update its address.
func (m *Member) handleJoin(ctx context.Context, node fsm.Node) error {
	st := m.raft.State()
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
	if err := m.checkNodeVersion(node); err != nil {
		return err
	}
	if _, known := st.Nodes[node.ID]; !known {
		if m.secrets.isRotating() {
			return errors.New("the cluster key is being rotated; retrying")
		}
		if err := m.checkCapacity(st); err != nil {
			return err
		}
	}
	return m.agent.Join(ctx, node)
}

// isBenignNameClash reports whether c is a clash of two node names that should be ignored, because
// one of the nodes has been removed and only lingers in gossip. A node that has not joined yet does
// not know which nodes were removed, so it ignores all name clashes; a real clash makes its join
// request fail.
func (m *Member) isBenignNameClash(c gossip.Change) bool {
	st := m.raft.State()
	_, member := st.Retired[c.Member.Instance]
	_, other := st.Retired[c.Other.Instance]
	eitherRetired := member || other
	return c.Kind == gossip.NameClash && (!st.Formed() || eitherRetired)
}
