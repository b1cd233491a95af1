package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWitnessRejoins restarts the witness after many kinds of trouble: it has lost files, the
// cluster has another key, or an operator removes it. Each time it must vote again without help. If
// it has lost votes, it must have a new identity.
func TestWitnessRejoins(t *testing.T) {
	t.Parallel()
	for n := range 3 { // they share the troubles, since each takes seconds of waiting
		t.Run(fmt.Sprint("pair ", n), func(t *testing.T) { comesBack(t, n) })
	}
}

func comesBack(t *testing.T, n int) {
	t.Parallel()
	dir := t.TempDir()
	at := freePort(t)
	w, end := serve(t, dir, at, 9)
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	listed := func() (id fsm.InstanceID) {
		for _, m := range s.hosts[0].raft().State().Nodes {
			if m.Address == at {
				id = m.ID
			}
		}
		return id
	}
	votes := func(not fsm.InstanceID) fsm.InstanceID {
		t.Helper()
		s.await(t, "the witness to vote", func() bool {
			voters := s.hosts[0].raft().VoterLog().Last.Voters
			return len(voters) == 3 && listed() != not && !listed().IsZero()
		})
		return listed()
	}
	was := votes(fsm.InstanceID{})
	remove := func(what ...string) func() {
		return func() {
			for _, name := range what {
				must.Do(t, os.RemoveAll(filepath.Join(dir, name)))
			}
		}
	}
	again := func() {
		s.kill()
		startAll(t, []*pair{s})
	}
	for _, tt := range []struct {
		pair int
		what string
		do   func() // while the witness is away
		then func()
		same bool
	}{
		{what: "nothing", same: true},
		{what: "the file of the votes is lost", do: remove("clusters.db")},
		{
			pair: 1,
			what: "all but its key is lost, and both hosts start anew after it",
			do:   remove("clusters.db", "clusters"),
			then: func() { votes(was); again() },
		},
		{pair: 2, what: "the key of the cluster is changed, and both hosts start anew", same: true, do: func() {
			s.keys = peerlink.Keys{peerlink.NewKey()}
			again()
		}},
		{pair: 2, what: "an operator ends the cluster there, and it comes back", then: func() {
			s.kill()
			// A packet that is still queued makes the cluster count as active again.
			s.await(t, "the witness to forget the cluster", func() bool {
				w.mu.Lock() // skip the wait for silenceTimeout
				w.started = w.started.Add(-silenceTimeout)
				for _, site := range w.tenants {
					site.lastSeen.Store(&time.Time{})
				}
				w.mu.Unlock()
				_, err := Forget(t.Context(), dir, "shop", false)
				if err != nil && !strings.Contains(err.Error(), "is still active") {
					t.Fatal(err)
				}
				return err == nil
			})
			startAll(t, []*pair{s})
		}},
		{what: "an operator removes it", then: func() {
			s.await(t, "a leader to remove the witness", func() bool {
				if listed() != was { // an attempt that reported an error was committed after all
					return true
				}
				return slices.ContainsFunc(s.hosts[:], func(h *pairHost) bool {
					removal := core.Removal{Node: "witness", Force: true, By: "the test"}
					return h.raft().Leader().Self && h.part.Agent().Remove(t.Context(), removal) == nil
				})
			})
		}},
	} {
		if tt.pair != n {
			continue
		}
		end()
		if tt.do != nil {
			tt.do()
		}
		w, end = serve(t, dir, at, 9)
		if tt.then != nil {
			tt.then()
		}
		not := was
		if tt.same {
			not = fsm.InstanceID{}
		}
		s.await(t, "the witness to hear the cluster", func() bool {
			all := w.Clusters()
			return len(all) == 1 && !all[0].Silent
		})
		now := votes(not)
		if (now == was) != tt.same {
			t.Errorf("%s: the witness is instance %s, and was %s", tt.what, now.Short(), was.Short())
		}
		was = now
		t.Logf("%s: it votes", tt.what)
	}
	end()
	s.kill()
}
