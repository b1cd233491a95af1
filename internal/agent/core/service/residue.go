package service

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file carries the knowledge about a service from one run of the daemon to the next.

// A Residue is what the daemon's next run must know about a service. The zero Residue stands for a
// service that is stopped.
type Residue struct {
	needsStop sourceSet // see Machine.needsStop
	unstarted bool      // the node serves the group, but its before_active hook has not run
}

// NeedsStop reports whether the service may be running.
func (r Residue) NeedsStop() bool { return r.needsStop != sourceSet{} }

// AddTo lists the group in the record as the Residue requires.
func (r Residue) AddTo(record *core.ServiceRecord, group string) {
	if r.needsStop[ownSource] {
		record.Own = append(record.Own, group)
	}
	if r.needsStop[clusterWideSource] {
		record.ClusterWide = append(record.ClusterWide, group)
	}
	if r.unstarted {
		record.Unstarted = append(record.Unstarted, group)
	}
}

// Residue returns what the daemon's next run must know if this one ends now.
func (m *Machine) Residue() (r Residue) {
	for source, needsStop := range m.needsStop {
		r.needsStop[source] = needsStop && m.canStop(source)
	}
	mayBeServed := m.target == "" || m.target == core.HookActive
	r.unstarted = mayBeServed && m.Has(core.HookBeforeActive) && !m.hasStarted()
	return r
}

// Inherit tells a configured Machine that has run no hook what the daemon's previous run has left.
func (m *Machine) Inherit(r Residue) {
	m.needsStop = r.needsStop
	// If this run adopts the VIPs, it does not repeat before_active. Otherwise a stop hook is next.
	for source := range m.started {
		m.started[source] = !r.unstarted && m.hasProgram(source, core.HookBeforeActive)
	}
}

// FindResidues returns, by group, what the daemon's previous run has left on this node. st must
// include the whole Raft log of that run.
//
// The record of that run is the authority for each tenure that it covers. It covers none if that run
// was a release that kept no record, and it lacks the last ones if it could not be written. Such a
// service counts as running if the run ended during the tenure, or has reported a failed stop.
func FindResidues(cfg core.Config, st *fsm.State) map[string]Residue {
	record := cfg.ServiceRecord
	residues := map[string]Residue{}
	update := func(groups []string, change func(*Residue)) {
		for _, group := range groups {
			r := residues[group]
			change(&r)
			residues[group] = r
		}
	}
	update(record.Own, func(r *Residue) { r.needsStop[ownSource] = true })
	update(record.ClusterWide, func(r *Residue) { r.needsStop[clusterWideSource] = true })
	update(record.Unstarted, func(r *Residue) { r.unstarted = true })
	update(findUnrecordedServices(cfg, st), func(r *Residue) { r.needsStop = allSources })
	return residues
}

// findUnrecordedServices returns the groups whose service may be running from a tenure that began
// after the record was written.
func findUnrecordedServices(cfg core.Config, st *fsm.State) (groups []string) {
	changes := map[string][]*fsm.Event{}
	for _, e := range st.Events {
		if e.Kind == fsm.EventOwnerChanged {
			changes[e.Group] = append(changes[e.Group], e)
		}
	}
	isOwn := func(f fsm.NodeHookResult) bool { return f.Node == cfg.Self.ID }
	for _, g := range st.Document.Groups {
		t := findLastTenure(&cfg, st.Assignments[g.Name], changes[g.Name])
		stopFailed := slices.ContainsFunc(st.StopHookFailures(g.Name), isOwn)
		if t.epoch > cfg.ServiceRecord.Index && (t.outlastedRun || stopFailed) {
			groups = append(groups, g.Name)
		}
	}
	return groups
}

// A tenure is a time for which a group was assigned to this node.
type tenure struct {
	epoch        uint64 // zero if the node has never owned the group
	outlastedRun bool   // the daemon's previous run never learned of its end
}

// findLastTenure returns the last tenure of which the daemon's previous run knew. current is the
// group's assignment, and changes are its changes of owner in the history, oldest first.
func findLastTenure(cfg *core.Config, current fsm.Assignment, changes []*fsm.Event) tenure {
	// The history is limited, so a tenure may have begun before its oldest event.
	const longAgo = 1
	self := cfg.Self.ID
	lastKnown := cfg.LogAtStart.LastCommand
	if current.Owner == self && current.Epoch <= lastKnown {
		return tenure{epoch: current.Epoch, outlastedRun: true}
	}
	t := tenure{epoch: longAgo}
	hasWholeHistory := len(changes) > 0 && changes[0].Reason == fsm.ReasonFirstOwner
	if hasWholeHistory || current.Reason == fsm.ReasonFirstOwner {
		t.epoch = 0
	}
	for _, e := range changes {
		if e.Index > lastKnown {
			t.outlastedRun = e.From == self
			return t
		}
		if e.To == self {
			t.epoch = e.Index
		}
	}
	t.outlastedRun = current.Owner == self // a change of its VIPs has given the group a new epoch
	return t
}
