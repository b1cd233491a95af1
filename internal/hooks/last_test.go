package hooks

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

func lastProgram(argv []string) core.RunHook {
	in := core.HookInput{Hook: core.HookDaemonStop}
	return core.RunHook{Group: "web", Argv: argv, Timeout: time.Hour, IsExpendable: true, HookInput: in}
}

func TestLastProgramsFollowThoseOfOtherGroups(t *testing.T) {
	r, rec := newRunner(t)
	r.abortTimeout = time.Hour
	r.Start(core.RunHook{Group: "db", Argv: rec.argv("sleep 0.2; echo backup >>$OUT"), Timeout: time.Hour})
	r.Close([]core.RunHook{lastProgram(rec.echo("last"))}, time.Hour)
	if got, want := rec.lines(), []string{"backup", "last web -stop"}; !slices.Equal(got, want) {
		t.Errorf("the hooks wrote %q, want %q", got, want)
	}
}

func TestHangingLastProgramIsCutShort(t *testing.T) {
	r, rec := newRunner(t)
	r.opt.IsHostStopping = func() bool { return false }
	last := []core.RunHook{lastProgram(rec.argv("sleep 3600")), lastProgram(rec.echo("skipped"))}
	r.Close(last, 100*time.Millisecond)
	for range last {
		if err := rec.result(t).Err; !errors.Is(err, errCutShort) {
			t.Errorf("the result of a last program = %v, want %v", err, errCutShort)
		}
	}
	if got := rec.lines(); got != nil {
		t.Errorf("the program after the hanging one wrote %q, want it skipped", got)
	}
}
