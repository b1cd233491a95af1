// Package forecast predicts what happens to each group if its owner fails or is stopped. It runs the
// leader's own decision, placement.Decide, on the state as it would then be, and adds the quorum. Every
// command, page and metric that says whether a failover will work reads the result from the status.
package forecast

import (
	"maps"
	"reflect"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// A Forecaster adds forecasts to the statuses of one node. It reuses its last result while nothing that
// matters has changed, so the result is always fresh. The zero value is ready to use. A Forecaster is not
// safe for concurrent use.
type Forecaster struct {
	last    *world
	results map[string]groupResult
}

// A groupResult is shared between statuses, and must not be modified.
type groupResult struct {
	forecast  *nodestatus.Forecast
	remedy    string
	obstacles *nodestatus.Obstacles
}

// Annotate sets the fields Forecast, NoStandby, Remedy and Obstacles of each group in s. in must be the result of
// leader.Controller.Observe at the moment at which s was taken.
func (f *Forecaster) Annotate(s *nodestatus.Status, in *placement.Inputs) {
	if w := newWorld(s, in); !reflect.DeepEqual(w, f.last) {
		f.last = w
		f.results = w.predict()
	}
	expectsStandby := f.last.countHosts() > 1
	for i := range s.VIPs {
		v := &s.VIPs[i]
		r := f.results[v.Name]
		v.Forecast = r.forecast
		v.Remedy = r.remedy
		v.Obstacles = r.obstacles
		v.NoStandby = expectsStandby && r.forecast != nil && lacksStandby(r.forecast.IfFails, v)
	}
}

// lacksStandby reports whether no other node could take over the group v even if the quorum held. Nodes
// in another role count as standbys. A conflict counts only while the group is served, because it is
// otherwise the cause of an outage.
func lacksStandby(o nodestatus.Outcome, v *nodestatus.VIPStatus) bool {
	return o.Code == nodestatus.CodeNoStandby || o.Code == nodestatus.CodeAddressTaken && v.IsServed()
}

// predict returns the results for all groups, by name.
func (w *world) predict() map[string]groupResult {
	var owned map[fsm.InstanceID][]*fsm.Group
	groups := w.in.State.Document.Groups
	for i := range groups {
		if owner := w.in.Owner(groups[i].Name); !owner.IsZero() {
			mapsx.Set(&owned, owner, append(owned[owner], &groups[i]))
		}
	}
	results := make(map[string]groupResult, len(groups))
	untested := groupsWithUntestedService(&w.in.State.Document)
	for _, owner := range slices.SortedFunc(maps.Keys(owned), fsm.InstanceID.Compare) {
		failure := w.without(owner, fails)
		stop := failure.asStop()
		for _, g := range owned[owner] {
			results[g.Name] = groupResult{forecast: &nodestatus.Forecast{
				IfFails:   failure.outcome(g, untested[g.Name]),
				IfStopped: stop.outcome(g, untested[g.Name]),
				LoweredOn: w.loweredStandbys(g),
			}}
		}
	}
	stuck := w.stuckGroups()
	remedies := w.remedies(stuck)
	for name, g := range stuck {
		r := groupResult{forecast: results[name].forecast, remedy: remedies[name]}
		if w.in.Owner(name).IsZero() {
			r.obstacles = w.whyUnowned(g)
		}
		results[name] = r
	}
	return results
}

const maxLoweredStandbys = 16

// loweredStandbys returns the standbys of g whose sum of weights is below that of a healthy node.
func (w *world) loweredStandbys(g *fsm.Group) (names []string) {
	full := w.fullSum(g)
	for _, m := range w.members {
		n := w.in.Nodes[m.node.ID]
		isStandby := m.node.Role == fsm.Member && m.node.ID != w.in.Owner(g.Name) && !g.Excludes(m.node.Name)
		if isStandby && n.Recent && !n.LacksConfig && n.Reports[g.Name].Adjust < full {
			names = append(names, m.node.Name)
		}
	}
	return names[:min(len(names), maxLoweredStandbys)]
}

// fullSum returns the sum of weights that a node reports if all of g's health checks and tracked interfaces pass.
func (w *world) fullSum(g *fsm.Group) int {
	return min(g.MaxAdjust(w.checkWeights), election.MaxAdjust)
}

// groupsWithUntestedService returns the groups whose service runs only on the owner, so that a standby
// cannot test it.
func groupsWithUntestedService(d *fsm.Document) (groups map[string]bool) {
	ownerOnly := map[string]bool{}
	for _, c := range d.Checks {
		ownerOnly[c.Name] = c.OwnerOnly
	}
	for i := range d.Groups {
		g := &d.Groups[i]
		if d.HasBeforeActive(g) || slices.ContainsFunc(g.Checks, func(name string) bool { return ownerOnly[name] }) {
			mapsx.Set(&groups, g.Name, true)
		}
	}
	return groups
}

// Explain adds the forecast for the group v to e, the explanation of its placement.
func Explain(e *fsm.Explanation, s *nodestatus.Status, v *nodestatus.VIPStatus) {
	switch {
	case v.Epoch != e.Epoch: // the group has just moved
	case v.Remedy != "":
		e.Next = append(e.Next, "to bring the group up now, "+v.Remedy)
	case v.Forecast != nil && !s.IsDown(v):
		failure := v.Forecast.IfFails.Describe()
		e.Next = append(e.Next, "if "+v.Owner+" fails, "+failure)
		if stop := v.Forecast.IfStopped.Describe(); stop != failure {
			e.Next = append(e.Next, "if "+v.Owner+" is stopped, "+stop)
		}
	}
}
