package raftnode

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func TestRemoveServer(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		gone := l.hosts[2]
		follower := l.hosts[1]
		err := follower.RemoveServer(t.Context(), gone.self.ID, follower.VoterLog().Last)
		if !errors.Is(err, ErrNotLeader) {
			t.Errorf("RemoveServer() on a follower = %v, want ErrNotLeader", err)
		}
		if err := h.RemoveServer(t.Context(), h.self.ID, h.VoterLog().Last); !errors.Is(err, ErrIsLeader) {
			t.Errorf("RemoveServer(leader) = %v, want ErrIsLeader", err)
		}
		if err := h.RemoveServer(t.Context(), instance('z'), h.VoterLog().Last); err != nil {
			t.Errorf("RemoveServer(unknown instance) = %v, want nil", err)
		}
		l.propose(h, fsm.Command{Retire: &fsm.Retire{Node: gone.self.ID}})
		if !h.AcceptsFrom(gone.self.ID) {
			t.Error("AcceptsFrom(retired node that is still a voter) = false, want true")
		}
		must.Do(t, errors.Join(gone.stop(), h.RemoveServer(t.Context(), gone.self.ID, h.VoterLog().Last)))
		for _, left := range l.hosts[:2] {
			waitUntil(t, left.self.Name+" has two committed voters", func() bool {
				v := left.VoterLog()
				return v.LastCommitted && len(v.Last.Voters) == 2 && !v.Last.Has(gone.self.ID)
			})
			if left.AcceptsFrom(gone.self.ID) {
				t.Errorf("AcceptsFrom(removed node) on %s = true, want false", left.self.Name)
			}
		}
		// The removed node was down and does not know of its removal. Its campaign must have no
		// effect.
		term := h.Leader().Term
		l.start(2)
		must.Do(t, gone.Campaign(t.Context()))
		l.propose(h, assign(h, l.hosts[1].self.ID))
		if got := h.Leader(); got.Term != term || !got.Self {
			t.Errorf("Leader() after the removed node campaigned = %+v, want still n1 in term %d", got, term)
		}
		must.Do(t, h.RemoveServer(t.Context(), l.hosts[1].self.ID, h.VoterLog().Last))
		if err := h.RemoveServer(t.Context(), h.self.ID, h.VoterLog().Last); !errors.Is(err, ErrLastVoter) {
			t.Errorf("RemoveServer(last voter) = %v, want ErrLastVoter", err)
		}
	})
}

// A node that returns at a new address keeps its vote, and the voter set does not change.
func TestVoterKeepsVoteAtNewAddress(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		moved := l.hosts[2]
		before := h.VoterLog()
		must.Do(t, moved.stop())
		moved.self.Address = netip.MustParseAddrPort("10.0.0.99:7950")
		l.start(2)
		l.propose(h, assign(h, l.hosts[1].self.ID)) // replication still uses the old address
		must.Do(t, h.AddNonvoter(t.Context(), moved.self))
		waitUntil(t, "the moved node follows", func() bool {
			return moved.State().Assignments["web"].Owner == l.hosts[1].self.ID
		})
		if id, ok := h.InstanceAt(raft.ServerAddress(moved.self.Address.String())); !ok || id != moved.self.ID {
			t.Errorf("InstanceAt(new address) = %v, %v; want %v, true", id, ok, moved.self.ID)
		}
		if after := h.VoterLog(); !after.Equal(before) {
			t.Errorf("VoterLog() after an address change = %+v, want it unchanged at %+v", after, before)
		}
		if err := l.hosts[1].stop(); err != nil { // the moved node's vote is now needed
			t.Fatal(err)
		}
		l.propose(h, assign(h, moved.self.ID))
	})
}

func TestDemoteVoter(t *testing.T) {
	withLAN(t, 4, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		demoted := l.hosts[3].self
		before := h.VoterLog().Last
		if err := h.DemoteVoter(t.Context(), h.self, before); !errors.Is(err, ErrIsLeader) {
			t.Errorf("DemoteVoter(leader) = %v, want ErrIsLeader", err)
		}
		must.Do(t, h.DemoteVoter(t.Context(), demoted, before))
		if err := h.DemoteVoter(t.Context(), l.hosts[2].self, before); !errors.Is(err, ErrVotersChanged) {
			t.Errorf("DemoteVoter() with an outdated voter set = %v, want ErrVotersChanged", err)
		}
		after := h.VoterLog().Last
		if len(after.Voters) != 3 || after.Has(demoted.ID) {
			t.Errorf("voters after DemoteVoter(%s) = %v, want the three others", demoted.ID, after.Voters)
		}
		if err := h.AddVoter(t.Context(), demoted, after); err != nil {
			t.Errorf("AddVoter() for the demoted node = %v, want nil", err)
		}
	})
}

// A change of voters is refused if it is based on a set that is no longer the last one, however
// late it arrives, or if the configuration changes while it is in flight.
func TestChangeWithOutdatedVoterSetFails(t *testing.T) {
	withLAN(t, 4, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		outdated := h.VoterLog().Last
		must.Do(t, h.RemoveServer(t.Context(), l.hosts[3].self.ID, outdated))
		if err := h.RemoveServer(t.Context(), l.hosts[2].self.ID, outdated); !errors.Is(err, ErrVotersChanged) {
			t.Errorf("RemoveServer() with an outdated voter set = %v, want ErrVotersChanged", err)
		}
		must.Do(t, h.AddNonvoter(t.Context(), l.hosts[3].self))
		if err := h.AddVoter(t.Context(), l.hosts[3].self, outdated); !errors.Is(err, ErrVotersChanged) {
			t.Errorf("AddVoter() with an outdated voter set = %v, want ErrVotersChanged", err)
		}
		current := h.stores.Voters
		h.stores.Voters = votersBeforeLastEntry(t, h) // as if the configuration had changed since it was read
		if err := h.AddVoter(t.Context(), l.hosts[3].self, h.VoterLog().Last); err == nil {
			t.Error("AddVoter() based on an outdated configuration index = nil, want an error")
		}
		h.stores.Voters = current
		if err := h.AddVoter(t.Context(), l.hosts[3].self, h.VoterLog().Last); err != nil {
			t.Errorf("AddVoter() with the current voter set = %v, want nil", err)
		}
	})
}

// votersBeforeLastEntry returns the voter tracker of a copy of the host's log that lacks the last entry.
func votersBeforeLastEntry(t *testing.T, h *host) *raftlog.VoterTracker {
	entries := raftlogtest.Entries(t, h.log)
	store := raft.NewInmemStore()
	must.Do(t, store.StoreLogs(entries[:len(entries)-1]))
	s := must.Get(raftlog.New(&memoryStore{LogStore: store, StableStore: store}, raft.NewInmemSnapshotStore(), unwatchedDisk()))(t)
	return s.Voters
}
