package service

import (
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// restart returns the driver of the daemon's next run, which knows only the stored record.
func (d *driver) restart() *driver {
	var cfg core.Config
	d.Residue().AddTo(&cfg.ServiceRecord, d.group)
	next := newDriver(d.t, d.hooks[ownSource], d.hooks[clusterWideSource])
	next.Inherit(FindResidues(cfg, &fsm.State{})[d.group])
	return next
}

func TestStopFailureCountsWhileTheServiceMayRun(t *testing.T) {
	own := fsm.Hooks{Active: []string{"start"}, Backup: []string{"pkill"}}
	mail := fsm.Hooks{Fault: []string{"mail"}}
	failStop := func(d *driver) { d.enter(backup); d.finish(errExit) }
	for _, tt := range []struct {
		name   string
		before func(*driver)
		want   bool
	}{
		{"no start hook", func(*driver) {}, false},
		{"a failed stop on a standby", failStop, false},
		{"a start", func(d *driver) { d.settleIn(active) }, true},
		{"a failed start", func(d *driver) { d.enter(active); d.finish(errExit) }, true},
		{"a start and a stop", func(d *driver) { d.settleIn(active); d.settleIn(backup) }, false},
		{"a start and a failed stop", func(d *driver) { d.settleIn(active); failStop(d) }, true},
		{"a start and only the other program", func(d *driver) { d.settleIn(active); d.settleIn(fault) }, true},
	} {
		for restarts := range 3 {
			d := newDriver(t, own, mail)
			tt.before(d)
			for range restarts {
				d = d.restart()
			}
			failStop(d)
			if got := d.Failure().Hook == backup; got != tt.want {
				t.Errorf("after %s and %d restarts, a failed backup hook counts = %t, want %t",
					tt.name, restarts, got, tt.want)
			}
			if got := d.HarmlessError(); (got == "") != tt.want {
				t.Errorf("after %s, HarmlessError() = %q, want an error = %t", tt.name, got, !tt.want)
			}
			if !tt.want {
				d.wantState("after "+tt.name, nodestatus.ServiceStopped, election.ServiceStopped)
			}
		}
	}
}

func TestCrashDuringStartHookLeavesResidue(t *testing.T) {
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.enter(beforeActive)
	if !d.Residue().NeedsStop() {
		t.Error("Residue().NeedsStop() during before_active = false, want true")
	}
}

func TestRunningRequiresFinishedStartHook(t *testing.T) {
	service := fsm.Hooks{BeforeActive: []string{"start"}, Backup: []string{"stop"}}
	mail := fsm.Hooks{Active: []string{"mail"}}
	wantAfterAdoption := func(d *driver, when string, want nodestatus.ServiceState) {
		t.Helper()
		for range 3 {
			d.wantState(when, want, election.ServiceRunning)
			d = d.restart()
			d.settleIn(active)
			when += ", and a restart that kept the VIPs"
		}
	}
	d := newDriver(t, fsm.Hooks{Backup: service.Backup}, fsm.Hooks{})
	d.settleIn(active)
	d.wantState("without a start hook", "", election.ServiceRunning)

	d = newDriver(t, fsm.Hooks{}, mail)
	d.settleIn(active)
	d.Configure(service, mail)
	wantAfterAdoption(d, "after before_active was added", nodestatus.ServiceStopped)
	d.settleIn(backup)
	d.settleIn(beforeActive)
	d.settleIn(active)
	wantAfterAdoption(d, "after before_active has run", nodestatus.ServiceRunning)

	d = newDriver(t, fsm.Hooks{}, fsm.Hooks{})
	d.settleIn(active)
	d.Configure(fsm.Hooks{Active: []string{"start"}}, fsm.Hooks{})
	d.wantState("after an active hook was added", nodestatus.ServiceStopped, election.ServiceRunning)
	d.rerun(Requested)
	d.finishAll()
	d.wantState("after its rerun", nodestatus.ServiceRunning, election.ServiceRunning)
}

// The previous run was a release that keeps no record, or could not write it.
func TestFindResiduesWithoutCurrentRecord(t *testing.T) {
	self := fsm.InstanceID{1}
	other := fsm.InstanceID{2}
	// The epochs are 10, 20 and so on.
	for _, tt := range []struct {
		name                   string
		owners                 []fsm.InstanceID
		lastKnown, recordIndex uint64
		stopFailed, trimmed    bool
		want                   bool
	}{
		{name: "a standby", owners: []fsm.InstanceID{other}, lastKnown: 15},
		{name: "a standby with a failed pkill", owners: []fsm.InstanceID{other}, lastKnown: 15, stopFailed: true},
		{name: "the owner", owners: []fsm.InstanceID{self}, lastKnown: 15, want: true},
		{name: "an owner that was replaced while down", owners: []fsm.InstanceID{self, other}, lastKnown: 15, want: true},
		{name: "a standby that was chosen while down", owners: []fsm.InstanceID{other, self, other}, lastKnown: 15},
		{name: "an owner that handed over", owners: []fsm.InstanceID{self, other}, lastKnown: 25},
		{name: "an owner whose stop failed", owners: []fsm.InstanceID{self, other}, lastKnown: 25, stopFailed: true,
			want: true},
		{name: "a failed stop before the history", owners: []fsm.InstanceID{other}, lastKnown: 15, stopFailed: true,
			trimmed: true, want: true},
		{name: "an owner that recorded its stop", owners: []fsm.InstanceID{self}, lastKnown: 15, recordIndex: 10},
		{name: "an owner with an older record", owners: []fsm.InstanceID{other, self}, lastKnown: 25, recordIndex: 15,
			want: true},
	} {
		st := &fsm.State{Level: fsm.Level, Document: fsm.Document{Groups: []fsm.Group{{Name: "web"}}}}
		var current fsm.Assignment
		for _, owner := range tt.owners {
			e := fsm.Event{Index: current.Epoch + 10, Kind: fsm.EventOwnerChanged, Group: "web", From: current.Owner, To: owner}
			if current.Epoch == 0 {
				e.Reason = fsm.ReasonFirstOwner
			}
			if !tt.trimmed {
				st.Events = append(st.Events, &e)
			}
			current = fsm.Assignment{Owner: owner, Epoch: e.Index}
		}
		st.Assignments = map[string]fsm.Assignment{"web": current}
		if tt.stopFailed {
			st.StopFailures = []fsm.NodeHookResult{{Group: "web", Node: self, Hook: "backup", Error: "exit status 1"}}
		}
		cfg := core.Config{
			Self:          fsm.Node{ID: self},
			LogAtStart:    election.StartupLogPosition{LastCommand: tt.lastKnown},
			ServiceRecord: core.ServiceRecord{Index: tt.recordIndex},
		}
		if got := FindResidues(cfg, st)["web"].NeedsStop(); got != tt.want {
			t.Errorf("on %s, the service may be running = %t, want %t", tt.name, got, tt.want)
		}
	}
}
