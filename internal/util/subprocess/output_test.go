package subprocess

import (
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestOutputSurvivesStall checks that output is kept if the timeout expires before any of it was
// read, and that a writer that stays open does not block finish.
func TestOutputSurvivesStall(t *testing.T) {
	pipe, w, err := os.Pipe()
	must.Do(t, err)
	defer w.Close()
	must.Get(w.WriteString("no disk\n"))(t)
	must.Do(t, pipe.SetReadDeadline(time.Unix(1, 0)))
	if got := readOutput(pipe).finish(-time.Second); got != "no disk\n" {
		t.Errorf("finish() with an expired timeout = %q, want the unread output %q", got, "no disk\n")
	}
}
