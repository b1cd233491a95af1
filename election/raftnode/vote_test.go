package raftnode

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A dyingStore loses power after a given number of writes.
type dyingStore struct {
	raft.StableStore
	armed      atomic.Bool
	writesLeft atomic.Int32 // counts only while armed is set
}

func (s *dyingStore) write(do func() error) error {
	if s.armed.Load() && s.writesLeft.Add(-1) < 0 {
		return errors.New("the power is off")
	}
	return do()
}

func (s *dyingStore) Set(k, v []byte) error {
	return s.write(func() error { return s.StableStore.Set(k, v) })
}

func (s *dyingStore) SetUint64(k []byte, v uint64) error {
	return s.write(func() error { return s.StableStore.SetUint64(k, v) })
}

// TestHalfStoredVote cuts the power of a voter after each of the three writes of a vote. The voter's
// previous candidate lacks a committed entry, and must not win the election that follows.
func TestHalfStoredVote(t *testing.T) {
	for writes := range int32(4) {
		t.Run(fmt.Sprintf("%d writes", writes), func(t *testing.T) {
			withLAN(t, 3, func(t *testing.T, l *lan) { cutPowerDuringVote(t, l, writes) })
		})
	}
}

func cutPowerDuringVote(t *testing.T, l *lan, writes int32) {
	stale, leader, voter := l.hosts[0], l.hosts[1], l.hosts[2]
	disk := &dyingStore{StableStore: voter.term}
	voter.term = disk
	l.form() // the voter's last vote is for n1
	must.Do(t, voter.stop())
	must.Do(t, leader.Campaign(t.Context())) // n2 wins with the vote of n1
	waitUntil(t, "n2 leads", func() bool { return leader.Leader().Self })
	time.Sleep(100 * time.Millisecond)
	l.start(2)
	must.Do(t, stale.stop())
	time.Sleep(100 * time.Millisecond)
	l.propose(leader, fsm.Command{Drain: &fsm.Drain{Node: stale.self.ID, Drained: true}})
	time.Sleep(100 * time.Millisecond)

	must.Do(t, leader.stop())
	disk.writesLeft.Store(writes)
	disk.armed.Store(true)
	must.Do(t, voter.Campaign(t.Context()))
	time.Sleep(50 * time.Millisecond)
	must.Do(t, voter.stop())
	disk.armed.Store(false)

	l.start(2)
	l.start(0)
	must.Do(t, stale.Campaign(t.Context()))
	next := l.leaderExcept(leader)
	time.Sleep(time.Second)
	if !next.State().Drained[stale.self.ID] {
		t.Errorf("%s leads term %d without the committed drain, want a leader that has it",
			next.self.Name, next.Leader().Term)
	}
}
