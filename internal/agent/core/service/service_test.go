package service

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

const (
	beforeActive = core.HookBeforeActive
	active       = core.HookActive
	backup       = core.HookBackup
	fault        = core.HookFault
)

var errExit = errors.New("exit status 1")

// allHooks returns hooks that all run the given program.
func allHooks(program string) fsm.Hooks {
	argv := []string{program}
	return fsm.Hooks{BeforeActive: argv, Active: argv, Backup: argv, Fault: argv, Timeout: time.Minute}
}

// A driver plays the parts of the group and of the runner for one Machine.
type driver struct {
	*Machine
	t            *testing.T
	running      *core.RunHook // the program that has yet to finish
	notification *core.RunHook // the same for notifications
	begun        []string      // "PROGRAM PREVIOUS→HOOK" for each program since the last call of wantBegun
	reruns       []string      // the logged reason of each rerun
	wakeAt       election.Instant
}

func newDriver(t *testing.T, own, clusterWide fsm.Hooks) *driver {
	return newDriverWithSlots(t, &Slots{}, "web", own, clusterWide)
}

func newDriverWithSlots(t *testing.T, slots *Slots, group string, own, clusterWide fsm.Hooks) *driver {
	d := &driver{Machine: New(core.NewNodeState(core.Config{StartedAt: 1}), slots, group), t: t}
	d.Configure(own, clusterWide)
	return d
}

// advance calls Advance for a node that holds the group whenever a start hook is the target.
func (d *driver) advance() {
	d.wakeAt = d.Advance(d.Target().IsStart())
	d.collect()
}

func (d *driver) collect() {
	for _, e := range d.shared.Effects {
		switch e := e.(type) {
		case core.RunHook:
			if e.IsNotification {
				d.notification = &e
			} else {
				d.running = &e
			}
			d.begun = append(d.begun, fmt.Sprintf("%s %s→%s", e.Argv[0], e.Previous, e.Hook))
		case core.Log:
			if i := slices.Index(e.Args, any("reason")); i >= 0 {
				d.reruns = append(d.reruns, e.Args[i+1].(string))
			}
		}
	}
	d.shared.BeginStep(d.shared.Now)
}

func (d *driver) enter(hooks ...core.Hook) {
	for _, hook := range hooks {
		d.Enter(core.HookInput{Hook: hook})
		d.advance()
	}
}

func (d *driver) rerun(trigger Trigger) {
	d.Rerun(core.HookInput{Hook: d.Target()}, trigger)
	d.advance()
}

// finish ends the running program with the given error.
func (d *driver) finish(err error) {
	d.t.Helper()
	if d.running == nil {
		d.t.Fatal("no program is running, want one to finish")
	}
	gen := d.running.Gen
	d.running = nil
	d.OnFinished(core.HookFinished{Gen: gen, Err: err})
	d.advance()
}

// finishAll lets programs succeed until none is left.
func (d *driver) finishAll() {
	for d.running != nil {
		d.finish(nil)
	}
}

// settleIn runs a hook to its successful end, and forgets the programs that have begun.
func (d *driver) settleIn(hook core.Hook) {
	d.enter(hook)
	d.finishAll()
	d.begun = nil
}

// awaitWakeup advances the clock to the Machine's wakeup time, and returns the delay.
func (d *driver) awaitWakeup() time.Duration {
	delay := max(0, d.wakeAt.Sub(d.shared.Now))
	d.shared.BeginStep(d.wakeAt)
	d.advance()
	return delay
}

func (d *driver) wantBegun(when string, want ...string) {
	d.t.Helper()
	if !slices.Equal(d.begun, want) {
		d.t.Fatalf("%s: the programs that began = %q, want %q", when, d.begun, want)
	}
	d.begun = nil
}

func (d *driver) wantState(when string, state nodestatus.ServiceState, phase election.ServicePhase) {
	d.t.Helper()
	if d.State() != state || d.Phase() != phase {
		d.t.Fatalf("%s: State() = %s and Phase() = %s, want %s and %s", when, d.State(), d.Phase(), state, phase)
	}
}

func TestStateFollowsFinishedHooks(t *testing.T) {
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.wantState("before the first hook", nodestatus.ServiceStopping, election.ServiceStopping)
	d.settleIn(backup)
	d.wantState("after the first backup hook", nodestatus.ServiceStopped, election.ServiceStopped)
	d.enter(fault)
	d.wantState("during a standby's fault hook", nodestatus.ServiceStopped, election.ServiceStopped)
	d.finish(nil)
	d.enter(beforeActive)
	d.wantState("during before_active", nodestatus.ServiceStarting, election.ServiceStarting)
	d.finish(nil)
	d.enter(active)
	d.wantState("during the active hook", nodestatus.ServiceStarting, election.ServiceRunning)
	d.finish(nil)
	d.wantState("after the active hook", nodestatus.ServiceRunning, election.ServiceRunning)
	d.enter(backup)
	d.wantState("during the backup hook", nodestatus.ServiceStopping, election.ServiceStopping)
	d.finish(errExit)
	d.wantState("after the backup hook failed", nodestatus.ServiceFailed, election.ServiceStopFailed)
	d.enter(fault)
	d.OnFinished(core.HookFinished{Gen: d.running.Gen, Err: errExit, TimedOut: true})
	d.wantState("after the fault hook timed out", nodestatus.ServiceFailed, election.ServiceStopTimedOut)
}

func TestOwnProgramRunsBeforeClusterWideOne(t *testing.T) {
	own := allHooks("own")
	own.Backup = nil
	d := newDriver(t, own, allHooks("all"))
	d.enter(backup)
	d.finishAll()
	d.enter(active)
	d.wantBegun("while the group's active program runs", "all →backup", "own backup→active")
	d.finish(errExit)
	d.wantBegun("after that program failed", "all backup→active")
}

func TestFailedBeforeActiveSkipsClusterWideProgram(t *testing.T) {
	d := newDriver(t, allHooks("own"), allHooks("all"))
	d.enter(beforeActive)
	d.finish(errExit)
	d.wantBegun("after the group's before_active program failed", "own →before_active")
	if !d.HasFinished(beforeActive) || d.Failure().Hook != beforeActive {
		t.Errorf("HasFinished(before_active) = %t and Failure() = %+v, want true and that hook's failure",
			d.HasFinished(beforeActive), d.Failure())
	}
}

func TestFaultDefaultsToBackupWithBeforeActive(t *testing.T) {
	own := fsm.Hooks{Backup: []string{"stop"}}
	d := newDriver(t, own, fsm.Hooks{})
	d.enter(fault)
	d.wantBegun("without before_active")
	own.BeforeActive = []string{"start"}
	d = newDriver(t, own, fsm.Hooks{})
	d.enter(fault)
	d.wantBegun("with before_active", "stop →fault")
}

func TestStartIsSkippedOnceTheGroupHasLeft(t *testing.T) {
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.settleIn(active)
	d.enter(backup, active, backup)
	d.finish(nil)
	if d.running.Skipped != 1 {
		t.Errorf("Skipped for the hook after a dropped active hook = %d, want 1", d.running.Skipped)
	}
	d.finishAll()
	d.wantBegun("after the group left, returned and left during a backup hook", "own active→backup",
		"own backup→backup")

	d = newDriver(t, allHooks("own"), allHooks("all"))
	d.enter(active, fault)
	d.finishAll()
	d.wantBegun("after the group left during its own active program",
		"own →active", "own active→fault", "all active→fault")
}

func TestStartWaitsUntilTheNodeHoldsTheGroup(t *testing.T) {
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.Enter(core.HookInput{Hook: active})
	d.Advance(false)
	d.collect()
	d.wantBegun("while the node does not hold the group")
}

func TestStopRunsAlthoughTheGroupHasReturned(t *testing.T) {
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.enter(beforeActive, backup, beforeActive)
	d.finish(nil)
	d.finish(nil)
	if d.HasFinished(beforeActive) {
		t.Error("HasFinished(before_active) during its second run = true, want false: the first result is obsolete")
	}
	d.wantBegun("after the group left and returned during before_active",
		"own →before_active", "own before_active→backup", "own backup→before_active")
}

func TestObsoleteStartFailureIsIgnored(t *testing.T) {
	d := newDriver(t, fsm.Hooks{Active: []string{"own"}, Retries: 5}, fsm.Hooks{})
	d.enter(active, backup)
	d.finish(errExit)
	if d.Failure() != (Failure{}) || d.wakeAt != 0 {
		t.Errorf("after an active hook failed on a standby, Failure() = %+v and the wakeup is at %v; want neither",
			d.Failure(), d.wakeAt)
	}
}

func TestStopFailureStands(t *testing.T) {
	for _, tt := range []struct {
		name       string
		then       func(*driver)
		wantFailed bool
	}{
		{"a state without a program", func(d *driver) { d.enter(fault) }, true},
		{"a rerun that fails", func(d *driver) { d.rerun(Requested); d.finish(errExit) }, true},
		{"a rerun that succeeds", func(d *driver) { d.rerun(Requested); d.finish(nil) }, false},
		{"a requested rerun without a program", func(d *driver) { d.enter(fault); d.rerun(Requested) }, false},
		{"a takeover", func(d *driver) { d.enter(active) }, false},
		{"the removal of the hook", func(d *driver) { d.Configure(fsm.Hooks{}, fsm.Hooks{}) }, false},
	} {
		d := newDriver(t, fsm.Hooks{Backup: []string{"own"}}, fsm.Hooks{})
		d.enter(active, backup)
		d.finish(errExit)
		tt.then(d)
		if failed := d.Failure().Hook == backup; failed != tt.wantFailed {
			t.Errorf("after %s, the failure of the backup hook stands = %t, want %t", tt.name, failed, tt.wantFailed)
		}
	}
}

// Only the program that failed is retried, with growing delays, until its retries are used up.
func TestRetries(t *testing.T) {
	own := allHooks("own")
	own.Retries = 8
	d := newDriver(t, own, allHooks("all"))
	d.settleIn(backup)
	d.enter(active)
	d.finish(errExit)
	d.finish(nil)
	d.begun = nil
	var delays []time.Duration
	for d.wakeAt != 0 {
		delays = append(delays, d.awaitWakeup()/time.Second)
		d.wantBegun("at a retry", "own backup→active")
		d.wantState("during a retry", nodestatus.ServiceFailed, election.ServiceRunning)
		d.finish(errExit)
	}
	if want := []time.Duration{1, 2, 4, 8, 16, 32, 60, 60}; !slices.Equal(delays, want) {
		t.Errorf("delays before the retries = %d seconds, want %d", delays, want)
	}
	if want := slices.Repeat([]string{"retry"}, 8); !slices.Equal(d.reruns, want) {
		t.Errorf("logged reasons of the retries = %q, want %q", d.reruns, want)
	}
}

func TestRetriesEnd(t *testing.T) {
	for name, end := range map[string]func(*driver){
		"a success":             func(d *driver) { d.awaitWakeup(); d.finish(nil) },
		"the loss of the group": func(d *driver) { d.enter(backup) },
		"a shutdown":            func(d *driver) { d.shared.Stopping = true; d.awaitWakeup() },
	} {
		d := newDriver(t, fsm.Hooks{Active: []string{"own"}, Retries: 100}, fsm.Hooks{})
		d.enter(active)
		d.finish(errExit)
		end(d)
		if d.wakeAt != 0 || !d.IsIdle() {
			t.Errorf("after %s, the wakeup is at %v and Pending() = %q; want no further retry",
				name, d.wakeAt, d.Pending())
		}
	}
}

func TestCloudAddressIsRetriedByDefault(t *testing.T) {
	const limit = 100
	cloud := []string{"/lib/cloud-address", "aws"}
	for _, tt := range []struct {
		hooks fsm.Hooks
		want  int
	}{
		{fsm.Hooks{Active: cloud}, limit},
		{fsm.Hooks{Active: cloud, Rerun: fsm.RerunPeer}, limit},
		{fsm.Hooks{Active: cloud, Retries: 3}, 3},
		{fsm.Hooks{Active: cloud, Rerun: fsm.RerunNever}, 0},
		{fsm.Hooks{Active: []string{"/bin/notify"}, Rerun: fsm.RerunPeer}, 0},
	} {
		d := newDriver(t, tt.hooks, fsm.Hooks{})
		d.enter(active)
		d.finish(errExit)
		retries := 0
		for ; d.wakeAt != 0 && retries < limit; retries++ {
			d.awaitWakeup()
			d.finish(errExit)
		}
		if retries != tt.want {
			t.Errorf("the failing hook of %+v was retried %d times, want %d", tt.hooks, retries, tt.want)
		}
	}
}

func TestRerunPolicy(t *testing.T) {
	for _, tt := range []struct {
		argv   []string
		policy fsm.RerunPolicy
		want   []string
	}{
		{[]string{"/bin/notify"}, fsm.RerunAuto, []string{"quorum-regained", "requested"}},
		{[]string{"/bin/notify"}, fsm.RerunNever, []string{"requested"}},
		{[]string{"/bin/notify"}, fsm.RerunPeer, []string{"peer-returned", "quorum-regained", "requested"}},
		{
			[]string{"/lib/cloud-address", "aws"},
			fsm.RerunAuto,
			[]string{"peer-returned", "quorum-regained", "requested"},
		},
		{
			[]string{"/bin/env", "/lib/cloud-address"},
			fsm.RerunAuto,
			[]string{"peer-returned", "quorum-regained", "requested"},
		},
		{[]string{"/lib/cloud-address", "aws"}, fsm.RerunQuorum, []string{"quorum-regained", "requested"}},
	} {
		d := newDriver(t, fsm.Hooks{Active: tt.argv, Rerun: tt.policy}, fsm.Hooks{})
		d.settleIn(active)
		for _, trigger := range []Trigger{PeerReturned, QuorumRegained, Requested} {
			d.rerun(trigger)
			d.finishAll()
		}
		if !slices.Equal(d.reruns, tt.want) {
			t.Errorf("reruns of %q with rerun: %s = %q, want %q", tt.argv, tt.policy, d.reruns, tt.want)
		}
		d.wantBegun("in the reruns", slices.Repeat([]string{tt.argv[0] + " active→active"}, len(tt.want))...)
	}
}

func TestEachProgramHasItsOwnRerunPolicy(t *testing.T) {
	own := allHooks("own")
	own.Rerun = fsm.RerunNever
	d := newDriver(t, own, allHooks("all"))
	d.settleIn(backup)
	d.rerun(QuorumRegained)
	d.rerun(QuorumRegained)
	d.rerun(QuorumRegained)
	d.finishAll()
	d.wantBegun("after a trigger, and two more during the rerun", "all backup→backup", "all backup→backup")
}

func TestChangedHookRunsAgainIfItHasFailed(t *testing.T) {
	for _, tt := range []struct {
		name   string
		hook   core.Hook
		result error
		change func(*fsm.Hooks)
		want   []string
	}{
		{"a new command", active, errExit, func(h *fsm.Hooks) { h.Active = []string{"new"} },
			[]string{"new active→active"}},
		{"a new timeout", backup, errExit, func(h *fsm.Hooks) { h.Timeout *= 2 }, []string{"own backup→backup"}},
		{"new retries", active, errExit, func(h *fsm.Hooks) { h.Retries = 1 }, []string{"own active→active"}},
		{"a change to another hook", active, errExit, func(h *fsm.Hooks) { h.Fault = nil }, nil},
		{"a new command after a success", active, nil, func(h *fsm.Hooks) { h.Active = []string{"new"} }, nil},
		{"a change with rerun: never", active, errExit, func(h *fsm.Hooks) {
			h.Timeout *= 2
			h.Rerun = fsm.RerunNever
		}, nil},
	} {
		hooks := allHooks("own")
		d := newDriver(t, hooks, fsm.Hooks{})
		d.settleIn(beforeActive)
		d.enter(tt.hook)
		d.finish(tt.result)
		d.begun = nil
		tt.change(&hooks)
		d.Configure(hooks, fsm.Hooks{})
		d.advance()
		d.wantBegun("after "+tt.name, tt.want...)
	}
}

// A full queue keeps the oldest stop hook and the latest state, and counts every state that it drops.
func TestQueueIsLimited(t *testing.T) {
	const changes = 10 * maxQueuedSteps
	d := newDriver(t, allHooks("own"), fsm.Hooks{})
	d.enter(active)
	for range changes / 2 {
		d.enter(fault, backup)
		if len(d.queue) > maxQueuedSteps {
			t.Fatalf("queue length = %d, want at most %d", len(d.queue), maxQueuedSteps)
		}
	}
	var hooks []core.Hook
	total := 0
	for d.finish(nil); d.running != nil; d.finish(nil) {
		hooks = append(hooks, d.running.Hook)
		total += 1 + d.running.Skipped
	}
	if hooks[0] != fault || hooks[len(hooks)-1] != backup || total != changes {
		t.Errorf("the hooks %q ran or skipped %d states, want fault first, backup last and %d states",
			hooks, total, changes)
	}
}

// A start hook that waits for a slot is skipped if its group leaves, and the others get their turn.
func TestSlots(t *testing.T) {
	slots := &Slots{}
	drivers := map[string]*driver{}
	for i := range core.MaxRunningHooks + 2 {
		group := fmt.Sprint(i)
		drivers[group] = newDriverWithSlots(t, slots, group, allHooks("own"), fsm.Hooks{})
		drivers[group].enter(active)
	}
	first := drivers[fmt.Sprint(core.MaxRunningHooks)]
	second := drivers[fmt.Sprint(core.MaxRunningHooks+1)]
	first.enter(backup)
	first.wantBegun("while all slots are in use")
	for _, group := range []string{"0", "1"} {
		drivers[group].finish(nil)
		for _, waiting := range slots.TakeWaiting() {
			drivers[waiting].advance()
		}
	}
	first.wantBegun("for a group that left while it waited for a slot", "own →backup")
	second.wantBegun("for a group that waited for a slot", "own →active")
}

func TestAbandonRequestsAllStopPrograms(t *testing.T) {
	d := newDriver(t, allHooks("own"), allHooks("all"))
	d.enter(active, backup, active)
	d.Abandon()
	d.collect()
	d.wantBegun("after Abandon", "own →active", "own active→backup", "all active→backup")
}

// TestRandomEvents checks the rules of the package comment, and that the Machine comes to rest.
func TestRandomEvents(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		own := allHooks("own")
		own.Retries = r.IntN(3)
		d := newDriver(t, own, allHooks("all"))
		var last core.RunHook
		stopOwed := false // a start program has begun, and the group has left since
		observe := func(wasRunning *core.RunHook) {
			if d.running == nil || d.running.Gen == last.Gen {
				return
			}
			last = *d.running
			if wasRunning != nil || last.Hook.IsStart() && (last.Hook != d.Target() || stopOwed) {
				t.Fatalf("seed %d: %s began with the target %s, a stop owed = %t and the program %+v running; "+
					"want no overlap, and a start only for the target after the stop",
					seed, last.Hook, d.Target(), stopOwed, wasRunning)
			}
			stopOwed = stopOwed && !last.Hook.IsStop()
		}
		for range 100 {
			running := d.running
			switch hook := []core.Hook{beforeActive, active, backup, fault}[r.IntN(4)]; r.IntN(4) {
			case 0:
				if hook != d.Target() && !(hook.IsStart() && d.Target().IsStart()) {
					stopOwed = stopOwed || hook.IsStop() && last.Hook.IsStart()
					d.enter(hook)
				}
			case 1:
				d.rerun(Trigger(1 + r.IntN(2)))
			case 2:
				d.awaitWakeup()
			case 3:
				if running != nil {
					running = nil
					d.finish([]error{nil, errExit}[r.IntN(2)])
				}
			}
			observe(running)
		}
		d.finishAll()
		if !d.IsIdle() || !d.HasFinished(d.Target()) || d.slots.used != 0 {
			t.Fatalf("seed %d: at the end Pending() = %q, HasFinished(%s) = %t and %d slots are in use; "+
				"want nothing pending, true and 0", seed, d.Pending(), d.Target(), d.HasFinished(d.Target()),
				d.slots.used)
		}
	}
}
