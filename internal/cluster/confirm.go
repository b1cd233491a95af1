package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// confirmPollInterval is how often ConfirmState compares the voters' replies with the applied state.
	confirmPollInterval = 2 * time.Millisecond
	// confirmRetryInterval is the shortest time after which ConfirmState asks the voters again.
	confirmRetryInterval = 250 * time.Millisecond
)

// ConfirmState waits until State has every command that the cluster had committed when the call began.
// It gives up when ctx is done, or after leaderWaitTimeout if the node has no quorum. The error then says
// why the state may be out of date.
//
// Every committed entry is in the log of a majority. The state is therefore current once a majority of the
// voters have each reported a last entry that this node has applied. That needs no leader and writes nothing.
func (m *Member) ConfirmState(ctx context.Context) error {
	began := time.Now()
	poll := voterPoll{lastIndex: map[fsm.InstanceID]uint64{}}
	m.askVoters(ctx, &poll)
	nextRetry := began.Add(confirmRetryInterval)
	hasQuorum := true // as far as this node has noticed
	for range syncx.Ticks(ctx, confirmPollInterval) {
		poll.collect()
		if poll.hasMajority(m.raft.HasApplied) {
			return nil
		}
		if time.Now().Before(nextRetry) {
			continue
		}
		nextRetry = time.Now().Add(confirmRetryInterval)
		hasQuorum = poll.hasMajority(anyIndex) || m.hasQuorum(ctx)
		if !hasQuorum && time.Since(began) >= leaderWaitTimeout {
			break
		}
		// A voter may have returned, or dropped an entry that was never committed.
		if poll.pending == 0 {
			m.askVoters(ctx, &poll)
		}
	}
	return m.unconfirmedError(&poll, hasQuorum)
}

// hasQuorum reports false only if the agent has noticed the loss of the quorum.
func (m *Member) hasQuorum(ctx context.Context) bool {
	s, err := m.agent.Status(ctx)
	return err != nil || s.Quorum
}

// A voterPoll collects the index of each voter's last log entry.
type voterPoll struct {
	voters  []raftnode.Member
	replies chan voterReply
	pending int // the number of replies that collect has yet to receive
	// The lowest index that each voter has reported. The newest could stay ahead of a slow disk for ever.
	lastIndex map[fsm.InstanceID]uint64
}

type voterReply struct {
	voter     fsm.InstanceID
	lastIndex uint64 // zero if the voter is unreachable, or has not loaded its log
}

// askVoters sends one request to each voter in this node's newest Raft configuration, and does not block.
func (m *Member) askVoters(ctx context.Context, p *voterPoll) {
	p.voters = votersOf(m.raft.Stats().Members)
	p.pending = len(p.voters)
	replies := make(chan voterReply, len(p.voters))
	p.replies = replies
	// The status would report a cancelled connection as a fault of the peer. Each has its own time limit.
	ctx = context.WithoutCancel(ctx)
	for _, voter := range p.voters {
		if voter.ID == m.self.ID {
			replies <- voterReply{voter.ID, m.raftHighWater().Index}
			continue
		}
		go func() {
			position, _ := m.link.QueryRaftPosition(ctx, voter.Address, voter.ID) // the status shows the error
			replies <- voterReply{voter.ID, position.Index}
		}()
	}
}

// collect records the replies that have arrived, and does not block.
func (p *voterPoll) collect() {
	for range len(p.replies) {
		r := <-p.replies
		p.pending--
		earlier, hasReplied := p.lastIndex[r.voter]
		if r.lastIndex > 0 && (!hasReplied || r.lastIndex < earlier) {
			p.lastIndex[r.voter] = r.lastIndex
		}
	}
}

// hasMajority reports whether a majority of the voters have replied with an index that matches.
func (p *voterPoll) hasMajority(matches func(index uint64) bool) bool {
	count := 0
	for _, voter := range p.voters {
		if index, hasReplied := p.lastIndex[voter.ID]; hasReplied && matches(index) {
			count++
		}
	}
	return count > len(p.voters)/2
}

func anyIndex(uint64) bool { return true }

// unconfirmedError returns the error of ConfirmState.
func (m *Member) unconfirmedError(p *voterPoll, hasQuorum bool) error {
	nodes := m.raft.State().Nodes
	var unreachable []string
	for _, voter := range p.voters {
		if _, hasReplied := p.lastIndex[voter.ID]; !hasReplied {
			unreachable = append(unreachable, cmp.Or(nodes[voter.ID].Name, voter.Address.String()))
		}
	}
	slices.Sort(unreachable)
	var cause string
	switch names := humanize.JoinTruncated(unreachable); {
	case len(unreachable) == 0 || p.hasMajority(anyIndex):
		cause = "has not caught up with the Raft log"
	case hasQuorum: // the loss is too recent, or only TCP fails
		cause = "cannot connect to a quorum (no answer from " + names + ")"
	default:
		cause = "has no quorum (no answer from " + names + ")"
	}
	return fmt.Errorf("%s %s, so its copy of the cluster state may be out of date; run `quorate status` for the "+
		"cause, or run the command on another node", m.self.Name, cause)
}
