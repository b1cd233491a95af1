package service

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

func importedHooks() fsm.Hooks {
	argv := []string{"notify"}
	return fsm.Hooks{Active: argv, Backup: argv, Fault: argv, Timeout: time.Hour, Rerun: fsm.RerunNever}
}

func TestExpendableHooks(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(own, clusterWide *fsm.Hooks)
		want bool
	}{
		"as imported":                {func(_, _ *fsm.Hooks) {}, true},
		"another timeout":            {func(own, _ *fsm.Hooks) { own.Timeout = 59 * time.Minute }, false},
		"another rerun policy":       {func(own, _ *fsm.Hooks) { own.Rerun = fsm.RerunAuto }, false},
		"own before_active":          {func(own, _ *fsm.Hooks) { own.BeforeActive = own.Active }, false},
		"cluster-wide before_active": {func(_, clusterWide *fsm.Hooks) { *clusterWide = allHooks("all") }, false},
	} {
		own, clusterWide := importedHooks(), fsm.Hooks{}
		tt.edit(&own, &clusterWide)
		d := newDriver(t, own, clusterWide)
		d.enter(backup)
		if got := d.running.IsExpendable; got != tt.want {
			t.Errorf("%s: IsExpendable of the backup hook = %t, want %t", name, got, tt.want)
		}
	}
}

func TestExcusedFailureLeavesNoAlert(t *testing.T) {
	d := newDriver(t, importedHooks(), fsm.Hooks{})
	d.enter(active)
	d.OnFinished(core.HookFinished{Gen: d.running.Gen, Err: errExit, Excused: true})
	if got := d.Failure(); got != (Failure{}) {
		t.Errorf("Failure() after an excused failure of the active hook = %+v, want none", got)
	}
	d.enter(backup)
	d.OnFinished(core.HookFinished{Gen: d.running.Gen, Err: errExit, Excused: true})
	d.wantState("after an excused failure", nodestatus.ServiceStopped, election.ServiceStopped)
	if d.Residue().NeedsStop() {
		t.Error("Residue().NeedsStop() after an excused failure = true, want false: the host has stopped the service")
	}
}
