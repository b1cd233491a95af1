package service

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// mailHooks returns the cluster-wide hooks of the manual's recipe for email.
func mailHooks() fsm.Hooks {
	return fsm.Hooks{Active: []string{"mail"}, Fault: []string{"mail"}, Timeout: time.Hour}
}

func (d *driver) finishNotification(err error) {
	d.t.Helper()
	if d.notification == nil {
		d.t.Fatal("no notification is running, want one to finish")
	}
	gen := d.notification.Gen
	d.notification = nil
	d.OnFinished(core.HookFinished{Gen: gen, Err: err})
	d.advance()
}

func TestNotificationsDelayNothing(t *testing.T) {
	d := newDriver(t, allHooks("own"), mailHooks())
	d.settleIn(beforeActive)
	d.enter(active)
	d.wantBegun("during the group's active program", "own before_active→active")
	d.finish(nil)
	d.wantBegun("after the group's active program", "mail before_active→active")
	d.wantState("during the notification", nodestatus.ServiceRunning, election.ServiceRunning)
	if !d.HasFinished(active) || !d.IsIdle() || d.IsQuiet() {
		t.Errorf("during the notification, HasFinished(active) = %t, IsIdle() = %t and IsQuiet() = %t; "+
			"want true, true and false", d.HasFinished(active), d.IsIdle(), d.IsQuiet())
	}
	d.enter(fault)
	d.finish(nil)
	d.wantState("after the group's fault program", nodestatus.ServiceStopped, election.ServiceStopped)
	d.enter(beforeActive)
	d.wantBegun("while the first notification hangs", "own active→fault", "own fault→before_active")
	d.finishNotification(errExit)
	d.wantBegun("after the first notification", "mail active→fault")
	d.finishNotification(errExit)
	if got := d.Failure(); got != (Failure{}) {
		t.Errorf("Failure() after the notifications failed = %+v, want none", got)
	}
	if got := d.Timeout(active, fault); got != 2*time.Minute {
		t.Errorf("Timeout(active, fault) = %v, want the 2m0s of the group's own programs", got)
	}
}

func TestWhichHooksAreNotifications(t *testing.T) {
	start := []string{"start"}
	stop := []string{"stop"}
	for _, tt := range []struct {
		name             string
		own, clusterWide fsm.Hooks
		want             bool
	}{
		{"its own start and stop", fsm.Hooks{BeforeActive: start, Backup: stop}, mailHooks(), true},
		{"no before_active", fsm.Hooks{Backup: stop}, mailHooks(), false},
		{"no backup", fsm.Hooks{BeforeActive: start, Fault: stop}, mailHooks(), false},
		{"a cluster-wide before_active", fsm.Hooks{BeforeActive: start, Backup: stop}, allHooks("all"), false},
	} {
		d := newDriver(t, tt.own, tt.clusterWide)
		d.enter(active)
		if got := d.notification != nil; got != tt.want || d.Has(active) == tt.want {
			t.Errorf("for a group with %s, the cluster-wide active hook is a notification = %t and Has(active) = %t; "+
				"want %t and %t", tt.name, got, d.Has(active), tt.want, !tt.want)
		}
	}
}

func TestObsoleteNotificationIsSkipped(t *testing.T) {
	d := newDriver(t, allHooks("own"), mailHooks())
	d.settleIn(fault)
	d.settleIn(active)
	d.enter(backup, beforeActive)
	d.finishNotification(nil)
	d.finishAll()
	d.wantBegun("after the group left and returned", "own active→backup", "own backup→before_active")
}

func TestNotificationIsRetriedAndRerun(t *testing.T) {
	mail := mailHooks()
	mail.Retries = 1
	d := newDriver(t, allHooks("own"), mail)
	d.settleIn(active)
	d.finishNotification(errExit)
	d.awaitWakeup()
	d.wantBegun("at the retry", "mail →active")
	d.finishNotification(nil)
	d.rerun(Requested)
	d.finishAll()
	d.wantBegun("after a requested rerun", "own active→active", "mail active→active")
}

func TestNotificationsHaveTheirOwnSlots(t *testing.T) {
	slots := &Slots{}
	var first, last *driver
	for i := range core.MaxRunningHooks + 1 {
		last = newDriverWithSlots(t, slots, fmt.Sprint(i), allHooks("own"), mailHooks())
		last.enter(fault)
		last.wantBegun(fmt.Sprintf("while %d notifications hang", i), "own →fault")
		last.finish(nil)
		if i == 0 {
			first = last
		}
	}
	last.wantBegun("while all slots for notifications are in use")
	first.finishNotification(nil)
	if got := slots.TakeWaiting(); len(got) != 1 || got[0] != last.group {
		t.Errorf("TakeWaiting() after a notification has finished = %q, want [%q]", got, last.group)
	}
}

func TestAbandonRequestsStopNotification(t *testing.T) {
	d := newDriver(t, allHooks("own"), mailHooks())
	d.enter(active, fault)
	d.Abandon()
	d.collect()
	d.wantBegun("after Abandon", "own →active", "own active→fault", "mail →fault")
}

func TestRunningProgramBecomesNotification(t *testing.T) {
	d := newDriver(t, allHooks("own"), allHooks("all"))
	d.settleIn(active)
	d.enter(fault)
	d.finish(nil)
	d.Configure(allHooks("own"), mailHooks())
	d.finish(errExit)
	d.wantState("after the cluster-wide program failed", nodestatus.ServiceStopped, election.ServiceStopped)
}
