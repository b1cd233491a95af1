package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
)

// formOnDisks forms an idle cluster under n1, and returns a function that sets the time of one sync
// on all of its disks.
func (l *lan) formOnDisks(lease time.Duration) (setSyncTime func(time.Duration)) {
	l.lease = lease
	var disks []*faultyStore
	for i := range l.hosts {
		disks = append(disks, onFaultyDisk(l, i))
	}
	l.form()
	time.Sleep(time.Second)
	return func(sync time.Duration) {
		for _, d := range disks {
			d.setWriteTime(protocol.SyncsPerWrite * sync)
		}
	}
}

// measureDisks commits entries until every node has measured its disk.
func (l *lan) measureDisks() {
	const samples = 5 // the number of writes from which a node takes the median
	for range samples {
		l.propose(l.hosts[0], fsm.Command{Drain: &fsm.Drain{Node: l.hosts[0].self.ID}})
	}
	time.Sleep(time.Second)
}

// wantLeader fails the test unless h is the leader in the given term.
func (l *lan) wantLeader(h *host, term uint64) {
	l.t.Helper()
	if got := l.leader(); got != h || got.Leader().Term != term {
		l.t.Errorf("%s leads in term %d, want %s in term %d", got.self.Name, got.Leader().Term, h.self.Name, term)
	}
}

// A second campaign has no effect, at whatever point of the first it comes. The disks have only just
// become slow, so no node has measured them.
func TestSecondCampaignDoesNotDisturbFirst(t *testing.T) {
	for _, size := range []int{3, 5} {
		for delay := 50 * time.Millisecond; delay < 1400*time.Millisecond; delay += 150 * time.Millisecond {
			t.Run(fmt.Sprintf("%d voters/%v", size, delay), func(t *testing.T) {
				withLAN(t, size, func(t *testing.T, l *lan) {
					l.formOnDisks(250 * time.Millisecond)(90 * time.Millisecond)
					term := l.hosts[0].Leader().Term
					must.Do(t, l.hosts[0].stop())
					must.Do(t, l.hosts[1].ReplaceLeader(t.Context(), term))
					time.Sleep(delay)
					must.Do(t, l.hosts[2].ReplaceLeader(t.Context(), term))
					time.Sleep(10 * time.Second)
					l.wantLeader(l.hosts[1], term+1)
				})
			})
		}
	}
}

// With a long lease, a candidate still repeats its announcement before the other voters forget it.
func TestAnnouncementLastsWithLongLease(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.formOnDisks(10 * time.Second)(450 * time.Millisecond) // a vote takes 2.7 s
		must.Do(t, l.hosts[0].stop())
		must.Do(t, l.hosts[1].Campaign(t.Context()))
		time.Sleep(2500 * time.Millisecond)
		if got := l.hosts[2].campaigns.runningElection(); got == nil || got.candidate != l.hosts[1].local.addr {
			t.Errorf("runningElection() on n3 = %+v while n2 stores its vote, want the election of n2", got)
		}
	})
}

// At 100 ms for each sync, an election outlasts both Raft's timers and the timeout of a request.
func TestElectionOutlastsRaftTimeouts(t *testing.T) {
	for range 10 { // Raft's timers are random
		withLAN(t, 3, func(t *testing.T, l *lan) {
			l.formOnDisks(250 * time.Millisecond)(100 * time.Millisecond)
			l.measureDisks()
			term := l.hosts[0].Leader().Term
			must.Do(t, l.hosts[0].stop())
			time.Sleep(200 * time.Millisecond)
			must.Do(t, l.hosts[1].Campaign(t.Context()))
			time.Sleep(10 * time.Second)
			l.wantLeader(l.hosts[1], term+1)
		})
	}
}

// A voter that has refused its vote to a candidate with a shorter log does not wait for that election.
func TestRefusedCandidateDelaysNoCampaign(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		setSyncTime := l.formOnDisks(3 * time.Second)
		must.Do(t, l.hosts[1].stop())
		l.propose(l.hosts[0], assign(l.hosts[0], l.hosts[0].self.ID))
		must.Do(t, l.hosts[0].stop())
		setSyncTime(10 * time.Millisecond)
		must.Do(t, l.start(1).Campaign(t.Context()))
		time.Sleep(100 * time.Millisecond)

		began := time.Now()
		must.Do(t, l.hosts[2].Campaign(t.Context()))
		// The term varies, because a campaign skips one if Raft's random timer has just made n3 a candidate.
		waitUntil(t, "n3 is the leader", func() bool { return l.hosts[2].Leader().Self })
		if took, limit := time.Since(began), protocol.ElectionWait(10*time.Millisecond); took > limit {
			t.Errorf("the election after a refused vote took %v, want at most %v", took, limit)
		}
	})
}

// A voteDropper fails every pre-vote, and every vote request while dropping is true.
type voteDropper struct {
	preVoteDropper
	dropping *atomic.Bool
}

func (d voteDropper) RequestVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if d.dropping.Load() {
		return errors.New("dropped")
	}
	return d.preVoteDropper.RequestVote(id, to, args, resp)
}

// A candidate ignores a campaign while its election can still finish, and starts again after that.
func TestForcedRetryAfterLostElection(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		var dropping atomic.Bool
		l.wrapTransports(func(_ *host, inner voteTransport) voteTransport {
			return voteDropper{preVoteDropper{inner}, &dropping}
		})
		l.formOnDisks(250 * time.Millisecond)
		candidate := l.hosts[1]
		must.Do(t, l.hosts[0].stop())
		dropping.Store(true)
		must.Do(t, candidate.Campaign(t.Context()))
		time.Sleep(l.lease / 2)
		dropping.Store(false)

		for _, wantLeads := range []bool{false, true} {
			must.Do(t, candidate.Campaign(t.Context()))
			time.Sleep(l.lease * 3 / 5)
			if leads := candidate.Leader().Self; leads != wantLeads {
				t.Fatalf("the candidate leads after its repeated campaign: %t, want %t", leads, wantLeads)
			}
		}
	})
}

// With a long lease, Raft's timer expires at about the time of the first campaign. Whichever comes
// first, there is only one election.
func TestRaftTimerYieldsToCampaign(t *testing.T) {
	for range 30 { // Raft's timers are random
		withLAN(t, 3, func(t *testing.T, l *lan) {
			l.formOnDisks(3 * time.Second)(50 * time.Millisecond)
			term := l.hosts[0].Leader().Term
			must.Do(t, l.hosts[0].stop())
			silence := l.hosts[1].contacts.peer(l.hosts[0].local.id).sinceRenewal()
			time.Sleep(l.lease - election.CampaignHeadStart - silence)
			for _, h := range l.hosts[1:] {
				if h.Stats().Term == term && !h.campaigns.withholdsPreVote() {
					t.Errorf("%s would send a pre-vote at the time of the first campaign, want it withheld", h.self.Name)
				}
			}
			lastTerm := term + 1
			if l.hosts[1].local.raft.Load().State() == raft.Candidate {
				lastTerm++ // forceElection may skip a term to end a pre-vote
			}
			must.Do(t, l.hosts[1].ReplaceLeader(t.Context(), term))
			time.Sleep(time.Second)
			if got := l.hosts[1].Leader(); got.ID.IsZero() || got.Term > lastTerm {
				t.Errorf("1s after the campaign the leader is %+v, want one with a term of at most %d", got, lastTerm)
			}
		})
	}
}

// A candidate with a fast disk ignores a further campaign while a voter whose disk has just become slow
// is storing its vote. That vote arrives before Raft's election timeout, which still applies.
func TestCandidateAwaitsSlowVoter(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		disk := onFaultyDisk(l, 2)
		l.form()
		time.Sleep(time.Second)
		term := l.hosts[0].Leader().Term
		must.Do(t, l.hosts[0].stop())
		disk.setWriteTime(150 * time.Millisecond)
		for range 2 {
			must.Do(t, l.hosts[1].ReplaceLeader(t.Context(), term))
			time.Sleep(400 * time.Millisecond)
		}
		l.wantLeader(l.hosts[1], term+1)
	})
}

// A request that was meant for an earlier leader does not depose its successor, but Campaign does.
func TestReplaceLeaderSparesSuccessor(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.formOnDisks(250 * time.Millisecond)
		term := l.hosts[0].Leader().Term
		must.Do(t, l.hosts[1].ReplaceLeader(t.Context(), term-1))
		time.Sleep(time.Second)
		l.wantLeader(l.hosts[0], term)
		must.Do(t, l.hosts[1].Campaign(t.Context()))
		time.Sleep(time.Second)
		l.wantLeader(l.hosts[1], term+1)
	})
}

// A late request to replace an earlier leader must not cancel a campaign that is still queued.
func TestOutdatedRequestSparesConcurrentCampaign(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.formOnDisks(250 * time.Millisecond)
		term := l.hosts[0].Leader().Term
		h := l.hosts[1]
		var calls sync.WaitGroup
		h.loop.RunExclusively(t.Context(), func() { // both requests wait meanwhile
			for _, replaced := range []uint64{anyTerm, term - 1} {
				calls.Go(func() {
					if err := h.ReplaceLeader(t.Context(), replaced); err != nil {
						t.Errorf("ReplaceLeader(%d) = %v, want nil", replaced, err)
					}
				})
				time.Sleep(time.Millisecond)
			}
		})
		calls.Wait()
		time.Sleep(time.Second)
		l.wantLeader(h, term+1)
	})
}

// A request that waits behind a slow disk for longer than its sender does still starts the election.
func TestCampaignOutlivesItsSender(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.formOnDisks(250 * time.Millisecond)
		term := l.hosts[0].Leader().Term
		h := l.hosts[1]
		// Keep Raft's own timer from giving up the leader while its heartbeats wait too.
		r := h.local.raft.Load()
		config := r.ReloadableConfig()
		config.HeartbeatTimeout, config.ElectionTimeout = time.Minute, time.Minute
		if err := r.ReloadConfig(config); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		h.loop.RunExclusively(t.Context(), func() {
			if err := h.Campaign(t.Context()); err == nil {
				t.Error("Campaign() = nil while no request is handled, want a timeout")
			}
		})
		time.Sleep(100 * time.Millisecond)
		l.wantLeader(h, term+1)
	})
}

// The sync time is half of a transaction. One slow write does not change it, and three do.
func TestSyncTimeIsMedianOfRecentWrites(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		setSyncTime := l.formOnDisks(250 * time.Millisecond)
		h := l.hosts[0]
		var got []time.Duration
		for _, ms := range []time.Duration{400, 0, 50, 50, 50, 0, 0, 0} {
			setSyncTime(ms * time.Millisecond)
			l.propose(h, fsm.Command{Drain: &fsm.Drain{Node: h.self.ID}})
			got = append(got, h.syncTimes.slowest()/time.Millisecond)
		}
		if want := []time.Duration{0, 0, 0, 50, 50, 50, 50, 0}; !slices.Equal(got, want) {
			t.Errorf("sync times in milliseconds after each write = %d, want %d", got, want)
		}
	})
}
