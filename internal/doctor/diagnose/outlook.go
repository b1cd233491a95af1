package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// The doctor says that a failover would break only if the forecast says so too, or if the finding comes from
// a test that the forecast does not know.

// takeoverIDs are the findings that matter to a failover only if their node gets the group.
var takeoverIDs = append([]finding.ID{finding.Device, finding.HostMismatch, finding.Program, finding.Route},
	slicesx.Difference(settingIDs, []finding.ID{finding.SourceNAT})...)

// An outlook combines the forecasts of all groups.
type outlook struct {
	fails, isUnknown bool
	needed           map[string]bool   // the owners and their successors
	explained        map[*Finding]bool // the findings that are linked to an input of the forecast
}

func outlookOf(st nodestatus.Status, links []link) outlook {
	o := outlook{fails: len(st.VIPs) == 0, needed: map[string]bool{}, explained: map[*Finding]bool{}}
	for _, v := range st.VIPs {
		if !v.IsServed() || v.Forecast == nil {
			return outlook{fails: true}
		}
		outcome := v.Forecast.IfFails
		switch {
		case outcome.Result == nodestatus.ResultUnknown, outcome.MoreSuccessors > 0:
			o.isUnknown = true
		case outcome.Result != nodestatus.ResultHealthy && outcome.Code != nodestatus.CodeOtherRole:
			o.fails = true
		}
		o.needed[v.Owner] = true
		for _, node := range outcome.Successors {
			o.needed[node] = true
		}
	}
	o.followLinks(links)
	return o
}

// followLinks marks the effects of the forecast's inputs, and then the probes that have found the same fault on
// a host. The forecast does not know the other effects of such a probe.
func (o outlook) followLinks(links []link) {
	for _, l := range links {
		o.explained[l.effect] = o.explained[l.effect] || o.evaluates(l.cause)
	}
	for _, l := range links {
		o.explained[l.cause] = o.explained[l.cause] || o.evaluates(l.effect) && l.cause.To == ""
	}
}

// evaluates reports whether the forecast has taken the fault behind f into account.
func (o outlook) evaluates(f *Finding) bool { return f.isForecastInput || o.explained[f] }

// worksDespite reports whether the forecast shows that a failover works despite f.
func (o outlook) worksDespite(f *Finding) bool {
	isOnSpareNode := f.Node != "" && !o.needed[f.Node] && slices.Contains(takeoverIDs, f.ID)
	return !o.fails && !o.isUnknown && (o.evaluates(f) || isOnSpareNode)
}

// isUncertain reports whether there are broken findings, and the forecast has evaluated all of them without
// being able to tell whether a failover works.
func (o outlook) isUncertain(all []Finding) bool {
	broken := 0
	for i := range all {
		switch f := &all[i]; {
		case f.Severity < finding.Broken:
		case f.Severity > finding.Broken || !o.evaluates(f):
			return false
		default:
			broken++
		}
	}
	return broken > 0 && !o.fails
}
