package raftnode

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeLeader sends scripted Raft requests to one follower, the third host.
type fakeLeader struct {
	*raft.InmemTransport
	t  *testing.T
	l  *lan
	to *host
}

// withFakeLeader runs f against one follower, which starts without state.
func withFakeLeader(t *testing.T, disk func(*lan), f func(s *fakeLeader)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := newLAN(t, 3)
		disk(l)
		to := l.start(2)
		addr := raft.ServerAddress(to.self.Address.String())
		_, trans := raft.NewInmemTransport("10.0.0.1:7950")
		trans.Connect(addr, l.trans[addr])
		f(&fakeLeader{trans, t, l, to})
		if err := to.stop(); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
	})
}

func healthyDisk(*lan) {}

func (fl *fakeLeader) header() raft.RPCHeader {
	leader := fl.l.hosts[0].self
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(leader.ID.String()),
		Addr:            []byte(leader.Address.String()),
	}
}

// members returns a configuration with the given hosts as voters.
func (fl *fakeLeader) members(hosts ...int) (c raft.Configuration) {
	for _, i := range hosts {
		self := fl.l.hosts[i].self
		c.Servers = append(c.Servers, raft.Server{
			ID:      raft.ServerID(self.ID.String()),
			Address: raft.ServerAddress(self.Address.String()),
		})
	}
	return c
}

// log returns the entries 1 to last of term 1. The first makes three hosts voters, and the entry
// with index at removes the second host.
func (fl *fakeLeader) log(last, at uint64) (entries []*raft.Log) {
	data := must.Get(fsm.Command{Lead: &fsm.Lead{Node: fl.l.hosts[0].self.ID}}.Encode())(fl.t)
	for i := uint64(1); i <= last; i++ {
		e := &raft.Log{Index: i, Term: 1, Type: raft.LogCommand, Data: data}
		switch i {
		case 1:
			e.Type = raft.LogConfiguration
			e.Data = raft.EncodeConfiguration(fl.members(0, 1, 2))
		case at:
			e.Type = raft.LogConfiguration
			e.Data = raft.EncodeConfiguration(fl.members(0, 2))
		}
		entries = append(entries, e)
	}
	return entries
}

// entries returns an AppendEntries request for entries of term 1.
func (fl *fakeLeader) entries(term, commit uint64, entries []*raft.Log) *raft.AppendEntriesRequest {
	a := &raft.AppendEntriesRequest{RPCHeader: fl.header(), Term: term, LeaderCommitIndex: commit, Entries: entries}
	if a.PrevLogEntry = entries[0].Index - 1; a.PrevLogEntry > 0 {
		a.PrevLogTerm = 1
	}
	return a
}

func (fl *fakeLeader) send(a *raft.AppendEntriesRequest) error {
	var r raft.AppendEntriesResponse
	err := fl.AppendEntries(fl.to.local.id, raft.ServerAddress(fl.to.self.Address.String()), a, &r)
	if err == nil && !r.Success {
		err = errors.New("the follower rejected the AppendEntries request")
	}
	return err
}

// snapshot sends a snapshot with the configuration of entry 1, and returns the response.
func (fl *fakeLeader) snapshot(term, lastIndex, lastTerm uint64) raft.InstallSnapshotResponse {
	fl.t.Helper()
	state := must.Get((&fsm.State{Level: fsm.Level, Index: lastIndex, Term: lastTerm}).Encode())(fl.t)
	data := bytes.NewReader(state)
	var r raft.InstallSnapshotResponse
	must.Do(fl.t, fl.InstallSnapshot(fl.to.local.id, raft.ServerAddress(fl.to.self.Address.String()),
		&raft.InstallSnapshotRequest{
			RPCHeader:          fl.header(),
			SnapshotVersion:    raft.SnapshotVersionMax,
			Term:               term,
			LastLogIndex:       lastIndex,
			LastLogTerm:        lastTerm,
			Configuration:      raft.EncodeConfiguration(fl.members(0, 1, 2)),
			ConfigurationIndex: 1,
			Size:               data.Size(),
		}, &r, data))
	if data.Len() > 0 {
		fl.t.Errorf("InstallSnapshot left %d bytes of the snapshot unread, want 0", data.Len())
	}
	return r
}

// A snapshot with nothing new rolls back neither the state nor the membership, and is acknowledged
// to the leader. A snapshot with new entries is installed as usual.
func TestRedundantSnapshotIsSkipped(t *testing.T) {
	for _, tt := range []struct {
		name                  string
		term, commit          uint64 // the node has five entries, of which the fourth changes the members
		compacted             uint64 // the last compacted index
		newer, lastIndex, end uint64 // the term of the snapshot's sender, and the index and term of its last entry
		success               bool
		applied, nowTerm      uint64
		members               int
	}{
		{"applied", 1, 5, 2, 1, 2, 1, true, 5, 1, 2},
		{"ends at the last applied entry", 1, 5, 5, 1, 5, 1, true, 5, 1, 2},
		{"in the log and not applied", 1, 1, 0, 1, 3, 1, true, 1, 1, 2},
		{"from the leader of a newer term", 1, 5, 0, 4, 2, 1, true, 5, 4, 2},
		{"from the leader of an older term", 3, 5, 0, 1, 2, 1, false, 5, 3, 2},
		{"new, from the leader of an older term", 3, 5, 0, 1, 9, 1, false, 5, 3, 2},
		{"beyond the end of the log", 1, 5, 0, 1, 9, 1, true, 9, 1, 3},
		{"replaces an entry of another leader", 1, 1, 0, 2, 3, 2, true, 3, 2, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withFakeLeader(t, healthyDisk, func(s *fakeLeader) {
				must.Do(t, s.send(s.entries(tt.term, tt.commit, s.log(5, 4))))
				must.Do(t, s.to.log.DeleteRange(1, tt.compacted))
				got := s.snapshot(tt.newer, tt.lastIndex, tt.end)
				if got.Success != tt.success || got.Term != tt.nowTerm {
					t.Errorf("InstallSnapshot response has success %v and term %d, want %v and %d",
						got.Success, got.Term, tt.success, tt.nowTerm)
				}
				r := s.to.local.raft.Load()
				if r.AppliedIndex() != tt.applied || r.CurrentTerm() != tt.nowTerm {
					t.Errorf("after the snapshot, applied index = %d and term = %d, want %d and %d",
						r.AppliedIndex(), r.CurrentTerm(), tt.applied, tt.nowTerm)
				}
				if got := len(s.to.local.servers()); got != tt.members {
					t.Errorf("after the snapshot, the configuration has %d members, want %d", got, tt.members)
				}
				synctest.Wait()
				if got := s.to.State().Index; tt.applied == 5 && got != 5 {
					t.Errorf("after the snapshot, State().Index = %d, want still 5", got)
				}
			})
		})
	}
}

// A snapshot is compared with the log after all earlier requests are processed, not when it
// arrives.
func TestSnapshotIsCheckedAfterQueuedEntries(t *testing.T) {
	var f *faultyStore
	withFakeLeader(t, func(l *lan) { f = onFaultyDisk(l, 2) }, func(s *fakeLeader) {
		log := s.log(5, 5)
		must.Do(t, s.send(s.entries(1, 3, log[:3])))
		hang := make(chan struct{})
		f.set(hang, nil)
		stored := make(chan error, 1)
		go func() { stored <- s.send(s.entries(1, 5, log[3:])) }()
		time.Sleep(10 * time.Millisecond) // the main loop waits for the disk
		time.AfterFunc(10*time.Millisecond, func() { f.set(nil, nil); close(hang) })
		if got := s.snapshot(1, 4, 1); !got.Success {
			t.Errorf("InstallSnapshot response = %+v, want success", got)
		}
		if err := <-stored; err != nil {
			t.Error(err)
		}
		if got, applied := len(s.to.local.servers()), s.to.local.raft.Load().AppliedIndex(); got != 2 || applied != 5 {
			t.Errorf("after the snapshot, the node has %d members and applied index %d, want 2 and 5", got, applied)
		}
	})
}
