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
	needed           map[string]bool // the owners and their successors
}

func outlookOf(st nodestatus.Status) outlook {
	o := outlook{fails: len(st.VIPs) == 0, needed: map[string]bool{}}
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
	return o
}

// deferToForecast lowers the broken findings to warnings if the forecast shows that a failover works despite
// them. It reports whether the forecast is unknown, and all broken findings are among its inputs.
func (e *evaluator) deferToForecast(st nodestatus.Status, links []link) (isUncertain bool) {
	o := outlookOf(st)
	if o.fails {
		return false
	}
	spreadForecastInputs(links)
	var known, unknown int
	for i := range e.findings {
		f := &e.findings[i]
		isOnSpareNode := f.Node != "" && !o.needed[f.Node] && slices.Contains(takeoverIDs, f.ID)
		switch {
		case f.Severity < finding.Broken:
		case f.Severity == finding.Broken && !o.isUnknown && (f.isForecastInput || isOnSpareNode):
			f.Severity = finding.Warning
		case f.Severity == finding.Broken && f.isForecastInput:
			known++
		default:
			unknown++
		}
	}
	return known > 0 && unknown == 0
}

// spreadForecastInputs marks the effects of the forecast's inputs as such, and then the probes that have found
// the same fault on a host. The forecast does not know the other effects of such a probe.
func spreadForecastInputs(links []link) {
	for _, l := range links {
		l.effect.isForecastInput = l.effect.isForecastInput || l.cause.isForecastInput
	}
	for _, l := range links {
		l.cause.isForecastInput = l.cause.isForecastInput || l.effect.isForecastInput && l.cause.To == ""
	}
}
