package diagnose

import (
	"cmp"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// checkPreflight reports what the tests of `quorate check` found on the node.
func (e hostEvaluator) checkPreflight() {
	e.expectChecks(finding.Config)
	if e.Preflight == nil {
		if !hasSkipped(e.Facts, finding.Config) {
			e.addAdvisedFinding(finding.Note, finding.Unknown, nodestatus.Subject{Node: e.Name},
				"config, standby: version "+e.Version+" does not run these tests",
				"run `quorate check` and `quorate status` on that node, or upgrade it")
		}
		return
	}
	// The status may have reported these conditions already.
	known := map[finding.ID]bool{}
	for _, f := range e.findings {
		if cmp.Or(f.Node, e.in.Node) == e.Name && (f.ID == finding.NotApplied || f.ID == finding.AddressGone) {
			known[f.ID] = true
		}
	}
	e.countCheck(finding.Config)
	for _, found := range e.Preflight.Findings {
		if !known[found.ID] {
			e.addPreflightFinding(e.Name, found)
		}
		// These two do not contradict the statement that the files load and the programs exist.
		isSeparate := found.ID == finding.Boot || found.ID == finding.FilePermissions
		if found.Severity != finding.Note && !isSeparate || found.ID == finding.Unknown {
			e.refuted[finding.Config] = true
		}
	}
}

// mergeHookPrograms keeps a hook program that cannot run from being reported twice. The probe's
// findings have the details, but only the finding from the status knows which groups the node
// loses. The former therefore get that information. If the probe has found nothing, the finding
// from the status is added instead.
func (e hostEvaluator) mergeHookPrograms() {
	fromStatus, found := e.hookPrograms[e.Name]
	if !found {
		return
	}
	isListed := false
	for i := range e.findings {
		if f := &e.findings[i]; f.Code == fromStatus.Code && f.Node == e.Name && f.Severity > finding.Note {
			f.scope.lostGroups = fromStatus.scope.lostGroups
			f.isForecastInput = fromStatus.isForecastInput
			isListed = true
		}
	}
	if !isListed {
		e.findings = append(e.findings, fromStatus)
		e.refuted[finding.Config] = true
	}
}

func (e *evaluator) addPreflightFinding(node string, found doctor.Finding) {
	if f, ok := decodePreflight(node, found); ok {
		e.findings = append(e.findings, f)
	}
}
