package raftlog

import (
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/diskhealth"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// A testDir is a data directory on the real disk.
type testDir struct {
	path     string
	hadState bool
}

func newDir(t *testing.T) *testDir { return &testDir{path: t.TempDir()} }

func (d *testDir) describe() Dir {
	markState := func() error {
		d.hadState = true
		return nil
	}
	return Dir{Path: d.path, HadState: d.hadState, MarkState: markState}
}

func (d *testDir) logFile() string { return d.describe().logFile() }

func (d *testDir) open() (*Stores, error) {
	return Open(d.describe(), nil, hclog.NewNullLogger(), diskhealth.NewMonitor(time.Second))
}

// reopen is like d.open, but fails the test on an error.
func reopen(t *testing.T, d *testDir) *Stores {
	t.Helper()
	return must.Get(d.open())(t)
}

// openAsDaemon opens the stores, and prepares them for a running node.
func openAsDaemon(d *testDir) (*Stores, error) {
	s, err := d.open()
	if err != nil {
		return nil, err
	}
	return s, s.Prepare(slog.New(slog.DiscardHandler))
}

func takeSnapshot(t *testing.T, s *Stores, term, index, at uint64, voters string, state *fsm.State) {
	t.Helper()
	_, trans := raft.NewInmemTransport("x")
	sink := must.Get(s.Snapshots.Create(raft.SnapshotVersionMax, index, term, raftlogtest.Configuration(voters), at, trans))(t)
	must.Do(t, WriteState(sink, state))
}
