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
	reachEvery = 2 * time.Second
	reachTurns = 5
	// reachAgain is when a failed attempt is repeated. Only then are others told of it.
	reachAgain = time.Second
	// mostUnreached is how many voters are named, because there is little room in gossip.
	mostUnreached = 8
)

// A ballots has what this node needs when it asks the other voters for their votes.
type ballots struct {
	unreached atomic.Pointer[string] // sent to the others as gossip.Meta.Unreached
	turn      int                    // only reachVoters uses it
	spares    spares
	applied   syncx.Signal // there is a new state
}

// reachVoters finds out whether this node could ask the other voters for their votes, and tells all nodes which ones it does not
// reach. It leaves out nodes of which gossip does not hear either, because status says already that they are not heard, and a witness of many
// clusters to which a connection is kept.
func (n *Member) reachVoters(ctx context.Context) {
	n.ballots.turn++
	healthy := *n.ballots.unreached.Load() == "" && !n.raft.Leader().ID.IsZero()
	if healthy && n.ballots.turn%reachTurns != 1 {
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
			_, far := n.witness.meta(id)
			if node, known := nodes[id]; known && (alive[id] || far && n.ballots.spares.count(id) == 0) {
				to[id] = node.Address
			}
		}
		unreached = n.failedCalls(ctx, to)
	}
	slices.Sort(unreached)
	said := strings.Join(unreached[:min(len(unreached), mostUnreached)], " ")
	if ctx.Err() != nil || said == *n.ballots.unreached.Load() {
		return
	}
	n.ballots.unreached.Store(&said)
	n.tell("which voters this one does not reach")
}

// failedCalls returns, in short, the instances to which no connection of Raft could be opened in two attempts.
func (n *Member) failedCalls(ctx context.Context, to map[fsm.InstanceID]netip.AddrPort) (failed []string) {
	var calls sync.WaitGroup
	var mu sync.Mutex
	for id, at := range to {
		calls.Go(func() {
			if n.canCall(ctx, id, at) {
				return
			}
			syncx.After(ctx, reachAgain)
			if !n.canCall(ctx, id, at) {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, id.Short())
			}
		})
	}
	calls.Wait()
	return failed
}

// callWitnesses opens the connections to witnesses that are missing, one after the other. After a start of this node all are missing,
// and after an election some. Both bring a new state.
func (n *Member) callWitnesses(ctx context.Context) error {
	for {
		select {
		case <-n.ballots.applied:
		case <-time.After(syncx.Soon(reachEvery)):
		case <-ctx.Done():
			return nil
		}
		nodes := n.raft.State().Nodes
		for _, id := range n.raft.VoterLog().Last.Voters {
			if nodes[id].Role != fsm.Witness || id == n.self.ID {
				continue
			}
			for range sparesEach - n.ballots.spares.count(id) {
				if n.call(ctx, id, nodes[id].Address) != nil {
					break
				}
			}
		}
	}
}

// canCall reports whether a connection of Raft can be opened. A node that answers and refuses counts as reached. links says why it
// refuses.
func (n *Member) canCall(ctx context.Context, id fsm.InstanceID, at netip.AddrPort) bool {
	err := n.call(ctx, id, at)
	return err == nil || peerlink.ReasonOf(err) != 0
}

// call opens a connection of Raft, and keeps it for an election until ctx ends.
func (n *Member) call(ctx context.Context, id fsm.InstanceID, at netip.AddrPort) error {
	conn, err := n.link.DialRaft(ctx, at, id)
	if err != nil {
		return err
	}
	enough := 1
	if n.raft.State().Nodes[id].Role == fsm.Witness {
		enough = sparesEach
	}
	n.ballots.spares.keep(ctx, id, at, conn, enough)
	return nil
}
