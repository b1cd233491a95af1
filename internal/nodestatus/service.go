package nodestatus

// A ServiceState is the state of the service that a group's hooks start and stop on one node.
type ServiceState string

const (
	ServiceStopped  ServiceState = "stopped"
	ServiceStarting ServiceState = "starting" // the before_active or active hook has yet to finish
	ServiceRunning  ServiceState = "running"
	ServiceStopping ServiceState = "stopping" // the backup or fault hook has yet to finish
	ServiceFailed   ServiceState = "failed"   // a hook has failed
)

// StopHookFailure describes a backup or fault hook that has failed on a node.
type StopHookFailure struct {
	Node  string `json:"node"`  // Name of the node.
	Hook  string `json:"hook"`  // The hook that failed: backup or fault.
	Error string `json:"error"` // Why the hook failed.
}

// StopHookFailureOn returns the failure of the group's backup or fault hook on a node, if any.
func (v *VIPStatus) StopHookFailureOn(node string) (StopHookFailure, bool) {
	for _, f := range v.StopHookFailures {
		if f.Node == node {
			return f, true
		}
	}
	return StopHookFailure{}, false
}

// UnusableHooks describes the hook programs that a node cannot run.
type UnusableHooks struct {
	// Human-readable description of one such program, preferably that of a before_active hook.
	Description string `json:"what"`
	Hint        string `json:"do"`       // How to fix that program.
	Programs    int    `json:"programs"` // Number of such programs.
	// Groups that cannot start on the node, because a before_active hook has such a program.
	Unstartable []string `json:"unstartable,omitempty"`
	// Only before_active hooks have such programs.
	OnlyStartHooks bool `json:"only_before_active,omitempty"`
}
