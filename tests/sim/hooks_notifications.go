package sim

import (
	"errors"

	"github.com/quorate/quorate/internal/agent/core"
)

// This file simulates the cluster-wide hooks of a group for which they are only notifications. They
// control no part of the service, so every property must hold whatever they do.

// runNotification runs a program that takes as long, and fails as often, as any other.
func (m *hookModel) runNotification(s *service, run core.RunHook) {
	if run.Hook.IsStart() && !m.hasLease(s) {
		m.w.violatef("%v: the notification %s begins without a valid lease, want it to be skipped", s, run.Hook)
	}
	b := m.behave(s.host, run)
	finished := core.HookFinished{Group: run.Group, Gen: run.Gen, TimedOut: b.result == hookHangs}
	if b.result != hookSucceeds {
		finished.Err = errors.New("the simulated notification " + b.result.String())
	}
	if b.result == hookHangs {
		b.took = run.Timeout
	}
	s.host.afterIfAlive(b.took, func() { s.host.post(finished) })
}

// dropClusterWidePart ends the cluster-wide part of a service once the daemon knows that the
// cluster-wide hooks are notifications.
func (m *hookModel) dropClusterWidePart(s *service) {
	if def, _ := s.definition(); def != nil {
		s.daemon.ownHooks = def.Hooks
	}
	if !core.AreNotifications(s.daemon.ownHooks, s.host.knownState().Document.Hooks) {
		return
	}
	m.setPart(s, 1, servicePart{})
	if !s.needsStop() {
		s.daemon.leftAt = 0
	}
}
