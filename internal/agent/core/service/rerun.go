package service

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/pace"
)

// This file has all cases in which a hook runs although the group has not changed state.

// A Trigger is a reason to run a hook again.
type Trigger uint8

const (
	_ Trigger = iota
	// An unreachable member has returned. It may have changed shared state, such as a cloud route.
	PeerReturned
	// This node has regained quorum. Its hooks may have had no effect during the partition.
	QuorumRegained
	Reconfigured // the settings of a failed hook have changed
	Retry        // the active hook has failed, and has retries left
	Requested    // an operator has asked for it
)

// String returns the trigger as it appears in the log.
func (t Trigger) String() string {
	return enum.Name(t, "trigger", "peer-returned", "quorum-regained", "hook-changed", "retry", "requested")
}

// isAllowedBy reports whether a set of hooks runs again for the trigger.
func (t Trigger) isAllowedBy(h fsm.Hooks) bool {
	switch t {
	case PeerReturned:
		return h.EffectiveRerun() == fsm.RerunPeer
	case QuorumRegained, Reconfigured:
		return h.EffectiveRerun() != fsm.RerunNever
	}
	return true
}

// Rerun queues the hook of the group's current state again, for those programs whose settings allow
// the trigger. See Enter for in.
func (m *Machine) Rerun(in core.HookInput, trigger Trigger) { m.rerun(in, trigger, allSources) }

func (m *Machine) rerun(in core.HookInput, trigger Trigger, due sourceSet) {
	// The VIPs come up as soon as before_active has succeeded, so there is no time to repeat it.
	if in.Hook != m.target || in.Hook == core.HookBeforeActive {
		return
	}
	for source, h := range m.hooks {
		due[source] = due[source] && trigger.isAllowedBy(h)
	}
	if due == (sourceSet{}) {
		return
	}
	if len(m.queue) == 0 {
		m.retryAt = 0
		m.queue = append(m.queue, step{input: in, due: due, rerun: trigger})
		return
	}
	// The last step of the queue is for the same hook, and has yet to begin.
	for source, isDue := range due {
		queued := &m.queue[len(m.queue)-1].due[source]
		*queued = *queued || isDue
	}
}

// Configure sets the group's own hooks and the cluster-wide ones. A failed program runs again if its
// settings have changed, so that an operator can fix it without moving the group.
func (m *Machine) Configure(own, clusterWide fsm.Hooks) {
	before := m.hooks
	m.hooks = [numSources]fsm.Hooks{own, clusterWide}
	m.notifies = core.AreNotifications(own, clusterWide)
	for source, h := range m.hooks {
		// The next owner's before_active hook relies on a stop, whichever state the group leaves for.
		if len(h.Fault) == 0 && m.Has(core.HookBeforeActive) {
			m.hooks[source].Fault = h.Backup
		}
	}
	m.configureNotifier()
	var changed sourceSet
	for source, f := range m.failures {
		old := before[source]
		h := m.hooks[source]
		switch {
		case f.Hook == "":
		case !m.hasProgram(source, f.Hook):
			m.failures[source] = Failure{}
			m.finished++
		case !slices.Equal(argv(old, f.Hook), argv(h, f.Hook)), old.Timeout != h.Timeout, old.Retries != h.Retries:
			changed[source] = true
		}
	}
	m.rerun(m.last.input, Reconfigured, changed)
}

// retryBackoff is the delay before each retry of a failed active hook.
var retryBackoff = pace.Backoff{First: time.Second, Max: time.Minute}

// retryable returns the programs of the active hook that have failed and have retries left after s.
func (m *Machine) retryable(s *step) (due sourceSet) {
	for source, f := range m.failures {
		due[source] = f.Hook == core.HookActive && m.hooks[source].AllowsRetry(s.retry)
	}
	return due
}

// scheduleRetry is called when the step s has finished.
func (m *Machine) scheduleRetry(s *step) {
	if len(m.queue) == 0 && m.retryable(s) != (sourceSet{}) {
		m.retryAt = m.shared.Now.Add(retryBackoff.Delay(s.retry))
	}
}

func (m *Machine) queueRetryIfDue() {
	if !m.shared.IsDue(m.retryAt) {
		return
	}
	m.retryAt = 0
	if !m.shared.Stopping {
		retry := step{input: m.last.input, due: m.retryable(&m.last), rerun: Retry, retry: m.last.retry + 1}
		m.queue = append(m.queue, retry)
	}
}
