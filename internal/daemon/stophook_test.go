package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/protocol"
)

func TestStopHooks(t *testing.T) {
	const both = "own web stop shutdown\nall web stop shutdown\n"
	for name, tt := range map[string]struct {
		role     fsm.Role
		isShadow bool
		used     time.Duration // by the expendable hooks that ran earlier in the stop
		want     string
	}{
		"member":       {role: fsm.Member, want: both},
		"witness":      {role: fsm.Witness},
		"shadow mode":  {role: fsm.Member, isShadow: true},
		"no time left": {role: fsm.Member, used: protocol.ExpendableStopTimeout, want: both},
	} {
		out := filepath.Join(t.TempDir(), "out")
		failAfterEcho := func(word string) fsm.Hooks {
			script := fmt.Sprintf("echo %s $QUORATE_GROUP $QUORATE_STATE $QUORATE_REASON >>$0; exit 1", word)
			return fsm.Hooks{Stop: []string{"/bin/sh", "-c", script, out}, Timeout: time.Minute}
		}
		doc := fsm.Document{Groups: []fsm.Group{{Name: "web", Hooks: failAfterEcho("own")}}, Hooks: failAfterEcho("all")}
		cfg := &config.Config{Node: "n1", Role: tt.role, Document: doc}
		n := &node{cfg: cfg, services: newChecksAndHooks(cfg, nil, discardEvent, slog.New(slog.DiscardHandler))}
		if !tt.isShadow {
			n.services.listStopHooks = n.listStopHooks
		}
		n.services.expendableTime = tt.used
		if tt.used > 0 {
			n.services.hooks.CutShortExpendable()
		}
		n.services.startHooks(t.Context())()
		if got, _ := os.ReadFile(out); string(got) != tt.want {
			t.Errorf("%s: the stop hooks wrote %q, want %q", name, got, tt.want)
		}
	}
}

func discardEvent(core.Event) {}
