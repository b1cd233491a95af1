package cluster

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// voterProbeInterval is how often a voter dials the other voters while one of them is
	// unreachable or no leader is known. Otherwise it dials every healthyProbeTicks intervals. Raft
	// normally connects only the leader to each follower, so without these probes a firewall that
	// blocks new connections would be noticed only after the leader has died.
	voterProbeInterval = 2 * time.Second
	healthyProbeTicks  = 5
	// voterRetryDelay is the delay before a failed probe is retried. A voter is reported as
	// unreachable only if the retry fails too.
	voterRetryDelay = time.Second
	// maxUnreachableVoters limits how many unreachable voters are reported, because space in gossip
	// metadata is limited.
	maxUnreachableVoters = 8
)

// voterConnState tracks the connections that this node would need to request votes in an election.
type voterConnState struct {
	unreachable atomic.Pointer[string] // published as gossip.Meta.Unreached
	tick        int                    // used only by probeVoters
	pool        connPool
	applied     syncx.Signal // signalled whenever Raft applies a new state
}

// probeVoters checks whether this node could request votes from the other voters, and publishes the
// unreachable ones through gossip. It skips nodes that are missing from gossip, which the status
// already reports as unreachable, and a shared witness that has a pooled connection.
func (m *Member) probeVoters(ctx context.Context) {
	m.voterConns.tick++
	healthy := *m.voterConns.unreachable.Load() == "" && !m.raft.Leader().ID.IsZero()
	if healthy && m.voterConns.tick%healthyProbeTicks != 1 {
		return
	}
	alive := map[fsm.InstanceID]bool{}
	for _, peer := range m.gossip.Members() {
		alive[peer.Instance] = true
	}
	voters := m.raft.VoterLog().Last
	nodes := m.raft.State().Nodes
	var unreached []string
	if voters.Has(m.self.ID) {
		to := map[fsm.InstanceID]netip.AddrPort{}
		for _, id := range voters.Voters {
			_, isSharedWitness := m.witness.witnessMeta(id)
			node, known := nodes[id]
			if !known {
				continue
			}
			if alive[id] || (isSharedWitness && m.voterConns.pool.count(id) == 0) {
				to[id] = node.Address
			}
		}
		unreached = m.findUnreachable(ctx, to)
	}
	slices.Sort(unreached)
	list := strings.Join(unreached[:min(len(unreached), maxUnreachableVoters)], " ")
	if ctx.Err() != nil || list == *m.voterConns.unreachable.Load() {
		return
	}
	m.voterConns.unreachable.Store(&list)
	m.publishMeta("this node's unreachable voters")
}

// findUnreachable returns the short IDs of the instances to which two attempts to open a Raft
// connection failed.
func (m *Member) findUnreachable(ctx context.Context, to map[fsm.InstanceID]netip.AddrPort) (failed []string) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for id, addr := range to {
		wg.Go(func() {
			if m.isReachable(ctx, id, addr) {
				return
			}
			syncx.Sleep(ctx, voterRetryDelay)
			if !m.isReachable(ctx, id, addr) {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, id.Short())
			}
		})
	}
	wg.Wait()
	return failed
}

// maintainWitnessConns keeps the pool of pre-dialed connections to each witness full until ctx is
// done, dialing one connection at a time. The pool is empty after startup, and an election uses it
// up. Raft applies log entries right after both, so that is used as the signal to refill it.
func (m *Member) maintainWitnessConns(ctx context.Context) error {
	for {
		select {
		case <-m.voterConns.applied:
		case <-time.After(syncx.AlignedDelay(voterProbeInterval)):
		case <-ctx.Done():
			return nil
		}
		nodes := m.raft.State().Nodes
		for _, id := range m.raft.VoterLog().Last.Voters {
			if nodes[id].Role != fsm.Witness || id == m.self.ID {
				continue
			}
			for range connsPerWitness - m.voterConns.pool.count(id) {
				if m.dialPooled(ctx, id, nodes[id].Address) != nil {
					break
				}
			}
		}
	}
}

// isReachable reports whether a Raft connection to a node can be opened. A node that explicitly
// rejects the connection counts as reachable; linkStatuses reports the reason.
func (m *Member) isReachable(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort) bool {
	err := m.dialPooled(ctx, id, addr)
	return err == nil || peerlink.ReasonOf(err) != 0
}

// dialPooled opens a Raft connection and adds it to the pool, ready for an election. An unused
// connection is closed when ctx is done.
func (m *Member) dialPooled(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort) error {
	conn, err := m.link.DialRaft(ctx, addr, id)
	if err != nil {
		return err
	}
	limit := 1
	if m.raft.State().Nodes[id].Role == fsm.Witness {
		limit = connsPerWitness
	}
	m.voterConns.pool.put(ctx, id, addr, conn, limit)
	return nil
}
