package daemon

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file selects the programs of the hook named stop. They run after the agent has exited, so that
// they can delay neither a handover nor another hook.

// readUnappliedLog saves the state from the Raft log on disk, if the node has not applied that log since
// it started. Without a quorum, the node has no other record of its hooks. readUnappliedLog must be
// called before the agent exits, which closes the log.
func (n *node) readUnappliedLog() {
	if n.member == nil || n.services.listStopHooks == nil {
		return
	}
	raft := n.member.Raft()
	if raft.State().Index >= raft.StartupLogPosition().LastCommand {
		return
	}
	stored, err := raft.ReadStoredState()
	if err != nil {
		n.log.Warn("cannot read the Raft log; the stop hooks may be missing or outdated", "error", err)
		return
	}
	n.storedState = stored
}

// listStopHooks returns the stop hooks of the latest configuration that the node knows.
func (n *node) listStopHooks() []core.RunHook {
	if n.cfg.Role == fsm.Witness {
		return nil
	}
	if n.member == nil {
		return stopHooksOf(&fsm.State{Document: n.cfg.Document})
	}
	st := n.member.Raft().State()
	if n.storedState != nil && n.storedState.Index > st.Index {
		st = n.storedState
	}
	return stopHooksOf(st)
}

// stopHooksOf returns the programs of the stop hook for each group: its own, and then the cluster-wide one.
func stopHooksOf(st *fsm.State) (programs []core.RunHook) {
	for _, g := range st.Document.Groups {
		in := core.HookInput{
			Hook:      core.HookDaemonStop,
			Epoch:     st.Assignments[g.Name].Epoch,
			Reason:    fsm.ReasonShutdown.String(),
			Addresses: g.Addresses,
		}
		for _, h := range []fsm.Hooks{g.Hooks, st.Document.Hooks} {
			if len(h.Stop) > 0 {
				programs = append(programs,
					core.RunHook{Group: g.Name, Argv: h.Stop, Timeout: h.Timeout, IsExpendable: true, HookInput: in})
			}
		}
	}
	return programs
}
