package diagnose

// This file converts between Finding and the released formats, none of which may change.

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// EncodeForStatus converts findings to their form in `quorate status --json` and on the status page.
// The result is never nil, so that the JSON has a list.
func EncodeForStatus(all []Finding) []nodestatus.Finding {
	out := make([]nodestatus.Finding, len(all))
	for i, f := range all {
		out[i] = nodestatus.Finding{
			ID:           f.ID,
			Code:         f.Code,
			Grade:        f.Severity.Verdict(),
			Subject:      f.Subject,
			Group:        f.Group,
			Groups:       f.Groups,
			CausedBy:     f.CausedBy,
			Consequences: f.Consequences,
			Message:      f.Message,
			Advice:       f.Advice,
			Page:         f.Page,
		}
	}
	return out
}

// encodeForDoctor converts a finding to its form in the doctor's report. Unless the check passed,
// the catalog supplies the impact, and also the advice if the finding has none.
func encodeForDoctor(f Finding) doctor.Finding {
	out := doctor.Finding{
		ID:        f.ID,
		Code:      f.Code,
		CausedBy:  f.CausedBy,
		Severity:  f.Severity.ForDoctor(),
		Node:      f.Node,
		To:        f.To,
		Interface: f.Interface,
		Message:   f.Message,
		Advice:    f.Advice,
	}
	if f.Severity > finding.OK {
		texts := catalog[f.ID]
		out.Impact = texts.impact
		out.Advice = cmp.Or(f.Advice, texts.advice)
		out.GeneralAdvice = f.Advice == ""
	}
	if f.isLoweredNote() {
		out.Impact = "other nodes are preferred as the next owner"
	}
	return out
}

// EncodePreflight converts a finding of package preflight to its form in a node's reply to the doctor.
func EncodePreflight(f Finding) doctor.Finding {
	return doctor.Finding{ID: f.ID, Code: f.Code, Severity: f.Severity.ForDoctor(), Message: f.Message,
		Advice: f.Advice}
}

// decodePreflight converts a finding in the reply of the named node. It returns false if the finding
// is incomplete.
func decodePreflight(node string, found doctor.Finding) (Finding, bool) {
	if found.ID == "" || found.Message == "" {
		return Finding{}, false
	}
	severity := found.Severity
	if severity < finding.Note { // a reply lists only problems
		severity = finding.Warning
	}
	advice := cmp.Or(found.Advice, catalog[found.ID].fix)
	return newFinding(found.ID, severity, found.Message, advice).withCode(found.Code).about(node), true
}

// maxReportedNames limits the VIPs or groups in a reported finding, which must fit into a datagram.
const maxReportedNames = 8

// encodeReported converts a finding to the form in which a node sends it to the others. The caller
// adds the state of the group.
func encodeReported(f Finding) nodestatus.ReportedFinding {
	r := nodestatus.ReportedFinding{
		ID:            f.ID,
		Code:          f.Code,
		Subject:       f.Subject,
		Grade:         f.Severity.String(),
		Message:       f.Message,
		Advice:        f.Advice,
		GroupCount:    len(f.Groups),
		Addresses:     f.scope.blocked[:min(len(f.scope.blocked), maxReportedNames)],
		MoreAddresses: len(f.scope.blocked) > maxReportedNames,
	}
	r.Unstartable = f.scope.lostGroups[:min(len(f.scope.lostGroups), maxReportedNames)]
	r.MoreUnstartable = len(f.scope.lostGroups) > maxReportedNames
	r.OnlyStartHooks = f.ID == finding.Program && f.isForecastInput
	if slices.Contains(lossCodes, f.Code) {
		r.LossyPeers = slicesx.Map(f.scope.paths[:min(len(f.scope.paths), maxReportedNames)], func(p nodePair) string { return p.to })
	}
	if len(f.Groups) > 0 {
		r.Group = f.Groups[0]
	}
	return r
}

// decodeReported converts a finding that the named node has reported. It returns false if the
// severity is not one that this version reports.
func decodeReported(node string, r nodestatus.ReportedFinding) (Finding, bool) {
	severity, ok := finding.ParseSeverity(r.Grade)
	if !ok || severity < finding.Warning {
		return Finding{}, false
	}
	f := newFinding(r.ID, severity, r.Message+" (reported by "+node+")", r.Advice).withCode(r.Code)
	f.Subject = r.Subject
	f.scope.lostGroups = r.Unstartable
	f.isForecastInput = r.OnlyStartHooks
	for _, peer := range r.LossyPeers {
		f.scope.paths = append(f.scope.paths, nodePair{node, peer})
	}
	switch {
	case r.Group == "":
		f.Node = cmp.Or(f.Node, node)
		f.Advice = humanize.Prefixed("on "+f.Node+": ", f.Advice)
	case r.GroupCount == 1:
		f.Group = r.Group
		f.Groups = []string{r.Group}
	default:
		f.Groups = []string{r.Group}
	}
	return f, true
}
