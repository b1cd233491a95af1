package groups

import (
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
)

// This file maintains the core.ServiceRecord, from which the daemon's next run learns which services
// may be running on this host, and which interfaces have lost their addresses.

// A serviceRecorder tracks the changes of the record.
type serviceRecorder struct {
	saved core.ServiceRecord
	due   bool // the services or addresses may differ from saved
	// The record must be saved even if it lists the same groups, because this run has drawn its
	// conclusions from the tenures that the record did not cover.
	isOutdated bool
}

// inheritServices tells each service what the daemon's previous run has left of it. It is called
// when the startup cleanup is done, before any group runs its first hook.
func (gs *Groups) inheritServices() {
	residues := service.FindResidues(gs.shared.Config, gs.shared.State)
	for _, g := range gs.table.all() {
		if gs.leftovers.take(g.name) != nil {
			g.configureService()
		} else {
			g.service.Inherit(residues[g.name])
		}
		if g.service.Failure().Hook.IsStop() { // a start hook would clear it before the next report
			gs.reportStopFailure(g)
		}
		gs.record.isOutdated = gs.record.isOutdated || g.service.HasAny()
	}
	gs.record.due = true
}

// saveServiceRecord saves the record if it has changed.
func (gs *Groups) saveServiceRecord() {
	r := &gs.record
	// Until the previous run's services are known, a new record would omit them.
	if isKnown := gs.PreviousRun.Done || gs.leftovers.isKnown; !r.due || !isKnown {
		return
	}
	r.due = false
	record := core.ServiceRecord{Index: gs.shared.LogAtStart.LastCommand, Addresses: gs.addresses.record}
	if gs.PreviousRun.Done {
		record.Index = gs.shared.State.Index
		for _, g := range gs.table.all() {
			g.service.Residue().AddTo(&record, g.name)
		}
	}
	for _, name := range gs.leftovers.names() {
		gs.leftovers.services[name].Residue().AddTo(&record, name)
	}
	if r.isOutdated || !listSameGroups(record, r.saved) || !record.Addresses.Equal(r.saved.Addresses) {
		r.isOutdated = false
		r.saved = record
		gs.shared.Emit(core.SaveServiceRecord{Record: record})
	}
}

func listSameGroups(a, b core.ServiceRecord) bool {
	return slices.Equal(a.Own, b.Own) && slices.Equal(a.ClusterWide, b.ClusterWide) &&
		slices.Equal(a.Unstarted, b.Unstarted)
}
