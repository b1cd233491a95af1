package raftnode

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/raftentry"
)

// wrapTransports puts wrap in front of the transport of every node that starts afterwards.
func (l *lan) wrapTransports(wrap func(*host, voteTransport) voteTransport) {
	l.adjust = func(h *host, n *Node) {
		open := n.newTransport
		n.newTransport = func() voteTransport { return wrap(h, open()) }
	}
}

// A countingTransport counts the heartbeats that are really sent.
type countingTransport struct {
	voteTransport
	sent *atomic.Int64
}

func (c countingTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if raftentry.IsHeartbeat(args) {
		c.sent.Add(1)
	}
	return c.voteTransport.AppendEntries(id, to, args, resp)
}

// A leader sends every heartbeat, even while lease renewals arrive, so that only real replies
// sustain its leadership.
func TestLeaderSendsEveryHeartbeat(t *testing.T) {
	for _, lease := range []time.Duration{250 * time.Millisecond, time.Minute} {
		withLAN(t, 3, func(t *testing.T, l *lan) {
			var sent atomic.Int64
			l.lease = lease
			l.wrapTransports(func(_ *host, inner voteTransport) voteTransport {
				return countingTransport{inner, &sent}
			})
			l.form()
			before := sent.Load()
			time.Sleep(time.Minute)
			const followers = 2
			interval := followers * time.Minute / time.Duration(max(1, sent.Load()-before))
			if want := min(TimeoutForLease(lease)/5, protocol.MaxHeartbeatInterval); interval > want {
				t.Errorf("with a lease of %v, the leader sends a heartbeat every %v, want at most %v",
					lease, interval, want)
			}
		})
	}
}

// A gappyTransport delivers a heartbeat to a follower only every ToleratedHeartbeatGap, and reports
// success for the others.
type gappyTransport struct {
	voteTransport
	lastSent *sync.Map // by follower: a time.Time
}

func (l gappyTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if last, ok := l.lastSent.Load(id); ok && raftentry.IsHeartbeat(args) &&
		time.Since(last.(time.Time)) < protocol.ToleratedHeartbeatGap {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		return nil
	}
	l.lastSent.Store(id, time.Now())
	return l.voteTransport.AppendEntries(id, to, args, resp)
}

// Followers keep a leader whose heartbeats are late, as long as its lease renewals arrive.
func TestRenewalsCoverLateHeartbeats(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.wrapTransports(func(_ *host, inner voteTransport) voteTransport {
			return gappyTransport{inner, new(sync.Map)}
		})
		l.form()
		time.Sleep(time.Second)
		_, _, before := l.hosts[1].sink.all()
		time.Sleep(10 * time.Minute)
		if _, _, after := l.hosts[1].sink.all(); len(after) != len(before) || !l.hosts[0].Leader().Self {
			t.Errorf("in 10 idle minutes a follower saw the leader changes %+v, want none and n1 to remain the leader",
				after[len(before):])
		}
	})
}

// Lease renewals can get through while Raft's connections fail. A leader that cannot commit is
// replaced anyway, and steps down after the timeout of hashicorp/raft.
func TestRenewalsAloneDoNotKeepLeader(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		time.Sleep(time.Second)
		l.partition(0)
		began := time.Now()
		waitUntil(t, "n1 has stepped down", func() bool { return !l.hosts[0].Leader().Self })
		if took := time.Since(began); took > 2*TimeoutForLease(l.lease) {
			t.Errorf("the partitioned leader stepped down after %v, want at most %v", took, 2*TimeoutForLease(l.lease))
		}
		l.leaderExcept(l.hosts[0])
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("a new leader was elected %v after the partition, want at most 4s", took)
		}
	})
}

func TestLateReplyDoesNotRaiseMatch(t *testing.T) {
	var p peerState
	p.claimOverlap(5)
	p.advanceMatch(5, 10)
	p.claimOverlap(4)
	p.advanceMatch(4, 20)
	if now, next := p.matchIn(5), p.matchIn(6); now != 10 || next != 0 {
		t.Errorf("matchIn(5) = %d and matchIn(6) = %d after a reply from term 4, want 10 and 0", now, next)
	}
}
