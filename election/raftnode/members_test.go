package raftnode

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestRemoveServer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		gone := l.hosts[2]
		if err := l.hosts[1].RemoveServer(t.Context(), gone.self.ID, l.hosts[1].VoterLog().Last); !errors.Is(err,
			ErrNotLeader) {
			t.Errorf("on a follower: %v", err)
		}
		if err := h.RemoveServer(t.Context(), h.self.ID, h.VoterLog().Last); !errors.Is(err, ErrIsLeader) {
			t.Errorf("the leader itself: %v", err)
		}
		if err := h.RemoveServer(t.Context(), instance('z'), h.VoterLog().Last); err != nil {
			t.Errorf("one that is not there: %v", err)
		}
		l.propose(h, fsm.Command{Retire: &fsm.Retire{Node: gone.self.ID}})
		if !h.AcceptsFrom(gone.self.ID) {
			t.Error("a removed node is refused while its vote may be needed")
		}
		must.Do(t, errors.Join(gone.stop(), h.RemoveServer(t.Context(), gone.self.ID, h.VoterLog().Last)))
		for _, left := range l.hosts[:2] {
			await1(t, "two voters on "+left.self.Name, func() bool {
				v := left.VoterLog()
				return v.LastCommitted && len(v.Last.Voters) == 2 && !v.Last.Has(gone.self.ID)
			})
			if left.AcceptsFrom(gone.self.ID) {
				t.Errorf("%s listens to a node that was removed", left.self.Name)
			}
		}
		// It was away and knows nothing of it. It stands for leader, and disturbs nobody.
		term := h.Leader().Term
		l.start(2)
		must.Do(t, gone.Campaign(t.Context()))
		l.propose(h, assign(h, l.hosts[1].self.ID))
		if got := h.Leader(); got.Term != term || !got.Self {
			t.Errorf("the removed node's candidacy made %+v of the leader of term %d", got, term)
		}
		must.Do(t, h.RemoveServer(t.Context(), l.hosts[1].self.ID, h.VoterLog().Last))
		if err := h.RemoveServer(t.Context(), h.self.ID, h.VoterLog().Last); !errors.Is(err, ErrLastVoter) {
			t.Errorf("the last voter: %v", err)
		}
	})
}

// A node that returns at a new address keeps its vote, and the voter set does not change.
func TestVoterKeepsVoteAtNewAddress(t *testing.T) {
	bubble(t, 3, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		moved := l.hosts[2]
		before := h.VoterLog()
		must.Do(t, moved.stop())
		moved.self.Address = netip.MustParseAddrPort("10.0.0.99:7950")
		l.start(2)
		l.propose(h, assign(h, l.hosts[1].self.ID)) // it is sent to the old address, for as long as that is known
		must.Do(t, h.AddNonvoter(t.Context(), moved.self))
		await1(t, "the moved node follows", func() bool {
			return moved.State().Assignments["web"].Owner == l.hosts[1].self.ID
		})
		if id, ok := h.InstanceAt(raft.ServerAddress(moved.self.Address.String())); !ok || id != moved.self.ID {
			t.Errorf("instance at the new address: %v, %v", id, ok)
		}
		if after := h.VoterLog(); !after.Equal(before) {
			t.Errorf("voters %+v, were %+v", after, before)
		}
		if err := l.hosts[1].stop(); err != nil { // now its vote is needed
			t.Fatal(err)
		}
		l.propose(h, assign(h, moved.self.ID))
	})
}

// A change of voters is refused if it is based on a set that is no longer the last one, however
// late it arrives, or if the configuration changes while it is in flight.
func TestChangeWithOutdatedVoterSetFails(t *testing.T) {
	bubble(t, 4, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		judged := h.VoterLog().Last
		must.Do(t, h.RemoveServer(t.Context(), l.hosts[3].self.ID, judged))
		if err := h.RemoveServer(t.Context(), l.hosts[2].self.ID, judged); !errors.Is(err, ErrVotersChanged) {
			t.Errorf("a removal judged by the set before: %v", err)
		}
		must.Do(t, h.AddNonvoter(t.Context(), l.hosts[3].self))
		if err := h.AddVoter(t.Context(), l.hosts[3].self, judged); !errors.Is(err, ErrVotersChanged) {
			t.Errorf("a vote judged by the set before: %v", err)
		}
		last := h.stores.voters.configs
		h.stores.voters.configs = last[:len(last)-1] // as if it had changed since it was read
		if err := h.AddVoter(t.Context(), l.hosts[3].self, h.VoterLog().Last); err == nil {
			t.Error("a vote over a configuration that is not the last")
		}
		h.stores.voters.configs = last
		if err := h.AddVoter(t.Context(), l.hosts[3].self, h.VoterLog().Last); err != nil {
			t.Errorf("judged by the last set: %v", err)
		}
	})
}

// The index of the current configuration stays correct after every kind of change to the log.
func TestCurrentConfigurationIndex(t *testing.T) {
	config := func(index uint64) *raft.Log {
		var c raft.Configuration
		for i := range 1 + index%3 {
			c.Servers = append(c.Servers, raft.Server{
				ID:      raft.ServerID(instance(byte('a' + i)).String()),
				Address: raft.ServerAddress(fmt.Sprint(index)),
			})
		}
		return &raft.Log{Index: index, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
	}
	command := func(index uint64) *raft.Log { return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand} }
	v := &voterTracker{}
	for _, step := range []struct {
		what string
		do   func()
		want uint64
	}{
		{"the first", func() { v.onStored([]*raft.Log{config(1), command(2), command(3)}) }, 1},
		{"another", func() { v.onStored([]*raft.Log{config(4), command(5), config(6)}) }, 6},
		{"cut off", func() { v.onDeleted(6, 6) }, 4},
		{"overwritten", func() { v.onStored([]*raft.Log{command(4)}) }, 1},
		{"once more", func() { v.onStored([]*raft.Log{command(5), config(6), command(7)}) }, 6},
		{"a snapshot behind it", func() {
			v.onSnapshot(raft.SnapshotMeta{Index: 7, Term: 1, ConfigurationIndex: 6})
		}, 6},
		{"compacted", func() { v.onDeleted(1, 7) }, 6},
		{"a snapshot before it", func() {
			v.onStored([]*raft.Log{command(8), config(9)})
			v.onSnapshot(raft.SnapshotMeta{Index: 8, Term: 1, ConfigurationIndex: 6})
		}, 9},
		{"cut off behind the snapshot", func() { v.onDeleted(9, 9) }, 6},
		{"the leader's snapshot", func() {
			v.onSnapshot(raft.SnapshotMeta{Index: 20, Term: 2, ConfigurationIndex: 15})
		}, 15},
	} {
		step.do()
		if got, err := v.configIndex(v.current().Last); err != nil || got != step.want {
			t.Fatalf("%s: in force is %d, %v; want %d", step.what, got, err, step.want)
		}
	}
}
