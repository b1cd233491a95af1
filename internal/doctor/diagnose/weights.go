package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A weighted health check that fails on a standby is a warning if the node would take over, and the failure is
// known to be a fault (VIPStatus.WeightedFaultOn). Otherwise the health check may select a role, and is a note.

// IsFailingSuccessor reports whether the named node would take over the group although a weighted health check
// or tracked interface has a fault there.
func IsFailingSuccessor(v *nodestatus.VIPStatus, node string) bool {
	return slices.Contains(v.WeightedFaultOn, node) && v.Forecast != nil &&
		slices.Contains(v.Forecast.IfFails.Successors, node)
}

// loweredStandbyFindings reports the weighted health checks that fail on the standby nodes of a group.
func loweredStandbyFindings(s nodestatus.Status, v *nodestatus.VIPStatus) (out []Finding) {
	if !hasLoweredStandby(*v) {
		return nil
	}
	isFailing := func(node string) bool { return IsFailingSuccessor(v, node) }
	for _, node := range v.Forecast.IfFails.Successors { // LoweredOn may be truncated
		if isFailing(node) {
			out = append(out, failingSuccessorFinding(s, v, node))
		}
	}
	others := slices.DeleteFunc(slices.Clone(v.Forecast.LoweredOn), isFailing)
	if len(others) == 0 {
		return out
	}
	message := "a weighted health check or tracked interface lowers the priority of " + humanize.JoinTruncated(others)
	if slices.Contains(others, s.Node) {
		message += humanize.Prefixed("; failing on "+s.Node+": ", strings.Join(v.FailingWeighted, "; "))
	}
	advice := "unless the health check selects a role, " + repairAdvice(codeCheckFailed, humanize.JoinTruncated(others), false)
	return append(out, newFinding(finding.Check, finding.Note, message, advice).withCode(codeStandbyLowered))
}

func failingSuccessorFinding(s nodestatus.Status, v *nodestatus.VIPStatus, node string) Finding {
	details, _ := findDetails(findMember(s, node), codeStandbyLowered)
	if node == s.Node {
		details.Message = strings.Join(v.FailingWeighted, "; ")
	}
	message := "failing on " + node + ", which would take over: " +
		cmp.Or(details.Message, "a weighted health check or tracked interface")
	advice := repairAdvice(codeCheckFailed, node, false) + "; if it is meant to fail on a standby, set selects_role"
	return newFinding(finding.Check, finding.Warning, message, advice).withCode(codeStandbyLowered).about(node)
}

// weightedFaultNotes returns the note that names this node's weighted faults for its peers, if it has any.
func weightedFaultNotes(s nodestatus.Status) []nodestatus.ReportedFinding {
	var texts []string
	for i := range s.VIPs {
		if v := &s.VIPs[i]; IsFailingSuccessor(v, s.Node) {
			texts = append(texts, v.WithoutOutput().FailingWeighted...)
		}
	}
	if len(texts) == 0 {
		return nil
	}
	texts = slices.Compact(slices.Sorted(slices.Values(texts)))
	message := strings.Join(texts[:min(len(texts), maxDetails)], "; ")
	return []nodestatus.ReportedFinding{
		encodeReported(newFinding(finding.Check, finding.Note, message, "").withCode(codeStandbyLowered)),
	}
}

func hasLoweredStandby(v nodestatus.VIPStatus) bool {
	return v.Forecast != nil && len(v.Forecast.LoweredOn) > 0
}

// Notes returns what the status shows although it changes no verdict.
func Notes(s nodestatus.Status) (notes []string) {
	if advice := DescribeLeaseAdvice(s); advice != "" {
		notes = append(notes, advice)
	}
	if !slices.ContainsFunc(s.VIPs, hasLoweredStandby) {
		return notes
	}
	for _, f := range findingsWithNotes(s) {
		if f.isLoweredNote() {
			notes = append(notes, f.Message)
		}
	}
	return notes
}

func (f *Finding) isLoweredNote() bool {
	return f.Code == codeStandbyLowered && f.Severity == finding.Note
}
