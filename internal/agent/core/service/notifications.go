package service

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file runs the cluster-wide hooks of a group for which they are only notifications (see
// core.AreNotifications). A second Machine, the notifier, receives each step when the group's own
// program has finished. The notifier has its own queue and its own slots, and its state is never
// consulted, so that a notification delays nothing and says nothing about the service.

func (m *Machine) isNotification(source int) bool { return m.notifies && source == clusterWideSource }

// configureNotifier passes the cluster-wide hooks to the notifier, if they are notifications.
func (m *Machine) configureNotifier() {
	var hooks fsm.Hooks
	if m.notifies {
		hooks = m.hooks[clusterWideSource]
	}
	if m.notifier == nil && hooks.Any() {
		m.notifier = New(m.shared, m.slots.forNotifications(), m.group)
		m.notifier.isNotifier = true
		m.notifier.target = m.last.input.Hook
		m.notifier.last = m.last
	}
	if m.notifier != nil {
		m.notifier.Configure(fsm.Hooks{}, hooks)
	}
}

// notify passes a step that has finished on to the notifier.
func (m *Machine) notify(s *step) {
	switch {
	case m.notifier == nil:
	case s.rerun == 0:
		in := s.input
		isObsolete := in.Hook.IsStart() && !s.due[clusterWideSource] // the group has left, or the start failed
		if m.notifies && isObsolete {
			m.notifier.skipped++
			return
		}
		m.notifier.skipped += in.Skipped
		m.notifier.Enter(in)
	case s.due[clusterWideSource]:
		m.notifier.Rerun(s.input, s.rerun)
	}
}

// advanceNotifier is like Advance, for the notifier. A notification of a start that has since been
// interrupted must not begin, even if the node holds the group again.
func (m *Machine) advanceNotifier(holdsGroup bool) (wakeAt election.Instant) {
	if m.notifier == nil {
		return 0
	}
	return m.notifier.Advance(holdsGroup && m.starting)
}

// HasNotification reports whether a notification is configured for the hook.
func (m *Machine) HasNotification(hook core.Hook) bool {
	return m.notifier != nil && m.notifier.Has(hook)
}

// IsQuiet reports whether no program is running or queued, not even a notification.
func (m *Machine) IsQuiet() bool { return m.IsIdle() && (m.notifier == nil || m.notifier.IsIdle()) }
