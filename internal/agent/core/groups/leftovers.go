package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/history"
	"github.com/quorate/quorate/internal/agent/core/service"
)

// This file stops the services that the daemon's previous run has left, if this run has no quorum.
// Raft applies no log entry until a leader says that it is committed, so the node does not even know
// its groups, while another node takes them over and starts their services. The hooks therefore come
// from the log as it is on disk. Nothing else may rely on that state, which may not be committed.

// storedStateRetryInterval is the time between attempts to read the log from disk.
const storedStateRetryInterval = 5 * time.Second

// leftoverServices holds the services that were stopped according to the log on disk. Each is shared
// with its group, if that exists, and is left to the group when the startup cleanup is done.
type leftoverServices struct {
	services  map[string]*service.Machine // by group
	isReading bool
	retryAt   election.Instant
	isKnown   bool // the log has been read
}

func (l *leftoverServices) names() []string { return slices.Sorted(maps.Keys(l.services)) }

// take removes the service of a group and returns it, or nil if there is none.
func (l *leftoverServices) take(group string) *service.Machine {
	m := l.services[group]
	delete(l.services, group)
	return m
}

// serviceFor returns the state machine for the service of a group that is not in the table.
func (gs *Groups) serviceFor(group string) *service.Machine {
	m := gs.leftovers.services[group]
	if m == nil {
		return service.New(gs.shared, &gs.hookSlots, group)
	}
	if gs.PreviousRun.Done {
		return gs.leftovers.take(group)
	}
	return m
}

// configureService passes the group's hooks to its service. A leftover service keeps those from the
// disk while the log is replayed, because the replay passes through older configurations.
func (g *group) configureService() {
	if g.groups.leftovers.services[g.name] == nil {
		g.service.Configure(g.def.Hooks, g.shared.State.Document.Hooks)
	}
}

// readStoredStateIfStalled requests the log on disk once the startup has stalled.
func (gs *Groups) readStoredStateIfStalled() {
	l := &gs.leftovers
	if l.isKnown || l.isReading || gs.shared.Now < l.retryAt || gs.shared.Self.Role == fsm.Witness {
		return
	}
	if gs.PreviousRun.IsStalled() {
		l.isReading = true
		gs.shared.Emit(core.ReadStoredState{})
	}
}

// onStoredStateRead runs the backup hook of each service that may be running.
func (gs *Groups) onStoredStateRead(ev core.StoredStateRead) {
	l := &gs.leftovers
	l.isReading = false
	if !gs.PreviousRun.IsStalled() { // the groups are about to run their own hooks
		return
	}
	if ev.Err != nil {
		if l.retryAt == 0 {
			gs.shared.Log(core.Warn, "cannot read the Raft log to stop the services of the previous run; retrying",
				"error", ev.Err)
		}
		l.retryAt = gs.shared.Now.Add(storedStateRetryInterval)
		return
	}
	l.isKnown = true
	l.services = map[string]*service.Machine{}
	residues := service.FindResidues(gs.shared.Config, ev.State)
	for _, def := range ev.State.Document.Groups {
		// A service can start again under the same assignment, so a record that says otherwise may be outdated.
		isOwner := ev.State.Assignments[def.Name].Owner == gs.shared.Self.ID
		if residue := residues[def.Name]; residue.NeedsStop() || isOwner {
			gs.stopLeftover(def, residue, ev.State)
		}
	}
	gs.AnyGroupAdvanced = true
}

func (gs *Groups) stopLeftover(def fsm.Group, residue service.Residue, stored *fsm.State) {
	if !def.Hooks.Any() && !stored.Document.Hooks.Any() {
		return
	}
	m := gs.serviceFor(def.Name)
	if g := gs.table.byName[def.Name]; g != nil { // the group is known from a snapshot
		m = g.service
	}
	gs.leftovers.services[def.Name] = m
	gs.record.isOutdated = true
	gs.shared.Log(core.Warn, "no quorum since startup; stopping the service of the previous run", "group", def.Name)
	m.Configure(def.Hooks, stored.Document.Hooks)
	m.Inherit(residue)
	m.Enter(core.HookInput{
		Hook:      core.HookBackup,
		Epoch:     stored.Assignments[def.Name].Epoch,
		Reason:    history.ReasonLeaseExpired,
		Addresses: def.Addresses,
	})
}

// advanceLeftovers runs the hooks of the leftover services that are due. After the startup cleanup,
// only the services of deleted groups remain, and each is dropped when its hooks have finished.
func (gs *Groups) advanceLeftovers() {
	for _, name := range gs.leftovers.names() {
		m := gs.leftovers.services[name]
		m.Advance(false)
		if gs.PreviousRun.Done && m.IsQuiet() {
			gs.leftovers.take(name)
		}
	}
}
