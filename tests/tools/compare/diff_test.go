package main

import (
	"flag"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/fstest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/sim/decisionlog"
	"github.com/quorate/quorate/tests/testutil/must"
)

// recordRun returns the file that the simulators write for a run with one assignment of the given
// epoch, and a fence write for each deadline.
func recordRun(t *testing.T, epoch uint64, deadlines ...election.Instant) *fstest.MapFile {
	dir := t.TempDir()
	if err := flag.Set("decisions", dir); err != nil {
		t.Fatal(err)
	}
	id := fsm.InstanceID{1}
	st := &fsm.State{
		Nodes:       map[fsm.InstanceID]fsm.Node{id: {ID: id, Name: "n1"}},
		Assignments: map[string]fsm.Assignment{"web": {Owner: id, Epoch: epoch, Reason: fsm.ReasonMove}},
	}
	log := decisionlog.New()
	log.Committed(time.Second, st)
	log.Committed(2*time.Second, st) // unchanged, so not recorded
	for _, d := range deadlines {
		log.FenceSet(3*time.Second, 0, netip.MustParseAddr("10.0.0.200"), d)
	}
	log.Save(t, 7, "go test -seed 7")
	files := must.Get(filepath.Glob(dir + "/*"))(t)
	return &fstest.MapFile{Data: must.Get(os.ReadFile(files[0]))(t)}
}

func TestCompareLogs(t *testing.T) {
	const (
		assign = "1s assign web owner=n1 reason=move epoch=5"
		closed = "3s fence n1 10.0.0.200 closed deadline=0"
	)
	differs := func(base, other string) result {
		return result{differences: []difference{{"a", "go test -seed 7 -run '^TestCompareLogs$'", base, other}}}
	}
	run := recordRun(t, 5, 100, 0)
	for _, c := range []struct {
		name  string
		other fstest.MapFS
		want  result
	}{
		{"identical", fstest.MapFS{"a.gz": recordRun(t, 5, 100, 0)},
			result{identical: 1, assignments: 1, fenceWrites: 2}},
		{"added run", fstest.MapFS{"a.gz": run, "b.gz": run},
			result{identical: 1, assignments: 1, fenceWrites: 2, added: 1}},
		{"assignment and deadline", fstest.MapFS{"a.gz": recordRun(t, 6, 101, 0)},
			differs(assign, "1s assign web owner=n1 reason=move epoch=6")},
		{"deadline", fstest.MapFS{"a.gz": recordRun(t, 5, 100, 1)},
			differs(closed, "3s fence n1 10.0.0.200 open deadline=1")},
		{"shorter run", fstest.MapFS{"a.gz": recordRun(t, 5, 100)}, differs(closed, endOfRun)},
		{"longer run", fstest.MapFS{"a.gz": recordRun(t, 5, 100, 0, 0)}, differs(endOfRun, closed)},
		{"missing run", fstest.MapFS{}, differs(assign, missingRun)},
	} {
		got, err := compareLogs(fstest.MapFS{"a.gz": run}, c.other)
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: compareLogs() = %+v, %v; want %+v", c.name, got, err, c.want)
		}
	}
}

func TestCompareLogsRejectsUnusableLogs(t *testing.T) {
	run := recordRun(t, 5, 100)
	for name, logs := range map[string]fs.FS{
		"no runs":         fstest.MapFS{},
		"no fence writes": fstest.MapFS{"a.gz": recordRun(t, 5)},
		"truncated file":  fstest.MapFS{"a.gz": {Data: run.Data[:len(run.Data)-4]}},
	} {
		if got, err := compareLogs(logs, logs); err == nil {
			t.Errorf("%s: compareLogs() = %+v, want an error", name, got)
		}
	}
}
