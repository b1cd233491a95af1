package election

import "github.com/quorate/quorate/internal/util/enum"

// A ServicePhase is the state of the service that a group's hooks start and stop on one node.
type ServicePhase uint8

const (
	ServiceStopped ServicePhase = iota
	// The node has the lease, and waits for the service to stop on another node.
	ServiceAwaitingStop
	ServiceStarting // the before_active hook is running
	ServiceRunning  // the before_active hook has succeeded
	ServiceStopping // the backup or fault hook has yet to finish; see also GroupState.RequestsReturn
	// The backup or fault hook has failed or timed out, so the service may still be running.
	ServiceStopFailed
	ServiceStopTimedOut
	// The daemon has restarted and is long overdue with its first hook, so the service may be
	// running.
	ServiceUnknown
)

// String returns the phase as it appears in logs and JSON.
func (p ServicePhase) String() string {
	return enum.Name(p+1, "service", "stopped", "awaiting-stop", "starting", "running", "stopping", "stop-failed",
		"stop-timed-out", "unknown")
}

// HasYetToStop reports whether the node has started the service and its stop hook has not finished.
// The next owner waits for that hook.
func (p ServicePhase) HasYetToStop() bool {
	return p == ServiceStarting || p == ServiceRunning || p == ServiceStopping
}

// HasFailedToStop reports whether the stop hook has failed or timed out.
func (p ServicePhase) HasFailedToStop() bool {
	return p == ServiceStopFailed || p == ServiceStopTimedOut
}

// IsDelayedByHooks reports whether the sender, if it owns the group, has not brought up the VIPs
// because it waits for a hook, or for the end of its backoff after one has failed.
func (g GroupState) IsDelayedByHooks() bool {
	switch g.Phase {
	case PhaseWaiting:
		return g.Service == ServiceAwaitingStop || g.Service == ServiceStarting || g.Service == ServiceStopping
	case PhaseIdle:
		return g.StartFailed
	}
	return false
}
