package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
)

func TestHookPriority(t *testing.T) {
	g := fsm.Group{Priority: map[string]uint8{"n1": 150}, VRRP: fsm.VRRP{ID: 1, Priority: 200}}
	for name, c := range map[string]struct {
		node     string
		election config.Election
		want     uint8
	}{
		"node with a priority":    {"n1", config.ElectRaft, 150},
		"node without a priority": {"n2", config.ElectRaft, 100},
		"standalone router":       {"n1", config.ElectVRRP, 200},
	} {
		if got := hookPriorityFunc(&config.Config{Node: c.node, Election: c.election})(g); got != c.want {
			t.Errorf("%s: the priority passed to hooks = %d, want %d", name, got, c.want)
		}
	}
}

// The results of health checks and hooks become events,
// and the shutdown waits for the last hooks.
func TestChecksAndHooks(t *testing.T) {
	dir := t.TempDir()
	out := filepath.Join(dir, "out")
	events := make(chan core.Event, 16)
	services := newChecksAndHooks(&config.Config{Cluster: "prod", Node: "n1", FIFO: filepath.Join(dir, "fifo")}, nil,
		func(ev core.Event) { events <- ev }, slog.New(slog.DiscardHandler))
	stopHooks := services.startHooks(t.Context())
	ctx, cancel := context.WithCancel(t.Context())
	checked := make(chan error, 1)
	go func() { checked <- services.checks.Run(ctx) }()

	doc := fsm.Document{
		Revision: 1,
		Groups:   []fsm.Group{{Name: "web"}},
		Checks: []fsm.Check{
			{
				Name:     "flag",
				File:     &fsm.FileCheck{Path: out},
				Interval: time.Hour,
				Timeout:  time.Minute,
				Rise:     1,
				Fall:     1,
			},
		},
	}
	services.onConfig(doc)
	ev, ok := (<-events).(core.CheckResult)
	if !ok || ev.Check != "flag" || ev.Pass || ev.Reason == "" {
		t.Errorf("result of the check of a missing file = %+v, want a failed CheckResult for \"flag\" with a reason",
			ev)
	}
	services.RunHook(core.RunHook{
		Group: "web",
		Gen:   3,
		Argv: []string{"/bin/sh", "-c",
			"sleep 0.1; echo $QUORATE_NODE $QUORATE_GROUP $QUORATE_STATE $QUORATE_EPOCH >" + out},
		Timeout:   time.Minute,
		HookInput: core.HookInput{Hook: core.HookBackup, Epoch: 7},
	})
	stopHooks()
	if got, want := <-events, core.Event(core.HookFinished{Group: "web", Gen: 3}); got != want {
		t.Errorf("event after the backup hook = %+v, want %+v", got, want)
	}
	if b, err := os.ReadFile(out); err != nil || string(b) != "n1 web backup 7\n" {
		t.Errorf("output of the backup hook = %q, %v; want %q", b, err, "n1 web backup 7\n")
	}
	cancel()
	if err := <-checked; err != nil {
		t.Errorf("the health checker's Run after cancellation = %v, want nil", err)
	}
}
