package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func TestStoresLoadExistingState(t *testing.T) {
	type want struct {
		voters  election.VoterLog
		atStart election.StartupLogPosition
		has     bool
		live    election.VoterLog // before the restart, if not zero
	}
	tests := []struct {
		name string
		fill func(*testing.T, *Stores) error
		want want
	}{
		{"empty", func(*testing.T, *Stores) error { return nil }, want{}},
		{"only a term", func(_ *testing.T, s *Stores) error { return s.Stable.SetUint64([]byte(KeyCurrentTerm), 7) },
			want{has: true}},
		{"log only", func(_ *testing.T, s *Stores) error {
			return s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abc"), raftlogtest.Command(2, 2), raftlogtest.Members(2, 3, "abcd"), raftlogtest.Noop(3, 4)})
		}, want{
			election.VoterLog{Last: raftlogtest.VoterSet(2, 3, "abcd"), Previous: raftlogtest.VoterSet(1, 1, "abc")},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 3}, true, election.VoterLog{}}},
		{"truncated", func(_ *testing.T, s *Stores) error {
			return errors.Join(s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abcd"), raftlogtest.Command(1, 2), raftlogtest.Members(2, 3, "abc"),
				raftlogtest.Command(2, 4)}),
				s.Log.DeleteRange(3, 4))
		}, want{
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abcd")},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 1},
			true,
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abcd")},
		}},
		{"compacted", func(t *testing.T, s *Stores) error {
			err := s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abc"), raftlogtest.Command(2, 2), raftlogtest.Noop(3, 3), raftlogtest.Noop(3, 4)})
			takeSnapshot(t, s, 3, 3, 1, "abc", &fsm.State{Level: fsm.Level, Index: 2, Term: 2})
			return errors.Join(err, s.Log.DeleteRange(1, 3))
		}, want{
			election.VoterLog{Last: raftlogtest.VoterSet(3, 1, "abc"), LastCommitted: true},
			election.StartupLogPosition{LastCommand: 2, LastTerm: 3},
			true,
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true},
		}},
		{"compacted, with a change after the snapshot", func(t *testing.T, s *Stores) error {
			err := s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abc"), raftlogtest.Command(2, 2), raftlogtest.Noop(3, 3)})
			takeSnapshot(t, s, 3, 3, 1, "abc", &fsm.State{Level: fsm.Level, Index: 2, Term: 2})
			return errors.Join(err, s.Log.DeleteRange(1, 3),
				s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(3, 4, "abcd"), raftlogtest.Command(4, 5)}))
		}, want{
			election.VoterLog{Last: raftlogtest.VoterSet(3, 4, "abcd"), Previous: raftlogtest.VoterSet(3, 1, "abc")},
			election.StartupLogPosition{LastCommand: 5, LastTerm: 4},
			true,
			election.VoterLog{Last: raftlogtest.VoterSet(3, 4, "abcd"), Previous: raftlogtest.VoterSet(1, 1, "abc")},
		}},
		{"the leader's snapshot over a diverged log", func(t *testing.T, s *Stores) error {
			err := s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abcd"), raftlogtest.Command(1, 2), raftlogtest.Command(2, 3),
				raftlogtest.Members(2, 4, "abc"), raftlogtest.Command(2, 5)})
			takeSnapshot(t, s, 3, 3, 1, "abcd", &fsm.State{Level: fsm.Level, Index: 3, Term: 3})
			return err
		}, want{
			election.VoterLog{Last: raftlogtest.VoterSet(3, 1, "abcd"), LastCommitted: true},
			election.StartupLogPosition{LastCommand: 3, LastTerm: 3},
			true,
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abcd"), LastCommitted: true},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d := newDir(t)
			s := reopen(t, d)
			must.Do(t, errors.Join(tt.fill(t, s), s.Close()))
			if got := s.Voters.Current(); !tt.want.live.Last.IsZero() && !got.Equal(tt.want.live) {
				t.Errorf("voter log before the restart:\n got %+v\nwant %+v", got, tt.want.live)
			}
			s = reopen(t, d)
			defer s.Close()
			if got := s.Voters.Current(); !got.Equal(tt.want.voters) {
				t.Errorf("voter log after the restart:\n got %+v\nwant %+v", got, tt.want.voters)
			}
			if s.AtStart != tt.want.atStart {
				t.Errorf("LogAtStart after the restart = %+v, want %+v", s.AtStart, tt.want.atStart)
			}
			if got := s.hasState.Load(); got != tt.want.has {
				t.Errorf("hasState after the restart = %v, want %v", got, tt.want.has)
			}
		})
	}
}

func TestLostLogIsRefused(t *testing.T) {
	d := newDir(t)
	s := reopen(t, d)
	must.Do(t, errors.Join(s.Log.StoreLog(raftlogtest.Members(1, 1, "abc")), s.Close(),
		os.Remove(d.logFile())))
	_, err := d.open()
	if err == nil || !strings.Contains(err.Error(), "delete the whole directory") {
		t.Errorf("Open() after the log was deleted = %v, want an error that advises deleting the whole directory",
			err)
	}
}

// A truncated log file either opens with all its entries, because only free space was lost, or is
// rejected with advice.
func TestTruncatedLogFile(t *testing.T) {
	d := newDir(t)
	s := reopen(t, d)
	const entries = 60
	for i := uint64(1); i <= entries; i++ {
		e := raftlogtest.Command(2, i)
		e.Data = make([]byte, 1000)
		must.Do(t, s.Log.StoreLog(e))
	}
	file := d.logFile()
	whole, err := os.ReadFile(file)
	must.Do(t, errors.Join(err, s.Close()))
	opened := 0
	refused := 0
	for size := 1; size < len(whole); size += 4096/2 + 1 {
		must.Do(t, os.WriteFile(file, whole[:size], 0o600))
		s, err := d.open()
		switch {
		case err != nil && !strings.Contains(err.Error(), "delete the whole directory"):
			t.Errorf("log truncated to %d of %d bytes: Open() = %v, want advice to delete the whole directory",
				size, len(whole), err)
		case err != nil:
			refused++
		default:
			opened++
			last, err := s.Log.LastIndex()
			if err := errors.Join(err, s.Log.StoreLog(raftlogtest.Command(3, entries+1)), s.Close()); err != nil ||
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
			d := newDir(t)
			s := reopen(t, d)
			for i := tt.first; i <= tt.last && i > 0; i++ {
				must.Do(t, s.Log.StoreLog(raftlogtest.Command(2, i)))
			}
			takeSnapshot(t, s, 2, 10, 1, "abc", &fsm.State{Level: fsm.Level, Index: 10, Term: 2})
			takeSnapshot(t, s, 2, 20, 1, "abc", &fsm.State{Level: fsm.Level, Index: 20, Term: 2})
			list, err := s.Snapshots.List()
			if err != nil || len(list) != 2 || list[0].Index != 20 {
				t.Fatalf("List() = %v, %v; want 2 snapshots, the newest at index 20", list, err)
			}
			must.Do(t, errors.Join(s.Close(),
				os.WriteFile(filepath.Join(d.path, "snapshots", list[0].ID, "state.bin"), []byte("x"), 0o600)))
			s, err = d.open()
			switch {
			case tt.want == 0 && err == nil:
				t.Errorf("Open() succeeded with StartupLogPosition %+v, want an error because entries are missing",
					s.AtStart)
			case tt.want == 0 && !strings.Contains(err.Error(), "delete the whole directory"):
				t.Errorf("Open() = %v, want advice to delete the whole directory", err)
			case tt.want != 0 && err != nil:
				t.Errorf("Open() = %v, want it to skip the corrupt snapshot", err)
			case tt.want != 0 && s.AtStart.LastCommand != tt.want:
				t.Errorf("StartupLogPosition = %+v, want LastCommand %d", s.AtStart, tt.want)
			}
			if err == nil {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
