package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// An unappendableStore is a log store on which appends fail while full is set. Other writes need no
// new space, and succeed.
type unappendableStore struct {
	raft.LogStore
	full atomic.Bool
}

func newUnappendableStore() *unappendableStore {
	return &unappendableStore{LogStore: raft.NewInmemStore()}
}

func (u *unappendableStore) StoreLogs(entries []*raft.Log) error {
	if u.full.Load() {
		return syscall.ENOSPC
	}
	return u.LogStore.StoreLogs(entries)
}

// storedServers returns the servers of the last configuration in the host's log.
func storedServers(t *testing.T, h *host) []raft.Server {
	t.Helper()
	for _, e := range slices.Backward(raftlogtest.Entries(t, h.log)) {
		if e.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(e.Data).Servers
		}
	}
	return nil
}

// wantStoredServers fails the test unless r uses the last configuration in the host's log.
func wantStoredServers(t *testing.T, when string, h *host, r *raft.Raft) {
	t.Helper()
	if got, want := r.GetConfiguration().Configuration().Servers, storedServers(t, h); !slices.Equal(got, want) {
		t.Errorf("servers of %s %s = %v, want those in its log, %v", h.self.Name, when, got, want)
	}
}

// wantPromptStop stops a host, which must not have to wait for Raft.
func wantPromptStop(t *testing.T, h *host) {
	t.Helper()
	began := time.Now()
	must.Do(t, h.stop())
	if took := time.Since(began); took >= shutdownTimeout || !h.store.isClosed.Load() {
		t.Errorf("stopping %s took %v, stores closed = %v; want them closed in less than %v",
			h.self.Name, took, h.store.isClosed.Load(), shutdownTimeout)
	}
}

// A configurationChange is made by the leader n1, in a cluster in which n4 has no vote.
type configurationChange func(ctx context.Context, l *lan) error

var configurationChanges = map[string]configurationChange{
	"add a non-voter": func(ctx context.Context, l *lan) error {
		added := l.hosts[3].self
		added.ID = instance('z')
		added.Address = netip.MustParseAddrPort("10.0.0.99:7950")
		return l.hosts[0].AddNonvoter(ctx, added)
	},
	"promote": func(ctx context.Context, l *lan) error {
		return l.hosts[0].AddVoter(ctx, l.hosts[3].self, l.hosts[0].VoterLog().Last)
	},
	"demote": func(ctx context.Context, l *lan) error {
		return l.hosts[0].DemoteVoter(ctx, l.hosts[2].self, l.hosts[0].VoterLog().Last)
	},
	"remove": func(ctx context.Context, l *lan) error {
		return l.hosts[0].RemoveServer(ctx, l.hosts[2].self.ID, l.hosts[0].VoterLog().Last)
	},
}

// duringFailedChange runs f for each kind of change, a second after the leader n1 has first failed to
// store it. result receives the outcome of the change.
func duringFailedChange(t *testing.T, f func(t *testing.T, l *lan, disk *faultyStore, result <-chan error)) {
	for name, change := range configurationChanges {
		t.Run(name, func(t *testing.T) {
			withLAN(t, 4, func(t *testing.T, l *lan) {
				disk := onFaultyDisk(l, 0)
				l.form()
				n1 := l.hosts[0]
				must.Do(t, n1.DemoteVoter(t.Context(), l.hosts[3].self, n1.VoterLog().Last))
				disk.set(nil, syscall.ENOSPC)
				result := make(chan error, 1)
				go func() { result <- change(t.Context(), l) }()
				time.Sleep(time.Second)
				wantStoredServers(t, "after the failed write", n1, n1.local.raft.Load())
				if _, health, _ := n1.sink.all(); len(health) != 1 || !errors.Is(health[0].Err, syscall.ENOSPC) {
					t.Errorf("disk health reports = %+v, want one with ENOSPC", health)
				}
				f(t, l, disk, result)
			})
		})
	}
}

// A change takes effect when the leader's disk works again, and does not block the next one.
func TestFailedWriteOfConfiguration(t *testing.T) {
	duringFailedChange(t, func(t *testing.T, l *lan, disk *faultyStore, result <-chan error) {
		n1, n2 := l.hosts[0], l.hosts[1]
		before := storedServers(t, n1)
		disk.set(nil, nil)
		if err := <-result; err != nil {
			t.Fatalf("result of the change once the disk works = %v, want nil", err)
		}
		after := n1.local.servers()
		if slices.Equal(after, before) {
			t.Errorf("servers after the change = %v, want them changed", after)
		}
		waitUntil(t, "n2 has stored the change", func() bool { return slices.Equal(storedServers(t, n2), after) })
		if err := n1.RemoveServer(t.Context(), l.hosts[3].self.ID, n1.VoterLog().Last); err != nil {
			t.Errorf("RemoveServer() after the change = %v, want nil", err)
		}
	})
}

// A leader whose disk stays broken is replaced. When its disk works again, the new leader's
// configuration replaces its own.
func TestLeaderCannotStoreConfiguration(t *testing.T) {
	duringFailedChange(t, func(t *testing.T, l *lan, disk *faultyStore, result <-chan error) {
		n1, n2 := l.hosts[0], l.hosts[1]
		began := time.Now()
		must.Do(t, n2.Campaign(t.Context())) // as the agent of n1 would request
		waitUntil(t, "n2 leads", func() bool { return n2.Leader().Self })
		if took, limit := time.Since(began), TimeoutForLease(l.lease); took >= limit {
			t.Errorf("the handover took %v, want less than Raft's timeout of %v", took, limit)
		}
		waitUntil(t, "n2 has opened its term", func() bool { return n2.State().Term == n2.Leader().Term })
		must.Do(t, n2.RemoveServer(t.Context(), l.hosts[3].self.ID, n2.VoterLog().Last))
		time.Sleep(time.Minute)

		disk.set(nil, nil)
		if err := <-result; !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("result of the deposed leader's change = %v, want ErrUnknownOutcome", err)
		}
		waitUntil(t, "n1 has the servers and the voter sets of n2", func() bool {
			return slices.Equal(n1.local.servers(), n2.local.servers()) && n1.VoterLog().Equal(n2.VoterLog())
		})
		wantStoredServers(t, "once its disk works", n1, n1.local.raft.Load())
	})
}

func TestStopWhileConfigurationCannotBeStored(t *testing.T) {
	duringFailedChange(t, func(t *testing.T, l *lan, _ *faultyStore, result <-chan error) {
		n1 := l.hosts[0]
		r := n1.local.raft.Load()
		wantPromptStop(t, n1)
		wantStoredServers(t, "after the stop", n1, r)
		if err := <-result; !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("result of the change after the stop = %v, want ErrUnknownOutcome", err)
		}
	})
}

// A follower rejects a configuration that it cannot store, and does not wait for its disk.
func TestFollowerCannotStoreConfiguration(t *testing.T) {
	disk := newUnappendableStore()
	withFakeLeader(t, func(l *lan) { l.hosts[2].log = disk }, func(s *fakeLeader) {
		log := s.log(3, 3)
		must.Do(t, s.send(s.entries(2, 1, log[:2])))
		disk.full.Store(true)
		began := time.Now()
		if err := s.send(s.entries(2, 1, log[2:])); err == nil || time.Since(began) > 0 {
			t.Errorf("AppendEntries on a full disk = %v after %v, want a rejection at once", err, time.Since(began))
		}
		wantStoredServers(t, "after the failed write", s.to, s.to.local.raft.Load())
		if err := s.send(s.entries(2, 2, log[1:2])); err != nil {
			t.Errorf("AppendEntries that needs no write = %v, want nil", err)
		}
		disk.full.Store(false)
		must.Do(t, s.send(s.entries(2, 2, log[2:])))
		raftlogtest.WantEntries(t, "the log once the disk has space", disk, log)
	})
}

// duringFailedOverwrite runs f after a follower has deleted the end of its log, which included a
// configuration, and has failed to store the entry of a new leader there.
func duringFailedOverwrite(t *testing.T, f func(s *fakeLeader, disk *unappendableStore, leaderLog []*raft.Log)) {
	disk := newUnappendableStore()
	withFakeLeader(t, func(l *lan) { l.hosts[2].log = disk }, func(s *fakeLeader) {
		must.Do(t, s.send(s.entries(2, 2, s.log(4, 3))))
		leaderLog := append(s.log(2, 0), raftlogtest.Noop(3, 3))
		disk.full.Store(true)
		if err := s.send(s.entries(3, 2, leaderLog[2:])); err == nil {
			t.Fatal("AppendEntries on a full disk = nil, want an error")
		}
		f(s, disk, leaderLog)
	})
}

func TestFailedWriteAfterTruncation(t *testing.T) {
	duringFailedOverwrite(t, func(s *fakeLeader, disk *unappendableStore, leaderLog []*raft.Log) {
		disk.full.Store(false)
		if err := s.send(s.entries(3, 2, leaderLog[2:])); err != nil {
			s.t.Errorf("AppendEntries once the disk has space = %v, want nil", err)
		}
		raftlogtest.WantEntries(s.t, "the log once the disk has space", disk, leaderLog)
		if got := s.to.Stats().LastIndex; got != 3 {
			s.t.Errorf("Stats().LastIndex = %d, want 3", got)
		}
		wantStoredServers(s.t, "once the disk has space", s.to, s.to.local.raft.Load())

		disk.full.Store(true)
		next := s.entries(3, 3, []*raft.Log{raftlogtest.Noop(3, 4)})
		next.PrevLogTerm = 3
		began := time.Now()
		if err := s.send(next); err == nil || time.Since(began) > 0 {
			s.t.Errorf("the next AppendEntries on a full disk = %v after %v, want a rejection at once", err, time.Since(began))
		}
	})
}

func TestStopAfterTruncation(t *testing.T) {
	duringFailedOverwrite(t, func(s *fakeLeader, disk *unappendableStore, leaderLog []*raft.Log) {
		wantPromptStop(s.t, s.to)
		raftlogtest.WantEntries(s.t, "the log after the stop", disk, leaderLog[:2])
	})
}

// A node that could not store the first configuration has no state, and can bootstrap again.
func TestFailedWriteOfBootstrap(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			withLAN(t, 1, func(t *testing.T, l *lan) {
				disk := newUnappendableStore()
				l.hosts[0].log = disk
				h := l.start(0)
				disk.full.Store(true)
				if err := h.Bootstrap(t.Context(), l.nodes()); err == nil {
					t.Fatal("Bootstrap() on a full disk = nil, want an error")
				}
				if restart {
					wantPromptStop(t, h)
					l.start(0)
				}
				disk.full.Store(false)
				if err := h.Bootstrap(t.Context(), l.nodes()); err != nil {
					t.Fatalf("Bootstrap() once the disk has space = %v, want nil", err)
				}
				l.leader()
			})
		})
	}
}

// The term of the first configuration is not stored, but must not be used for an election.
func TestRestartBeforeFirstElection(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		h := l.start(0)
		must.Do(t, errors.Join(h.Bootstrap(t.Context(), l.nodes()), h.stop()))
		l.start(0)
		if got := l.leader().Leader().Term; got != 2 {
			t.Errorf("term of the first leader = %d, want 2", got)
		}
	})
}
