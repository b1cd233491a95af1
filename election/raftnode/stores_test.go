package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// reopen opens the stores in a directory on the real disk, and fails the test if
// that fails.
func reopen(t *testing.T, d *DataDir) *stores {
	t.Helper()
	return must.Get(openStores(d, nil, newRaftLogger(discardLogger()),
		newDiskMonitor(time.Second, func(DiskHealth) {})))(t)
}

func command(term, index uint64) *raft.Log {
	return &raft.Log{Term: term, Index: index, Type: raft.LogCommand, Data: []byte("{}")}
}

func takeSnapshot(t *testing.T, s *stores, term, index, at uint64, voters string, state *fsm.State) {
	t.Helper()
	_, trans := raft.NewInmemTransport("x")
	sink := must.Get(s.snaps.Create(raft.SnapshotVersionMax, index, term, configuration(voters), at, trans))(t)
	must.Do(t, (stateSnapshot{state}).Persist(sink))
}

func TestStoresLoadExistingState(t *testing.T) {
	type want struct {
		voters  election.VoterLog
		atStart election.StartupLogPosition
		has     bool
		live    election.VoterLog // before the restart, if not zero
	}
	tests := []struct {
		name string
		fill func(*testing.T, *stores) error
		want want
	}{
		{"empty", func(*testing.T, *stores) error { return nil }, want{}},
		{"only a term", func(_ *testing.T, s *stores) error { return s.stable.SetUint64([]byte(keyCurrentTerm), 7) },
			want{has: true}},
		{"log only", func(_ *testing.T, s *stores) error {
			return s.log.StoreLogs([]*raft.Log{members(1, 1, "abc"), command(2, 2), members(2, 3, "abcd"), noop(3, 4)})
		}, want{
			election.VoterLog{Last: set(2, 3, "abcd"), Previous: set(1, 1, "abc")},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 3}, true, election.VoterLog{}}},
		{"truncated", func(_ *testing.T, s *stores) error {
			return errors.Join(s.log.StoreLogs([]*raft.Log{members(1, 1, "abcd"), command(1, 2), members(2, 3, "abc"),
				command(2, 4)}),
				s.log.DeleteRange(3, 4))
		}, want{
			election.VoterLog{Last: set(1, 1, "abcd")},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 1},
			true,
			election.VoterLog{Last: set(1, 1, "abcd")},
		}},
		{"compacted", func(t *testing.T, s *stores) error {
			err := s.log.StoreLogs([]*raft.Log{members(1, 1, "abc"), command(2, 2), noop(3, 3), noop(3, 4)})
			takeSnapshot(t, s, 3, 3, 1, "abc", &fsm.State{Index: 2, Term: 2})
			return errors.Join(err, s.log.DeleteRange(1, 3))
		}, want{
			election.VoterLog{Last: set(3, 1, "abc"), LastCommitted: true},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 3},
			true,
			election.VoterLog{Last: set(1, 1, "abc"), LastCommitted: true},
		}},
		{"compacted, with a change after the snapshot", func(t *testing.T, s *stores) error {
			err := s.log.StoreLogs([]*raft.Log{members(1, 1, "abc"), command(2, 2), noop(3, 3)})
			takeSnapshot(t, s, 3, 3, 1, "abc", &fsm.State{Index: 2, Term: 2})
			return errors.Join(err, s.log.DeleteRange(1, 3),
				s.log.StoreLogs([]*raft.Log{members(3, 4, "abcd"), command(4, 5)}))
		}, want{
			election.VoterLog{Last: set(3, 4, "abcd"), Previous: set(3, 1, "abc")},
			election.StartupLogPosition{LastCommand: 5, LastTerm: 4},
			true,
			election.VoterLog{Last: set(3, 4, "abcd"), Previous: set(1, 1, "abc")},
		}},
		{"the leader's snapshot over a diverged log", func(t *testing.T, s *stores) error {
			err := s.log.StoreLogs([]*raft.Log{members(1, 1, "abcd"), command(1, 2), command(2, 3),
				members(2, 4, "abc"), command(2, 5)})
			takeSnapshot(t, s, 3, 3, 1, "abcd", &fsm.State{Index: 3, Term: 3})
			return err
		}, want{
			election.VoterLog{Last: set(3, 1, "abcd"), LastCommitted: true},
			election.StartupLogPosition{LastCommand: 3, LastTerm: 3},
			true,
			election.VoterLog{Last: set(1, 1, "abcd"), LastCommitted: true},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d := openDir(t, t.TempDir())
			s := reopen(t, d)
			must.Do(t, errors.Join(tt.fill(t, s), s.close()))
			if got := s.voters.current(); !tt.want.live.Last.IsZero() && !got.Equal(tt.want.live) {
				t.Errorf("voter log before the restart:\n got %+v\nwant %+v", got, tt.want.live)
			}
			s = reopen(t, d)
			defer s.close()
			if got := s.voters.current(); !got.Equal(tt.want.voters) {
				t.Errorf("voter log after the restart:\n got %+v\nwant %+v", got, tt.want.voters)
			}
			if s.atStart != tt.want.atStart {
				t.Errorf("LogAtStart after the restart = %+v, want %+v", s.atStart, tt.want.atStart)
			}
			if got := s.hasState.Load(); got != tt.want.has {
				t.Errorf("hasState after the restart = %v, want %v", got, tt.want.has)
			}
		})
	}
}

func TestLostLogIsRefused(t *testing.T) {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	must.Do(t, errors.Join(s.log.StoreLog(members(1, 1, "abc")), s.close(),
		os.Remove(filepath.Join(d.Path(), fileLog))))
	_, err := openStores(d, nil, newRaftLogger(discardLogger()), newDiskMonitor(time.Second, func(DiskHealth) {}))
	if err == nil || !strings.Contains(err.Error(), "delete the whole directory") {
		t.Errorf("openStores() after the log was deleted = %v, want an error that advises deleting the whole directory",
			err)
	}
}

// A truncated log file either opens with all its entries, because only free space was lost, or is
// rejected with advice.
func TestTruncatedLogFile(t *testing.T) {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	const entries = 60
	for i := uint64(1); i <= entries; i++ {
		e := command(2, i)
		e.Data = make([]byte, 1000)
		must.Do(t, s.log.StoreLog(e))
	}
	file := filepath.Join(d.Path(), fileLog)
	whole, err := os.ReadFile(file)
	must.Do(t, errors.Join(err, s.close()))
	opened := 0
	refused := 0
	for size := 1; size < len(whole); size += 4096/2 + 1 {
		must.Do(t, os.WriteFile(file, whole[:size], 0o600))
		s, err := openStores(d, nil, newRaftLogger(discardLogger()), newDiskMonitor(time.Second, func(DiskHealth) {}))
		switch {
		case err != nil && !strings.Contains(err.Error(), "delete the whole directory"):
			t.Errorf("log truncated to %d of %d bytes: openStores() = %v, want advice to delete the whole directory",
				size, len(whole), err)
		case err != nil:
			refused++
		default:
			opened++
			last, err := s.log.LastIndex()
			if err := errors.Join(err, s.log.StoreLog(command(3, entries+1)), s.close()); err != nil ||
				last != entries {
				t.Errorf("log truncated to %d of %d bytes: opened with %d of %d entries and error %v, want all entries and no error",
					size, len(whole), last, entries, err)
			}
		}
	}
	if opened == 0 || refused == 0 {
		t.Errorf("%d truncated logs were opened and %d rejected, want at least one of each", opened, refused)
	}
}

// A corrupt snapshot is skipped if the log still has all its entries. Otherwise the data directory
// is rejected.
func TestDamagedSnapshot(t *testing.T) {
	for name, tt := range map[string]struct {
		first, last uint64 // the bounds of the log; zero if it is empty
		want        uint64 // StartupLogPosition.LastCommand; zero if the directory must be rejected
	}{
		"the log has all entries":         {11, 22, 22},
		"the log has earlier entries too": {5, 22, 22},
		"the log begins later":            {12, 22, 0},
		"the log ends earlier":            {5, 19, 0},
		"the log is empty":                {0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			d := openDir(t, t.TempDir())
			s := reopen(t, d)
			for i := tt.first; i <= tt.last && i > 0; i++ {
				must.Do(t, s.log.StoreLog(command(2, i)))
			}
			takeSnapshot(t, s, 2, 10, 1, "abc", &fsm.State{Index: 10, Term: 2})
			takeSnapshot(t, s, 2, 20, 1, "abc", &fsm.State{Index: 20, Term: 2})
			list, err := s.snaps.List()
			if err != nil || len(list) != 2 || list[0].Index != 20 {
				t.Fatalf("List() = %v, %v; want 2 snapshots, the newest at index 20", list, err)
			}
			must.Do(t, errors.Join(s.close(),
				os.WriteFile(filepath.Join(d.Path(), "snapshots", list[0].ID, "state.bin"), []byte("x"), 0o600)))
			s, err = openStores(d, nil, newRaftLogger(discardLogger()),
				newDiskMonitor(time.Second, func(DiskHealth) {}))
			switch {
			case tt.want == 0 && err == nil:
				t.Errorf("openStores() succeeded with StartupLogPosition %+v, want an error because entries are missing",
					s.atStart)
			case tt.want == 0 && !strings.Contains(err.Error(), "delete the whole directory"):
				t.Errorf("openStores() = %v, want advice to delete the whole directory", err)
			case tt.want != 0 && err != nil:
				t.Errorf("openStores() = %v, want it to skip the corrupt snapshot", err)
			case tt.want != 0 && s.atStart.LastCommand != tt.want:
				t.Errorf("StartupLogPosition = %+v, want LastCommand %d", s.atStart, tt.want)
			}
			if err == nil {
				if err := s.close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
