// Package service tracks the service behind one group on one node: the software that the group's
// hooks start and stop. It decides which hook program runs when, and derives the state of the
// service from the programs that have finished.
//
//	stopped ──▶ starting ──▶ running ──▶ stopping ──▶ stopped
//	               │                        │
//	               └──────▶ failed ◀────────┘
//
// Three rules determine the order of the hooks:
//
//  1. The programs of a group run one at a time, and only their timeout interrupts them.
//  2. A start hook (before_active or active) begins only while the node holds the group. If the
//     group leaves first, the hook is skipped.
//  3. A stop hook (backup or fault) runs whenever the group has left, even if it has returned since.
//
// Cluster-wide hooks that are only notifications follow the same rules in a sequence of their own.
package service

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A Machine is the state machine of one group's service on this node.
type Machine struct {
	shared *core.NodeState
	slots  *Slots
	group  string
	hooks  [numSources]fsm.Hooks

	target  core.Hook // the hook for the group's current state; empty until that is known
	queue   []step    // the steps that have not begun, oldest first
	current *step     // the step that has begun and not finished; nil if there is none
	last    step      // the step that began most recently
	skipped int       // steps dropped since then

	// awaitsStop is true if the next owner must wait for a stop hook here. That is so from the
	// beginning of a start hook until the end of a stop hook, and after the daemon starts: the
	// previous run may have crashed.
	awaitsStop bool
	// needsStop is true for a source from the beginning of a start hook until a stop program of that
	// source succeeds, even across runs of the daemon. The service may be running in that time, and
	// only then does the failure of a stop program count.
	needsStop sourceSet
	// started is true for a source whose start program has succeeded since the group last arrived.
	started sourceSet
	// starting is true if a start hook has begun, and the group has not left since.
	starting bool
	// settled is true if the programs of the target hook have finished once, in success or failure.
	settled     bool
	failures    [numSources]Failure
	harmlessErr string           // see HarmlessError
	retryAt     election.Instant // when to retry a failed active hook; zero if never
	finished    uint64           // the number of steps that have finished

	notifies   bool     // the cluster-wide hooks are only notifications
	notifier   *Machine // runs them; nil until the group has had any
	isNotifier bool     // this Machine is the notifier of another
}

// Each hook has up to two programs, which run in this order: the group's own and the cluster-wide one.
const (
	ownSource = iota
	clusterWideSource
	numSources
)

// A Failure describes the failure of a hook program. The zero Failure stands for success.
type Failure struct {
	Hook     core.Hook
	Err      string
	TimedOut bool
}

// New returns the Machine of a group whose state is not known yet.
func New(shared *core.NodeState, slots *Slots, group string) *Machine {
	return &Machine{shared: shared, slots: slots, group: group, awaitsStop: true}
}

// Target returns the hook that was last passed to Enter.
func (m *Machine) Target() core.Hook { return m.target }

// Enter records that the group has entered the state that belongs to in.Hook, and queues that hook.
// It ignores in.Previous and in.Skipped.
func (m *Machine) Enter(in core.HookInput) {
	m.target = in.Hook
	m.settled = false
	m.retryAt = 0
	m.dropObsoleteSteps()
	if in.Hook.IsStop() {
		m.starting = false
		m.started = sourceSet{}
		m.clearFailures(core.Hook.IsStart)
	}
	m.enqueue(step{input: in, due: allSources})
}

// State returns the state of the service. It is empty while the node serves a group that has no start
// hook, because nothing is known then.
func (m *Machine) State() nodestatus.ServiceState {
	switch {
	case m.isStopping():
		return nodestatus.ServiceStopping
	case m.Failure().Hook != "":
		return nodestatus.ServiceFailed
	case m.target.IsStart() && !m.HasFinished(core.HookActive):
		return nodestatus.ServiceStarting
	case m.target.IsStart() && m.hasStarted():
		return nodestatus.ServiceRunning
	case m.target.IsStart() && !m.canStart(ownSource) && !m.canStart(clusterWideSource):
		return ""
	}
	return nodestatus.ServiceStopped // or its start hook was added after the group had arrived
}

// hasStarted reports whether a start program has succeeded since the group arrived. A cluster-wide
// one counts only for a group that has none of its own.
func (m *Machine) hasStarted() bool {
	return m.started[ownSource] || m.started[clusterWideSource] && !m.canStart(ownSource)
}

func (m *Machine) canStart(source int) bool {
	return m.hasProgram(source, core.HookBeforeActive) || m.hasProgram(source, core.HookActive)
}

func (m *Machine) canStop(source int) bool {
	return m.hasProgram(source, core.HookBackup) || m.hasProgram(source, core.HookFault)
}

func (m *Machine) isStopping() bool { return m.awaitsStop && !m.starting }

// Phase returns the state of the service in the form that other nodes need to wait for it.
//
//quorate:rule report-service-until-stopped
func (m *Machine) Phase() election.ServicePhase {
	switch failure := m.Failure(); {
	case m.isStopping():
		return election.ServiceStopping
	case m.starting && m.target == core.HookBeforeActive && !m.settled:
		return election.ServiceStarting
	case m.starting:
		return election.ServiceRunning
	case failure.TimedOut:
		return election.ServiceStopTimedOut
	case failure.Hook != "":
		return election.ServiceStopFailed
	}
	return election.ServiceStopped
}

// HasFinished reports whether the group is in the state that belongs to the hook, and the hook's
// programs have run for that state. Failure tells whether they succeeded.
func (m *Machine) HasFinished(hook core.Hook) bool { return m.target == hook && m.settled }

// Failure returns the failure that stands. That of a start hook stands until the hook succeeds or
// the group leaves. That of a stop hook stands until a stop hook succeeds or a start hook begins.
// A stop hook that fails where the service cannot be running does not count.
func (m *Machine) Failure() Failure { return cmp.Or(m.failures[:]...) }

// HarmlessError returns why the last hook failed, if that was a stop hook whose failure does not count.
func (m *Machine) HarmlessError() string { return m.harmlessErr }

// Finished returns a counter that increases whenever the result of Failure may have changed. It is
// zero until the first hook has finished.
func (m *Machine) Finished() uint64 { return m.finished }

// Pending returns the hook that is running, or else the next one to run. It returns "" if there is
// none, or if only a retry is scheduled.
func (m *Machine) Pending() core.Hook {
	switch {
	case m.current != nil:
		return m.current.input.Hook
	case len(m.queue) > 0:
		return m.queue[0].input.Hook
	}
	return ""
}

// IsIdle reports whether no hook is running or queued. Like the other methods that describe the
// service, it ignores notifications.
func (m *Machine) IsIdle() bool { return m.Pending() == "" }

// Has reports whether a program is configured for the hook.
func (m *Machine) Has(hook core.Hook) bool {
	return m.hasProgram(ownSource, hook) || m.hasProgram(clusterWideSource, hook)
}

// hasProgram reports whether a source has a program for the hook that acts on the service.
func (m *Machine) hasProgram(source int, hook core.Hook) bool {
	return !m.isNotification(source) && len(argv(m.hooks[source], hook)) > 0
}

// HasAny reports whether a program is configured for any hook.
func (m *Machine) HasAny() bool { return slices.ContainsFunc(m.hooks[:], fsm.Hooks.Any) }

// Timeout returns how long the programs of the given hooks may run in total.
func (m *Machine) Timeout(hooks ...core.Hook) (total time.Duration) {
	for _, hook := range hooks {
		for source, h := range m.hooks {
			if m.hasProgram(source, hook) {
				total += h.Timeout
			}
		}
	}
	return total
}

func (m *Machine) clearFailures(match func(core.Hook) bool) {
	for source, f := range m.failures {
		if match(f.Hook) {
			m.failures[source] = Failure{}
		}
	}
}

// argv returns the command of a hook, or nil if none is configured.
func argv(h fsm.Hooks, hook core.Hook) []string {
	switch hook {
	case core.HookBeforeActive:
		return h.BeforeActive
	case core.HookActive:
		return h.Active
	case core.HookBackup:
		return h.Backup
	case core.HookFault:
		return h.Fault
	}
	return nil
}
