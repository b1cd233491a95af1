package hooks

import (
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// TestFullFIFOQueueDoesNotBlock checks that Transition drops and logs a line when the queue for
// the FIFO is full. The lease loop calls Transition, so it must never wait for the writer.
func TestFullFIFOQueueDoesNotBlock(t *testing.T) {
	const excess = 5
	var log strings.Builder
	// Run is not started, so nothing drains the queue.
	n := NewNotifier(filepath.Join(t.TempDir(), "fifo"), func(fsm.Group) uint8 { return 150 },
		slog.New(slog.NewTextHandler(&log, nil)))
	var done atomic.Bool
	go func() {
		for range maxQueuedLines - len(n.lines) + excess {
			n.Transition(transition("web", backup, active))
		}
		done.Store(true)
	}()
	eventually.True(t, "Transition returns although the queue for the FIFO is full", 0, done.Load)

	if got := len(n.lines); got != maxQueuedLines {
		t.Errorf("after an overflow, %d lines are queued for the FIFO, want %d", got, maxQueuedLines)
	}
	if got := strings.Count(log.String(), "level=WARN"); got != excess {
		t.Errorf("logged %d warnings, want one for each of the %d dropped lines", got, excess)
	}
}
