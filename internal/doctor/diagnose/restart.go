package diagnose

import (
	"cmp"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// restartFindings reports that this node's daemon would not start again as the same member. The error
// itself can quote the configuration file, and so is included only if detailed is true.
func restartFindings(s nodestatus.Status, detailed bool) (out findingList) {
	p := s.RestartProblem
	if p == nil || p.Unsettled {
		return nil
	}
	detail := ""
	if detailed {
		detail = humanize.Prefixed(": ", p.Detail)
	}
	out.addAbout(s.Node, finding.Restart, finding.Warning, "on "+s.Node+", "+p.Repair,
		"%s%s", describeRestartProblem(s.Node, p), detail)
	return out
}

func describeRestartProblem(node string, p *nodestatus.RestartProblem) string {
	if p.LosesState {
		return node + " would lose votes or log entries in a restart, because " + p.Cause
	}
	return node + " would not come back after a restart, because " + p.Cause
}

// RestartReason names a node that would not come back after a restart, or returns "" if there is none. For
// the reporting node, that includes a fault that is too recent for a finding.
func RestartReason(s nodestatus.Status) string {
	if p := s.RestartProblem; p != nil {
		return describeRestartProblem(s.Node, p)
	}
	isRestart := func(r nodestatus.ReportedFinding) bool { return r.ID == finding.Restart }
	reason := ""
	for _, m := range s.Members {
		r, _ := slicesx.Find(m.Findings, isRestart)
		reason = cmp.Or(reason, r.Message)
	}
	return reason
}
