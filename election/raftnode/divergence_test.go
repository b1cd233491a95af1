package raftnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// copied returns a copy of what a host's disk has now.
func copied(t *testing.T, h *host) *raft.InmemStore {
	t.Helper()
	night := raft.NewInmemStore()
	last, err := h.log.LastIndex()
	for i := uint64(1); i <= last && err == nil; i++ {
		e := new(raft.Log)
		err = errors.Join(h.log.GetLog(i, e), night.StoreLog(e))
	}
	must.Do(t, err)
	for _, key := range []string{keyCurrentTerm, "LastVoteTerm"} {
		if v, err := h.term.GetUint64([]byte(key)); err == nil {
			_ = night.SetUint64([]byte(key), v)
		}
	}
	if v, err := h.term.Get([]byte("LastVoteCand")); err == nil {
		_ = night.Set([]byte("LastVoteCand"), v)
	}
	return night
}

// The first node is stopped while the others commit entries. Then the second is stopped too, and
// the disk of the third is restored from an earlier copy. The first and the third continue without
// the committed entries. The second must detect the divergence when it returns, whether or not both
// leaders had the same term.
func TestDivergedLogIsDetected(t *testing.T) {
	for what, elections := range map[string]int{"in the same term": 0, "in a later term": 1} {
		t.Run(what, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, l *lan) {
				a := l.hosts[0]
				b := l.hosts[1]
				c := l.hosts[2]
				l.form()
				night := copied(t, c)
				stop := func(h *host) {
					must.Do(t, h.stop())
				}
				stop(a)
				_ = b.Campaign(t.Context())
				await1(t, "the second leads", func() bool { return b.Leader().Self })
				for range 3 {
					l.propose(b, fsm.Command{Drain: &fsm.Drain{Node: a.self.ID, Drained: true}})
				}
				committed := b.AppliedIndex()
				stop(b)
				stop(c)
				c.log = night
				c.term = night
				l.start(0)
				l.start(2)
				for i := range 1 + elections {
					if i > 0 {
						stop(a)
						l.start(0)
					}
					await1(t, "the first leads with the third", func() bool {
						_ = a.Campaign(t.Context())
						time.Sleep(time.Second)
						return a.Leader().Self && a.State().Term == a.Leader().Term
					})
				}
				l.adjust = func(_ *host, n *Node) { n.stores.knownCommitted = committed }
				l.start(1)
				time.Sleep(5 * time.Second)
				if err := b.stop(); err == nil || !strings.Contains(err.Error(), "has diverged") {
					t.Errorf("the second took part again, and ended with %v", err)
				}
				b.stop = nil
			})
		})
	}
}

// hashicorp/raft would adopt any term, and no leader can be elected after the highest one.
func TestCredible(t *testing.T) {
	for said, ok := range map[uint64]bool{0: true, 7: true, 8: true, 7 + maxTermGap: true, 8 + maxTermGap: false,
		1<<64 - 1: false} {
		if err := CheckReplyTerm(7, said); (err == nil) != ok {
			t.Errorf("term %d in answer to one of term 7: %v", said, err)
		}
	}
}
