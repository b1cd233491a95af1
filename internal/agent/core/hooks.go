package core

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// MaxRunningHooks is the maximum number of hook programs that run concurrently on a node. The same
// number of notifications may run in addition.
const MaxRunningHooks = 32

// A Hook names a hook by its configuration key. The name is also the state that the hook's programs
// are told that the group has entered.
type Hook string

const (
	HookBeforeActive Hook = "before_active"
	HookActive       Hook = "active"
	HookBackup       Hook = "backup"
	HookFault        Hook = "fault"
	// HookDaemonStop is not a state of a group. The daemon runs it after the core has finished.
	HookDaemonStop Hook = "stop"
)

// IsStart reports whether the hook starts the group's service.
func (h Hook) IsStart() bool { return h == HookBeforeActive || h == HookActive }

// IsStop reports whether the hook stops the group's service.
func (h Hook) IsStop() bool { return h == HookBackup || h == HookFault }

// AreNotifications reports whether the cluster-wide hooks are only notifications for a group. That
// is so if the group's own hooks start and stop its service, and the cluster-wide ones start none.
func AreNotifications(own, clusterWide fsm.Hooks) bool {
	return len(own.BeforeActive) > 0 && len(own.Backup) > 0 && len(clusterWide.BeforeActive) == 0
}

// AreImported reports whether hooks have the settings that `quorate import` gives to the notify scripts
// of keepalived. The configuration has no other record of their origin.
func AreImported(h fsm.Hooks) bool {
	return h.Rerun == fsm.RerunNever && h.Timeout == protocol.ImportedHookTimeout
}

// A HookInput describes to a hook program why it runs.
type HookInput struct {
	Hook Hook
	// Previous is the hook that ran before, or empty if this process has run none. It equals Hook
	// if the hook is repeated.
	Previous  Hook
	Epoch     uint64
	Reason    string
	Addresses []netip.Prefix
	Skipped   int // number of state changes since Previous whose hooks did not run
}

// A ServiceRecord tells the daemon's next run which services may be running on this host. Each list
// holds the names of groups.
type ServiceRecord struct {
	// Index is the log index of the state when the record was made. The record says nothing about
	// later assignments.
	Index uint64
	// A start hook has begun, and since then no stop hook of the group, or no cluster-wide one, has
	// succeeded.
	Own, ClusterWide []string
	// The host serves the group, but its before_active hook was added later and has not run.
	Unstarted []string
	// Addresses is stored with the services, but is independent of them and of Index.
	Addresses AddressRecord
}

type (
	// SaveServiceRecord is the effect that writes the record to disk. Nothing waits for the write.
	SaveServiceRecord struct {
		isEffect
		Record ServiceRecord
	}
	// ReadStoredState is the effect that applies the whole Raft log on disk, committed or not, to a
	// copy of the state. The result is a StoredStateRead event.
	ReadStoredState struct{ isEffect }
	// StoredStateRead is the event that reports the result of ReadStoredState.
	StoredStateRead struct {
		isEvent
		State *fsm.State
		Err   error
	}
	// RunHook is the effect that runs one hook program, and kills it after Timeout. The result is a
	// HookFinished event. The core waits for that result before it runs the group's next program,
	// except in an abrupt shutdown. The programs of a group must then run in order. A group's
	// notifications form a second such sequence, which is independent of the first.
	RunHook struct {
		isEffect
		Group   string
		Gen     uint64
		Argv    []string `secret:"arguments"`
		Timeout time.Duration
		// IsNotification is true if the program has no effect on the service. See AreNotifications.
		IsNotification bool
		// IsExpendable is true if the program must not hold up the daemon's stop: it is imported
		// from keepalived, which does not wait for its scripts, and no move waits for it. So is every
		// program of HookDaemonStop.
		IsExpendable bool
		HookInput
	}
	// HookFinished is the event that reports the result of RunHook. Err contains neither the
	// program's arguments nor its output, which may be secret.
	HookFinished struct {
		isEvent
		Group    string
		Gen      uint64
		Err      error
		TimedOut bool
		// Excused is true if an expendable program has failed while the host was shutting down.
		Excused bool
	}
	// SetOwnerChecks is the effect that starts or stops the owner-only health checks of a group.
	SetOwnerChecks struct {
		isEffect
		Group string
		Run   bool
	}
)
