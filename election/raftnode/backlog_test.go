package raftnode

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestReplayedBacklog offers a restarted host, which does not know what is committed, the genuine but
// overwritten entries of an earlier leader. Adopting them would lose committed entries.
func TestReplayedBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessedPair(t)
		fork := must.Get(p.hosts[0].stores.LastPosition())(t)
		request := &raft.AppendEntriesRequest{
			PrevLogEntry: fork.Index, PrevLogTerm: fork.Term, Entries: []*raft.Log{raftlogtest.Noop(fork.Term, fork.Index+1)},
		}
		lost, _ := backlog.EnvelopeOf(p.hosts[0].backlog.WithEnvelope(request, 0))
		if len(lost.Entries) != 1 || len(lost.Entries[0].Sealed) == 0 {
			t.Fatalf("the envelope has the entries %+v, want one that is sealed", lost.Entries)
		}
		must.Do(t, p.forkFirstHost(1).stop())

		p.witness.locked(func() { p.witness.tamper = func(r *backlog.Reply) { r.Entries = lost.Entries } })
		p.unreachable = p.hosts[1].local.addr // so the host gets no vote, but can still fetch
		h := p.start(1)
		want := must.Get(h.stores.LastPosition())(t)
		time.Sleep(time.Minute)
		if got := must.Get(h.stores.LastPosition())(t); got != want || h.BacklogState() != BacklogIncomplete {
			t.Errorf("the log ends at %+v with backlog state %d, want %+v and BacklogIncomplete", got, h.BacklogState(), want)
		}
	})
}

// TestTamperedBacklog checks that a host takes nothing from a backlog that the witness has changed, reports
// that, and catches up once the witness behaves.
func TestTamperedBacklog(t *testing.T) {
	for name, tamper := range map[string]func(entries []backlog.Entry) []backlog.Entry{
		"changed data": func(e []backlog.Entry) []backlog.Entry {
			last := &e[len(e)-1]
			last.Sealed = slices.Clone(last.Sealed)
			last.Sealed[len(last.Sealed)/2] ^= 1
			return e
		},
		"swapped data": func(e []backlog.Entry) []backlog.Entry {
			e[1].Sealed, e[2].Sealed = e[2].Sealed, e[1].Sealed
			return e
		},
		"raised term":         func(e []backlog.Entry) []backlog.Entry { e[len(e)-1].Term++; return e },
		"missing first entry": func(e []backlog.Entry) []backlog.Entry { return e[1:] },
		"missing entry":       func(e []backlog.Entry) []backlog.Entry { return slices.Delete(e, 1, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newWitnessedPair(t)
				must.Do(t, p.forkFirstHost(0).stop())
				p.witness.restart()
				p.witness.locked(func() {
					p.witness.tamper = func(r *backlog.Reply) { r.Entries = tamper(slices.Clone(r.Entries)) }
				})
				h := p.start(0)
				want := h.Stats()
				time.Sleep(time.Minute)
				got := h.Stats()
				if got.LastIndex != want.LastIndex || got.Term != want.Term || h.BacklogState() != BacklogIncomplete {
					t.Errorf("the host is at entry %d and term %d with backlog state %d, want %d, %d and BacklogIncomplete",
						got.LastIndex, got.Term, h.BacklogState(), want.LastIndex, want.Term)
				}
				p.witness.locked(func() { p.witness.tamper = nil })
				time.Sleep(time.Minute) // the longest pause between two fetches
				p.awaitCommit(h)
			})
		})
	}
}

// TestSilentWitnessIsNotIncomplete checks that a missing reply is not taken for a missing backlog, which would
// make the status advise a recovery.
func TestSilentWitnessIsNotIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessedPair(t)
		must.Do(t, p.forkFirstHost(0).stop())
		p.witness.setCut(p.hosts[0], true)
		h := p.start(0)
		time.Sleep(time.Minute)
		if got := h.BacklogState(); got != BacklogUnknown {
			t.Errorf("BacklogState() beside a silent witness = %d, want BacklogUnknown", got)
		}
		p.witness.setCut(h, false)
		p.awaitCommit(h)
	})
}

// commitUnsealed commits an entry that is too large to seal, and waits for the snapshot that replaces it.
func (p *witnessedPair) commitUnsealed(leader *host) {
	_ = leader.Propose(p.t.Context(), largeCommand(backlog.MaxEntryData)) // the state machine rejects it
	waitUntil(p.t, "the witness has a snapshot", func() bool { return p.witness.stored().Snapshot.Index != 0 })
}

func largeCommand(size int) fsm.Command {
	return fsm.Command{Assign: &fsm.Assign{Group: strings.Repeat("x", size)}}
}

// TestSnapshotReplacesLongerLog lets a host return with uncommitted entries that reach beyond the snapshot in
// the backlog. hashicorp/raft forgets those only when it appends an entry.
func TestSnapshotReplacesLongerLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessedPair(t)
		leader := p.forkFirstHost(50)
		p.commitUnsealed(leader)
		want := leader.AppliedIndex()
		must.Do(t, leader.stop())
		h := p.start(0)
		p.awaitCommit(h)
		if got := h.AppliedIndex(); got <= want || got > want+10 {
			t.Errorf("the host has applied entry %d, want one soon after the other host's entry %d", got, want)
		}
	})
}

// TestBacklogWithRetiredKey checks that a host ignores the entries that it has, which the witness may still
// store under a key that no longer exists.
func TestBacklogWithRetiredKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessedPair(t)
		leader := p.forkFirstHost(0)
		p.witness.setCut(leader, true) // so the floor stays
		time.Sleep(2 * defaultCommitTimeout)
		p.start(0)
		p.witness.setCut(p.hosts[0], true)
		old := p.witness.stored()
		p.waitOnAll("the backlog is applied", func(h *host) bool { return h.AppliedIndex() >= old.End().Index })
		p.stopAll()

		p.keys = [][]byte{testKey(2)}
		p.witness.locked(func() { clear(p.witness.cut) })
		p.awaitCommit(p.start(1))
		must.Do(t, p.hosts[1].stop())
		if len(old.Entries) == 0 || !p.witness.stored().Has(old.End()) {
			t.Fatalf("the witness does not store entry %+v under the old key, want it to for this test", old.End())
		}
		p.awaitCommit(p.start(0))
	})
}

// TestBacklogIsEmptyWhileHostsKeepUp also checks that the backlog is deleted when a lagging host is back.
func TestBacklogIsEmptyWhileHostsKeepUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessedPair(t)
		leader := p.forkFirstHost(0)
		p.start(0)
		waitUntil(t, "the backlog is empty", func() bool { return len(p.witness.stored().Entries) == 0 })
		var writes int
		p.witness.locked(func() { writes = len(p.witness.history) })
		for range 20 {
			p.awaitCommit(leader)
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		p.witness.locked(func() {
			written := p.witness.history[writes:]
			hasEntries := func(b backlog.Backlog) bool { return len(b.Entries) > 0 }
			if len(written) != 20 || slices.ContainsFunc(written, hasEntries) {
				t.Errorf("for 20 entries, the witness stored the backlogs %+v; want 20 without entries", written)
			}
		})
	})
}

var backlogSeeds = flag.Int("backlog.seeds", 0, "number of runs of TestAnyTwoVotes; 0 for the default of the tier")

// TestAnyTwoVotes checks under random faults that either host can commit with the witness alone, and that no
// two hosts apply different entries at one index. At times, the witness replays any backlog that it has had.
func TestAnyTwoVotes(t *testing.T) {
	for seed := range uint64(max(*backlogSeeds, tier.Size(2, 10))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &randomPair{
					witnessedPair: newWitnessedPair(t),
					rng:           rand.New(rand.NewPCG(seed, 1)),
					up:            [2]bool{true, true},
					applied:       map[uint64]uint64{},
				}
				for range 6 {
					r.setReplaying(r.rng.IntN(2) == 0)
					for range 12 {
						r.injectFault()
						r.proposeMany()
					}
					r.leaveOneHost(r.rng.IntN(2))
				}
				r.stop(0)
				r.stop(1)
			})
		})
	}
}

// A randomPair is one run of TestAnyTwoVotes.
type randomPair struct {
	*witnessedPair
	rng     *rand.Rand
	up      [2]bool
	applied map[uint64]uint64 // the term of each applied index
}

func (r *randomPair) setReplaying(replay bool) {
	w := r.witness
	rng := rand.New(rand.NewPCG(r.rng.Uint64(), 2))
	w.locked(func() {
		w.tamper = nil
		if replay {
			w.tamper = func(reply *backlog.Reply) {
				*reply = w.replyWith(w.history[rng.IntN(len(w.history))])
				reply.Entries = reply.Entries[:rng.IntN(len(reply.Entries)+1)]
			}
		}
	})
}

func (r *randomPair) stop(i int) {
	if !r.up[i] {
		return
	}
	r.up[i] = false
	must.Do(r.t, r.hosts[i].stop())
	events, _, _ := r.hosts[i].sink.all()
	for _, e := range events {
		if term, known := r.applied[e.State.Index]; known && term != e.State.Term {
			r.t.Errorf("entry %d was applied with the terms %d and %d, want one", e.State.Index, term, e.State.Term)
		}
		r.applied[e.State.Index] = e.State.Term
	}
}

func (r *randomPair) ensureStarted(i int) {
	if r.up[i] {
		return
	}
	r.up[i] = true
	raft := r.start(i).local.raft.Load()
	c := raft.ReloadableConfig()
	c.TrailingLogs = 20
	must.Do(r.t, raft.ReloadConfig(c))
}

func (r *randomPair) injectFault() {
	i := r.rng.IntN(2)
	h, other := r.hosts[i], r.hosts[1-i]
	switch r.rng.IntN(10) {
	case 0:
		r.stop(i)
	case 1, 2:
		r.ensureStarted(i)
	case 3:
		r.trans[h.local.addr].Disconnect(other.local.addr)
		r.trans[other.local.addr].Disconnect(h.local.addr)
	case 4:
		r.witness.locked(func() { r.witness.cut[string(h.local.id)] = !r.witness.cut[string(h.local.id)] })
	case 5:
		r.witness.restart()
	case 6, 7:
		_ = h.Campaign(r.t.Context()) // the host may be down
	case 8:
		if r.up[i] {
			_ = h.local.raft.Load().Snapshot().Error() // there may be nothing new
		}
	case 9:
		if r.up[i] {
			h.local.raft.Load().Apply(must.Get(largeCommand(backlog.CompactSize).Encode())(r.t), time.Millisecond)
		}
	}
}

func (r *randomPair) proposeMany() {
	for range []int{0, 1, 1, 2, 3, 5, 8, 70, 140}[r.rng.IntN(9)] {
		for _, h := range r.hosts {
			_ = r.tryCommit(h, time.Millisecond) // only a leader can succeed
		}
	}
	time.Sleep(time.Duration(r.rng.IntN(2500)) * time.Millisecond)
}

// leaveOneHost requires that one host commits with an honest witness. The host restarts, which ends any pause
// after a useless backlog.
func (r *randomPair) leaveOneHost(i int) {
	r.stop(0)
	r.stop(1)
	r.setReplaying(false)
	r.witness.locked(func() { clear(r.witness.cut) })
	r.witness.restart()
	r.ensureStarted(i)
	r.awaitCommit(r.hosts[i])
}
