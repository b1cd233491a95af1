package raftnode

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// counting counts what a leader sends to its followers.
type counting struct {
	voteTransport
	sent *atomic.Int64
}

func (c counting) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c.sent.Add(1)
	return c.voteTransport.AppendEntries(id, to, args, resp)
}

// Where the renewals of the leases come through, an idle leader sends next to nothing, and stays the leader.
func TestRenewalsStandInForHeartbeats(t *testing.T) {
	bubble(t, 3, func(t *testing.T, l *lan) {
		var sent atomic.Int64
		l.adjust = func(_ *host, n *Node) {
			open := n.newTransport
			n.newTransport = func() voteTransport { return counting{open(), &sent} }
		}
		l.form()
		time.Sleep(time.Second)
		before, term := sent.Load(), l.hosts[0].Leader().Term
		const minutes = 10
		time.Sleep(minutes * time.Minute)
		if now := l.hosts[0].Leader(); !now.Self || now.Term != term {
			t.Errorf("after %d idle minutes %+v leads, want the first node by term %d", minutes, now, term)
		}
		if each := float64(sent.Load()-before) / (minutes * 60 * 2); each > 1 {
			t.Errorf("%.1f messages a second to each follower, want at most one", each)
		}
	})
}

// Renewals may come through where Raft does not. A leader that can commit nothing gives way all the same.
func TestRenewalsKeepNoLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, l *lan) {
		l.form()
		time.Sleep(time.Second)
		l.cut(0)
		began := time.Now()
		l.leaderBut(l.hosts[0])
		if took := time.Since(began); took > meetEvery+2*time.Second {
			t.Errorf("another leads after %v", took)
		}
		await1(t, "the first has given way", func() bool { return !l.hosts[0].Leader().Self })
	})
}
