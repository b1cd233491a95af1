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

// TestWitnessRejoins restarts the witness after various incidents: it has lost files, the cluster
// key has changed, or an operator removes it. Each time it must become a voter again without help.
// If it has lost votes, it must have a new identity.
func TestWitnessRejoins(t *testing.T) {
	t.Parallel()
	for n := range 3 { // the cases are spread over three clusters, because each takes seconds
		t.Run(fmt.Sprint("pair ", n), func(t *testing.T) { testRejoin(t, n) })
	}
}

func testRejoin(t *testing.T, n int) {
	t.Parallel()
	dir := t.TempDir()
	at := freePort(t)
	w, stop := serve(t, dir, at, 9)
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	listedInstance := func() (id fsm.InstanceID) {
		for _, m := range s.hosts[0].raft().State().Nodes {
			if m.Address == at {
				id = m.ID
			}
		}
		return id
	}
	awaitVoter := func(except fsm.InstanceID) fsm.InstanceID {
		t.Helper()
		s.await(t, "the witness becomes a voter with the expected identity", func() bool {
			voters := s.hosts[0].raft().VoterLog().Last.Voters
			return len(voters) == 3 && listedInstance() != except && !listedInstance().IsZero()
		})
		return listedInstance()
	}
	previous := awaitVoter(fsm.InstanceID{})
	remove := func(what ...string) func() {
		return func() {
			for _, name := range what {
				must.Do(t, os.RemoveAll(filepath.Join(dir, name)))
			}
		}
	}
	restartHosts := func() {
		s.kill()
		startAll(t, []*pair{s})
	}
	for _, tt := range []struct {
		pair         int
		name         string
		whileStopped func()
		afterStart   func()
		sameInstance bool
	}{
		{name: "plain restart", sameInstance: true},
		{name: "vote database lost", whileStopped: remove("clusters.db")},
		{
			pair:         1,
			name:         "everything but the witness key lost, then both hosts restart",
			whileStopped: remove("clusters.db", "clusters"),
			afterStart:   func() { awaitVoter(previous); restartHosts() },
		},
		{
			pair:         2,
			name:         "cluster key changed, and both hosts restart",
			sameInstance: true,
			whileStopped: func() {
				s.keys = peerlink.Keys{peerlink.NewKey()}
				restartHosts()
			},
		},
		{pair: 2, name: "cluster forgotten, then registers again", afterStart: func() {
			s.kill()
			// A packet that is still queued makes the cluster count as active again.
			s.await(t, "Forget succeeds for the stopped cluster", func() bool {
				w.mu.Lock() // skip the wait for silenceTimeout
				w.started = w.started.Add(-silenceTimeout)
				for _, tn := range w.tenants {
					tn.lastSeen.Store(&time.Time{})
				}
				w.mu.Unlock()
				_, err := Forget(t.Context(), dir, "shop", false)
				if err != nil && !strings.Contains(err.Error(), "is still active") {
					t.Fatalf("Forget(shop) = %v, want success or an \"is still active\" error", err)
				}
				return err == nil
			})
			startAll(t, []*pair{s})
		}},
		{name: "witness removed from the cluster", afterStart: func() {
			s.await(t, "a leader removes the witness", func() bool {
				if listedInstance() != previous { // an attempt that reported an error was committed after all
					return true
				}
				return slices.ContainsFunc(s.hosts[:], func(h *pairHost) bool {
					removal := core.Removal{Node: "witness", Force: true, By: "the test"}
					return h.raft().Leader().Self && h.member.Agent().Remove(t.Context(), removal) == nil
				})
			})
		}},
	} {
		if tt.pair != n {
			continue
		}
		stop()
		if tt.whileStopped != nil {
			tt.whileStopped()
		}
		w, stop = serve(t, dir, at, 9)
		if tt.afterStart != nil {
			tt.afterStart()
		}
		except := previous
		if tt.sameInstance {
			except = fsm.InstanceID{}
		}
		s.await(t, "the witness lists the cluster as active", func() bool {
			all := w.Clusters()
			return len(all) == 1 && !all[0].Silent
		})
		current := awaitVoter(except)
		if (current == previous) != tt.sameInstance {
			t.Errorf("%s: the witness's instance went from %s to %s, want unchanged = %t",
				tt.name, previous.Short(), current.Short(), tt.sameInstance)
		}
		previous = current
		t.Logf("%s: the witness is a voter again", tt.name)
	}
	stop()
	s.kill()
}
