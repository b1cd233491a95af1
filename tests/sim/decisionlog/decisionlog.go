// Package decisionlog records the committed assignments and the fence writes of a simulated run, so
// that tests/tools/compare can compare two commits. It records only if the test binary has the flag
// -decisions.
//
// Each run becomes one gzipped text file. The first line is the command that replays the run, and
// each further line is one decision:
//
//	1.5s assign web owner=n2 reason=owner-lost epoch=17
//	1.7s fence n2 10.0.0.200 open deadline=3601950000000
//
// The format must stay the same, because commits with different formats cannot be compared.
package decisionlog

import (
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

var dir = flag.String("decisions", "", "write the assignments and fence writes of each run to this directory")

// A Log holds the decisions of one run. A nil Log records nothing.
type Log struct {
	text     bytes.Buffer
	assigned map[string]fsm.Assignment // of the last committed state
}

// New returns an empty Log, or nil without the flag -decisions.
func New() *Log {
	if *dir == "" {
		return nil
	}
	return &Log{}
}

// Committed records the assignments that have changed since the previous committed state.
func (l *Log) Committed(now time.Duration, st *fsm.State) {
	if l == nil {
		return
	}
	for _, group := range slices.Sorted(maps.Keys(st.Assignments)) {
		if a := st.Assignments[group]; a != l.assigned[group] {
			fmt.Fprintf(&l.text, "%v assign %s owner=%s reason=%v epoch=%d\n",
				now, group, st.NameOf(a.Owner), a.Reason, a.Epoch)
		}
	}
	l.assigned = st.Assignments
}

// FenceSet records that the node with the given index has written a deadline, on its lease clock,
// to its fence. A zero deadline closes the fence.
func (l *Log) FenceSet(now time.Duration, node int, addr netip.Addr, deadline election.Instant) {
	state := "open"
	if deadline == 0 {
		state = "closed"
	}
	l.fence(now, node, addr, state, deadline)
}

// FenceDeleted records that the node with the given index has deleted a fence entry.
func (l *Log) FenceDeleted(now time.Duration, node int, addr netip.Addr) {
	l.fence(now, node, addr, "deleted", 0)
}

// Blocklisted records that the node with the given index has added an address to the fence's
// blocklist, or removed one.
func (l *Log) Blocklisted(now time.Duration, node int, addr netip.Addr, on bool) {
	state := "unblocked"
	if on {
		state = "blocked"
	}
	l.fence(now, node, addr, state, 0)
}

func (l *Log) fence(now time.Duration, node int, addr netip.Addr, state string, deadline election.Instant) {
	if l != nil {
		fmt.Fprintf(&l.text, "%v fence n%d %v %s deadline=%d\n", now, node+1, addr, state, int64(deadline))
	}
}

// A Test is the part of testing.T that Save needs.
type Test interface {
	Name() string
	Errorf(format string, args ...any)
}

// Save writes the log of a finished run of t. replay is the go test command that repeats the run,
// without the flag -run.
func (l *Log) Save(t Test, seed uint64, replay string) {
	if l == nil {
		return
	}
	var file bytes.Buffer
	z, _ := gzip.NewWriterLevel(&file, gzip.BestSpeed) // fails only for an invalid level
	fmt.Fprintf(z, "%s -run '^%s$'\n", replay, quoteTestName(t.Name()))
	_, writeErr := z.Write(l.text.Bytes())
	closeErr := z.Close()
	fileErr := os.WriteFile(filepath.Join(*dir, fileName(t.Name(), seed)), file.Bytes(), 0o644)
	if err := errors.Join(writeErr, closeErr, fileErr); err != nil {
		t.Errorf("save the decisions of seed %d: %v", seed, err)
	}
}

// quoteTestName escapes a test's name for the flag -run, inside single quotes of the shell.
func quoteTestName(name string) string {
	return strings.NewReplacer("/", "$/^", "'", `'\''`).Replace(regexp.QuoteMeta(name))
}

var (
	savedMu sync.Mutex
	saved   = map[string]int{} // number of saved runs by test and seed
)

// fileName returns TEST@SEED.N.gz, where N counts the runs of a test that uses a seed repeatedly.
func fileName(test string, seed uint64) string {
	run := fmt.Sprintf("%s@%d", url.PathEscape(test), seed)
	savedMu.Lock()
	defer savedMu.Unlock()
	saved[run]++
	return fmt.Sprintf("%s.%d.gz", run, saved[run])
}
