package raftnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// backupStore returns a copy of a host's log, term and vote.
func backupStore(t *testing.T, h *host) *raft.InmemStore {
	t.Helper()
	backup := raft.NewInmemStore()
	last, err := h.log.LastIndex()
	for i := uint64(1); i <= last && err == nil; i++ {
		e := new(raft.Log)
		err = errors.Join(h.log.GetLog(i, e), backup.StoreLog(e))
	}
	must.Do(t, err)
	for _, key := range []string{raftlog.KeyCurrentTerm, "LastVoteTerm"} {
		if v, err := h.term.GetUint64([]byte(key)); err == nil {
			_ = backup.SetUint64([]byte(key), v)
		}
	}
	if v, err := h.term.Get([]byte("LastVoteCand")); err == nil {
		_ = backup.Set([]byte("LastVoteCand"), v)
	}
	return backup
}

// The first node is stopped while the others commit entries. Then the second is stopped too, and
// the disk of the third is restored from an earlier copy. The first and the third continue without
// the committed entries. The second must detect the divergence when it returns, whether or not both
// leaders had the same term.
func TestDivergedLogIsDetected(t *testing.T) {
	for what, elections := range map[string]int{"in the same term": 0, "in a later term": 1} {
		t.Run(what, func(t *testing.T) {
			withLAN(t, 3, func(t *testing.T, l *lan) {
				a := l.hosts[0]
				b := l.hosts[1]
				c := l.hosts[2]
				l.form()
				backup := backupStore(t, c)
				stop := func(h *host) {
					must.Do(t, h.stop())
				}
				stop(a)
				_ = b.Campaign(t.Context())
				waitUntil(t, "n2 leads", func() bool { return b.Leader().Self })
				for range 3 {
					l.propose(b, fsm.Command{Drain: &fsm.Drain{Node: a.self.ID, Drained: true}})
				}
				committed := b.AppliedIndex()
				stop(b)
				stop(c)
				c.log = backup
				c.term = backup
				l.start(0)
				l.start(2)
				for i := range 1 + elections {
					if i > 0 {
						stop(a)
						l.start(0)
					}
					waitUntil(t, "n1 leads with the vote of n3", func() bool {
						_ = a.Campaign(t.Context())
						time.Sleep(time.Second)
						return a.Leader().Self && a.State().Term == a.Leader().Term
					})
				}
				l.adjust = func(_ *host, n *Node) { n.stores.KnownCommitted = committed }
				l.start(1)
				time.Sleep(5 * time.Second)
				if err := b.stop(); err == nil || !strings.Contains(err.Error(), "has diverged") {
					t.Errorf("Run() on the node with the diverged log = %v, want a \"has diverged\" error", err)
				}
				b.stop = nil
			})
		})
	}
}

// All three disks are restored from copies of different ages. The two older ones elect a leader in a term
// of which the newest copy already has entries. The first entry that differs has an older term there, and
// looks like one that was never committed.
func TestSecondLeaderOfTermIsDetected(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		a, b, c := l.hosts[0], l.hosts[1], l.hosts[2]
		l.form()
		backups := map[*host]*raft.InmemStore{a: backupStore(t, a), b: backupStore(t, b)}
		drain := fsm.Command{Drain: &fsm.Drain{Node: a.self.ID, Drained: true}}
		l.propose(a, drain)
		must.Do(t, a.stop())
		_ = b.Campaign(t.Context())
		waitUntil(t, "n2 leads", func() bool { return b.Leader().Self })
		l.propose(b, drain)
		time.Sleep(time.Second)
		term := c.State().Term
		must.Do(t, errors.Join(b.stop(), c.stop()))

		for h, backup := range backups {
			h.log = backup
			h.term = backup
		}
		l.start(0)
		l.start(1)
		_ = a.Campaign(t.Context())
		waitUntil(t, "n1 leads", func() bool { return a.Leader().Self })
		if got := a.Leader().Term; got != term {
			t.Fatalf("the restored nodes have a leader in term %d, want term %d again", got, term)
		}
		l.start(2)
		time.Sleep(5 * time.Second)
		if err := c.stop(); err == nil || !strings.Contains(err.Error(), "has diverged") {
			t.Errorf("Run() on the node with the newest copy = %v, want a \"has diverged\" error", err)
		}
		c.stop = nil
	})
}

// hashicorp/raft would adopt any term, and no leader can be elected after the highest one.
func TestCheckReplyTerm(t *testing.T) {
	for replyTerm, ok := range map[uint64]bool{
		0:              true,
		7:              true,
		8:              true,
		7 + maxTermGap: true,
		8 + maxTermGap: false,
		1<<64 - 1:      false,
	} {
		if err := CheckReplyTerm(7, replyTerm); (err == nil) != ok {
			t.Errorf("CheckReplyTerm(7, %d) = %v, want success: %v", replyTerm, err, ok)
		}
	}
}
