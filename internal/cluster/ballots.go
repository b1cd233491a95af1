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
	// reachEvery is how often a voter tries to connect to the other voters while one of them is
	// unreachable or no leader is known. Otherwise it waits reachTurns times as long. Raft normally
	// connects only the leader with each follower, so without these attempts a firewall that blocks
	// new connections would be noticed only when the leader has died.
	voterProbeInterval = 2 * time.Second
	healthyProbeTicks  = 5
	// reachAgain is when a failed attempt is repeated. Only then are others told of it.
	voterRetryDelay = time.Second
	// mostUnreached is how many voters are named, because there is little room in gossip.
	maxUnreachableVoters = 8
)

// A ballots has what this node needs when it asks the other voters for their votes.
type voterConnState struct {
	unreachable atomic.Pointer[string] // sent to the others as gossip.Meta.Unreached
	tick        int                    // only reachVoters uses it
	pool        connPool
	applied     syncx.Signal // there is a new state
}

// reachVoters finds out whether this node could ask the other voters for their votes, and tells all nodes which ones it does not
// reach. It leaves out nodes of which gossip does not hear either, because status says already that they are not heard, and a witness of many
// clusters to which a connection is kept.
func (n *Member) probeVoters(ctx context.Context) {
	n.voterConns.tick++
	healthy := *n.voterConns.unreachable.Load() == "" && !n.raft.Leader().ID.IsZero()
	if healthy && n.voterConns.tick%healthyProbeTicks != 1 {
		return
	}
	alive := map[fsm.InstanceID]bool{}
	for _, m := range n.gossip.Members() {
		alive[m.Instance] = true
	}
	log, nodes := n.raft.VoterLog().Last, n.raft.State().Nodes
	var unreached []string
	if log.Has(n.self.ID) {
		to := map[fsm.InstanceID]netip.AddrPort{}
		for _, id := range log.Voters {
			_, isSharedWitness := n.witness.witnessMeta(id)
			if node, known := nodes[id]; known && (alive[id] || isSharedWitness && n.voterConns.pool.count(id) == 0) {
				to[id] = node.Address
			}
		}
		unreached = n.findUnreachable(ctx, to)
	}
	slices.Sort(unreached)
	list := strings.Join(unreached[:min(len(unreached), maxUnreachableVoters)], " ")
	if ctx.Err() != nil || list == *n.voterConns.unreachable.Load() {
		return
	}
	n.voterConns.unreachable.Store(&list)
	n.publishMeta("which voters this one does not reach")
}

// failedCalls returns, in short, the instances to which no connection of Raft could be opened in two attempts.
func (n *Member) findUnreachable(ctx context.Context, to map[fsm.InstanceID]netip.AddrPort) (failed []string) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for id, addr := range to {
		wg.Go(func() {
			if n.isReachable(ctx, id, addr) {
				return
			}
			syncx.Sleep(ctx, voterRetryDelay)
			if !n.isReachable(ctx, id, addr) {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, id.Short())
			}
		})
	}
	wg.Wait()
	return failed
}

// callWitnesses opens the connections to witnesses that are missing, one after the other. After a start of this node all are missing,
// and after an election some. Both bring a new state.
func (n *Member) maintainWitnessConns(ctx context.Context) error {
	for {
		select {
		case <-n.voterConns.applied:
		case <-time.After(syncx.AlignedDelay(voterProbeInterval)):
		case <-ctx.Done():
			return nil
		}
		nodes := n.raft.State().Nodes
		for _, id := range n.raft.VoterLog().Last.Voters {
			if nodes[id].Role != fsm.Witness || id == n.self.ID {
				continue
			}
			for range connsPerWitness - n.voterConns.pool.count(id) {
				if n.dialPooled(ctx, id, nodes[id].Address) != nil {
					break
				}
			}
		}
	}
}

// canCall reports whether a connection of Raft can be opened. A node that answers and refuses counts as reached. links says why it
// refuses.
func (n *Member) isReachable(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort) bool {
	err := n.dialPooled(ctx, id, addr)
	return err == nil || peerlink.ReasonOf(err) != 0
}

// call opens a connection of Raft, and keeps it for an election until ctx ends.
func (n *Member) dialPooled(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort) error {
	conn, err := n.link.DialRaft(ctx, addr, id)
	if err != nil {
		return err
	}
	limit := 1
	if n.raft.State().Nodes[id].Role == fsm.Witness {
		limit = connsPerWitness
	}
	n.voterConns.pool.put(ctx, id, addr, conn, limit)
	return nil
}
