package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func withLAN(t *testing.T, n int, f func(*testing.T, *lan)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := newLAN(t, n)
		defer time.Sleep(time.Minute) // let pending requests time out
		defer l.stopAll()
		f(t, l)
	})
}

func assign(h *host, owner fsm.InstanceID) fsm.Command {
	return fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  owner,
			Seen:   h.State().Assignments["web"].Epoch,
			Reason: fsm.ReasonFirstOwner,
		},
	}
}

func TestCommandsReachEveryNode(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		l.propose(h, assign(h, l.hosts[1].self.ID))
		l.waitOnAll("web is assigned", func(h *host) bool {
			return h.State().Assignments["web"].Owner == l.hosts[1].self.ID
		})
		for _, h := range l.hosts {
			applied, _, _ := h.sink.all()
			if c := applied[0].Command; c.Lead == nil || c.Lead.Node != l.hosts[0].self.ID {
				t.Errorf("%s: first applied command = %+v, want the Lead command of n1", h.self.Name, c)
			}
			if got := applied[len(applied)-1].State; got != h.State() || got.Index != h.AppliedIndex() {
				t.Errorf("%s: the sink's last state has index %d, want the node's current state with index %d",
					h.self.Name, got.Index, h.AppliedIndex())
			}
			want := election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}
			if got := h.VoterLog(); !got.Equal(want) {
				t.Errorf("%s: VoterLog() = %+v, want %+v", h.self.Name, got, want)
			}
			if id, ok := h.InstanceAt(raft.ServerAddress(l.hosts[2].self.Address.String())); !ok ||
				id != l.hosts[2].self.ID {
				t.Errorf("%s: InstanceAt(address of n3) = %v, %v; want the ID of n3", h.self.Name, id, ok)
			}
		}
		if _, ok := h.InstanceAt("10.9.9.9:1"); ok {
			t.Error("InstanceAt(unknown address) found an instance, want none")
		}
		if s := h.Stats(); s.State != "leader" || len(s.Members) != 3 || !s.Members[2].Voter || s.CommitIndex == 0 {
			t.Errorf("Stats() on the leader = %+v, want state leader, 3 members with n3 as a voter, and a commit index",
				s)
		}
	})
}

// A follower learns of a commit immediately, not with the leader's next message, which an idle
// leader sends only every 2 to 4 s.
func TestFollowersLearnOfACommitAtOnce(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		for i := range 10 {
			time.Sleep(time.Second)
			began := time.Now()
			l.propose(h, assign(h, l.hosts[i%3].self.ID))
			index := h.AppliedIndex()
			l.waitOnAll("the command is applied", func(h *host) bool { return h.AppliedIndex() >= index })
			if took := time.Since(began); took > 5*notifyFastInterval {
				t.Fatalf("applying a command on all nodes took %v, want at most %v", took, 5*notifyFastInterval)
			}
		}
	})
}

func TestProposeErrors(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		leader := l.hosts[0]
		other := l.hosts[1]
		stale := assign(leader, other.self.ID)
		l.propose(leader, stale)
		if err := leader.Propose(t.Context(), stale); !errors.Is(err, fsm.ErrStale) {
			t.Errorf("Propose(stale assignment) = %v, want fsm.ErrStale", err)
		}
		if err := other.Propose(t.Context(), stale); !errors.Is(err, ErrNotLeader) {
			t.Errorf("Propose() on a follower = %v, want ErrNotLeader", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := leader.Propose(ctx, assign(leader, other.self.ID)); !errors.Is(err, ErrUnknownOutcome) && err != nil {
			t.Errorf("Propose() with a cancelled context = %v, want ErrUnknownOutcome or nil", err)
		}
		l.partition(0)
		if err := leader.Propose(t.Context(), assign(leader, other.self.ID)); !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("Propose() on a partitioned leader = %v, want ErrUnknownOutcome", err)
		}
		must.Do(t, leader.stop())
		if err := leader.Propose(t.Context(), stale); !errors.Is(err, ErrStopped) {
			t.Errorf("Propose() on a stopped node = %v, want ErrStopped", err)
		}
	})
}

func TestCampaignMovesLeadershipAtOnce(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		to := l.hosts[2]
		before := time.Now()
		must.Do(t, to.Campaign(t.Context()))
		waitUntil(t, "n3 leads", func() bool { return to.Leader().Self })
		if took := time.Since(before); took > protocol.MinRaftTimeout/2 {
			t.Errorf("the election after Campaign took %v, want at most %v, well before Raft's own timeout",
				took, protocol.MinRaftTimeout/2)
		}
		term := to.Leader().Term
		l.waitOnAll("n3 is known as the leader", func(h *host) bool {
			i := h.Leader()
			return i.ID == to.self.ID && i.Self == (h == to) && i.Term == term
		})
		l.waitOnAll("the term's first command is applied", func(h *host) bool { return h.State().Term == term })
		_, _, leaders := l.hosts[0].sink.all()
		if same := len(leaders) - len(slices.Compact(slices.Clone(leaders))); same != 0 {
			t.Errorf("the sink received %d duplicate leader reports, want 0: %+v", same, leaders)
		}
		if err := to.Campaign(t.Context()); err != nil || to.Stats().Term != term {
			t.Errorf("Campaign() on the leader = %v with term %d afterwards, want nil and still term %d",
				err, to.Stats().Term, term)
		}
	})
}

func TestCampaignNeedsAVote(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		h := l.start(0)
		if err := h.Campaign(t.Context()); !errors.Is(err, ErrNotVoter) {
			t.Errorf("Campaign() on a node without a log = %v, want ErrNotVoter", err)
		}
	})
}

func TestNonvoterThenVoter(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		all := l.hosts
		l.hosts = all[:2]
		l.form()
		l.hosts = all
		h := all[0]
		late := l.start(2)
		if err := h.AddVoter(t.Context(), late.self, h.VoterLog().Last); !errors.Is(err, ErrNotNonvoter) {
			t.Fatalf("AddVoter() before AddNonvoter = %v, want ErrNotNonvoter", err)
		}
		for range 2 { // the call is idempotent
			must.Do(t, h.AddNonvoter(t.Context(), late.self))
		}
		waitUntil(t, "n3 has caught up", func() bool { return late.AppliedIndex() == h.AppliedIndex() })
		if err := late.Campaign(t.Context()); !errors.Is(err, ErrNotVoter) {
			t.Errorf("Campaign() on a non-voter = %v, want ErrNotVoter", err)
		}
		if got := h.VoterLog(); !slices.Equal(got.Last.Voters, raftlogtest.VoterSet(0, 0, "ab").Voters) || !got.LastCommitted {
			t.Errorf("VoterLog() after adding a non-voter = %+v, want the same two voters, committed", got)
		}
		for range 2 {
			must.Do(t, h.AddVoter(t.Context(), late.self, h.VoterLog().Last))
		}
		began := time.Now()
		l.waitOnAll("three voters are committed", func(h *host) bool {
			v := h.VoterLog()
			return v.LastCommitted && slices.Equal(v.Last.Voters, raftlogtest.VoterSet(0, 0, "abc").Voters) &&
				slices.Equal(v.Previous.Voters, raftlogtest.VoterSet(0, 0, "ab").Voters) ||
				h == late && v.LastCommitted && len(v.Last.Voters) == 3
		})
		// Until the nodes know of the commit, a lease also needs both earlier voters, and so the
		// leader.
		if took := time.Since(began); took > 5*notifyFastInterval {
			t.Errorf("all nodes learned that the new voter set is committed after %v, want at most %v",
				took, 5*notifyFastInterval)
		}
		if err := late.Campaign(t.Context()); err != nil {
			t.Errorf("Campaign() on the new voter = %v, want nil", err)
		}
	})
}

func TestRestartReportsLogAtStart(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		leader := l.hosts[0]
		h := l.hosts[2]
		l.propose(leader, assign(leader, h.self.ID))
		l.waitOnAll("web is assigned", func(h *host) bool {
			return h.State().Assignments["web"].Owner == l.hosts[2].self.ID
		})
		want := election.StartupLogPosition{LastCommand: h.State().Index, LastTerm: h.State().Term}
		must.Do(t, h.stop())
		l.start(2)
		if got := h.StartupLogPosition(); got != want {
			t.Errorf("StartupLogPosition() after a restart = %+v, want %+v", got, want)
		}
		if !h.HasState() || h.VoterLog().Last.IsZero() {
			t.Errorf("after a restart, HasState() = %v and VoterLog() = %+v; want true and a voter set",
				h.HasState(), h.VoterLog())
		}
		waitUntil(t, "the log is replayed", func() bool { return h.AppliedIndex() >= want.LastCommand })
	})
}

// A leader that is killed and restarted immediately leads again before the other nodes time out. It
// does not campaign if it had handed over leadership.
func TestRestartedLeaderResumes(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		l.resume = true
		h := l.hosts[0]
		restart := func() (term uint64) {
			term = h.State().Term
			must.Do(t, h.stop())
			l.start(0)
			time.Sleep(protocol.MinRaftTimeout / 5)
			return term
		}
		before := restart()
		if now := h.Leader(); !now.Self || now.Term != before+1 ||
			h.AppliedIndex() < h.StartupLogPosition().LastCommand {
			t.Fatalf("%v after the leader's restart, Leader() = %+v with %d of %d entries applied; "+
				"want itself in term %d with all applied",
				protocol.MinRaftTimeout/5, now, h.AppliedIndex(), h.StartupLogPosition().LastCommand, before+1)
		}
		must.Do(t, l.hosts[1].Campaign(t.Context()))
		l.waitOnAll("n2 leads", func(h *host) bool { return h.Leader().ID == l.hosts[1].self.ID })
		term := l.hosts[1].Leader().Term
		restart()
		if now := l.hosts[1].Leader(); !now.Self || now.Term != term {
			t.Errorf("Leader() after the former leader restarted = %+v, want still n2 in term %d", now, term)
		}
	})
}

// Raft's own timer does not start an election during the voters' campaign slots, because two
// candidates in one term may both lose.
func TestTimeoutIsTheFallback(t *testing.T) {
	for lease := 50 * time.Millisecond; lease <= protocol.MaxRaftTimeout*7/8; lease += 50 * time.Millisecond {
		turns := lease + (election.MaxVoters-2)*election.CampaignStagger
		if got := TimeoutForLease(lease); got < turns {
			t.Errorf("Timeout(%v) = %v, want at least %v, the last voter's campaign slot", lease, got, turns)
		}
	}
}

// An idle leader rarely sends its commit index. A follower that restarts quickly is sent the index
// as soon as it is back.
func TestRestartedFollowerLearnsCommitIndex(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[2]
		for range 30 {
			time.Sleep(time.Second)
			must.Do(t, h.stop())
			l.partition(2) // a stopped process refuses connections
			time.Sleep(protocol.MinRaftTimeout / 4)
			began := time.Now()
			l.start(2)
			waitUntil(t, "the log is replayed", func() bool {
				return h.AppliedIndex() >= h.StartupLogPosition().LastCommand
			})
			if took := time.Since(began); took > 2*notifyFastInterval {
				t.Errorf("the restarted follower replayed its log after %v, want at most %v",
					took, 2*notifyFastInterval)
			}
		}
	})
}

// A follower that was down for a minute has the log within a second of its return. A node that has
// stopped no longer waits for it.
func TestReturningFollowerCatchesUpPromptly(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		leader := l.hosts[0]
		h := l.hosts[2]
		must.Do(t, h.stop())
		l.propose(leader, assign(leader, leader.self.ID))
		time.Sleep(time.Minute)
		began := time.Now()
		l.start(2)
		waitUntil(t, "n3 has caught up", func() bool { return h.State().Assignments["web"].Owner == leader.self.ID })
		if took := time.Since(began); took > time.Second {
			t.Errorf("the follower caught up %v after its return, want at most 1s", took)
		}
	})
}

func TestSnapshotRestoresNodeThatFellBehind(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		leader := l.hosts[0]
		h := l.hosts[2]
		must.Do(t, h.stop())
		for i := range 2 * trailingLogs {
			l.propose(leader, assign(leader, l.hosts[i%2].self.ID))
		}
		must.Do(t, leader.local.raft.Load().Snapshot().Error())
		if first, err := leader.log.FirstIndex(); err != nil || first < 2 {
			t.Fatalf("FirstIndex() after a snapshot = %d, %v; want at least 2 (a compacted log)", first, err)
		}
		want := election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}
		if got := leader.VoterLog(); !got.Equal(want) {
			t.Errorf("VoterLog() after compaction = %+v, want %+v", got, want)
		}
		l.start(2)
		waitUntil(t, "n3 has caught up", func() bool { return h.AppliedIndex() == leader.AppliedIndex() })
		applied, _, _ := h.sink.all()
		// Entries that were in flight when the node stopped may precede the snapshot.
		if i := slices.IndexFunc(applied, func(a AppliedEvent) bool { return a.Restored }); i < 0 ||
			applied[i].State.Assignments["web"].Epoch == 0 {
			t.Errorf("the sink of n3 has %d states, with a restored one at position %d; want one in which web is assigned",
				len(applied), i)
		}
		if a, b := mustEncode(t, h.State()), mustEncode(t, leader.State()); a != b {
			t.Errorf("state of n3 differs from the leader's:\n got %s\nwant %s", a, b)
		}
		// After another restart, the node starts from its own snapshot and a short log.
		atEnd := h.State()
		must.Do(t, h.stop())
		l.start(2)
		if got := h.StartupLogPosition(); got.LastCommand != atEnd.Index || got.LastTerm != atEnd.Term {
			t.Errorf("StartupLogPosition() after a restart from a snapshot = %+v, want command %d and term %d",
				got, atEnd.Index, atEnd.Term)
		}
		if v := h.VoterLog(); !v.LastCommitted || len(v.Last.Voters) != 3 {
			t.Errorf("VoterLog() after a restart from a snapshot = %+v, want 3 committed voters", v)
		}
	})
}

func mustEncode(t *testing.T, s *fsm.State) string {
	b := must.Get(s.Encode())(t)
	return string(b)
}

func TestAtStartCountsCommandsNotTheSnapshotsEnd(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		// The last log entry is a membership change, which is not a command.
		duplicate := fsm.Node{ID: instance('z'), Name: "z", Address: h.self.Address}
		if err := h.AddNonvoter(t.Context(), duplicate); err == nil {
			t.Fatal("AddNonvoter() with the address of an existing node = nil, want an error")
		}
		must.Do(t, h.AddNonvoter(t.Context(), newLAN(t, 2).hosts[1].self))
		must.Do(t, h.local.raft.Load().Snapshot().Error())
		last := h.AppliedIndex()
		must.Do(t, h.stop())
		h.term = h.log.(*raft.InmemStore)
		h.log = raft.NewInmemStore() // the whole log is in the snapshot
		l.start(0)
		if got := h.StartupLogPosition().LastCommand; got != last {
			t.Errorf("StartupLogPosition().LastCommand = %d, want %d, the index of the last command", got, last)
		}
	})
}

func TestEntryOfANewerVersionStopsTheNode(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		before := h.State()
		future := h.local.raft.Load().Apply([]byte(`{"Drain":{"Node":"n1"}}`), time.Second)
		waitUntil(t, "n1 stops", func() bool { return h.local.raft.Load() == nil })
		err := h.stop()
		if err == nil || !strings.Contains(err.Error(), "newer version") ||
			!strings.Contains(err.Error(), fmt.Sprintf("log entry %d ", future.Index())) {
			t.Errorf("Run() = %v, want an error that names the log entry and a newer version", err)
		}
		if h.State() != before {
			t.Errorf("the state advanced from index %d to %d after an unknown entry, want it unchanged",
				before.Index, h.State().Index)
		}
		if _, err := h.machine.Snapshot(); err == nil {
			t.Error("Snapshot() after an unknown entry succeeded, want an error")
		}
		l.hosts = nil
	})
}
