package diagnose

import (
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// hostFindings returns findings for members that are down, impaired or unable to take over. It
// skips the local node, whose problems are reported in detail elsewhere.
func hostFindings(s nodestatus.Status) (out findingList) {
	for _, m := range s.Members {
		switch {
		case m.Name == s.Node && m.Alive:
		case !m.Alive && !isStarting(s):
			out = append(out, escalateIfOutage(s, m, unreachableFinding(s, m)))
		case m.Alive && m.UnableReason != "":
			message := "node " + m.Name + " is reachable but not operational: " + m.UnableReason
			advice := "run `quorate status` on " + m.Name +
				" for details, and do not stop another node until this is resolved"
			f := newFinding(finding.NodeUnable, finding.Warning, message, advice).about(m.Name)
			out = append(out, escalateIfOutage(s, m, f))
		case m.Alive && m.Voter && !m.Ready && !m.VotePending:
			out.addAbout(m.Name, finding.NotReady, finding.Warning, dontStopAdvice,
				"node %s does not confirm leases yet", m.Name)
		case m.Alive:
			for _, reason := range slices.Sorted(maps.Keys(m.Ineligible)) {
				message := fmt.Sprintf("node %s is ineligible to take over %s: %s",
					m.Name, humanize.JoinTruncated(m.Ineligible[reason]), reason)
				f := newFinding(finding.Unfit, finding.Warning, message,
					"run `quorate status` on "+m.Name+" for details")
				out = append(out, f.withCode(unfitCode(reason)).about(m.Name))
			}
		}
	}
	return out
}

// escalateIfOutage raises a finding about m to at least Outage if m owns groups that are down. The
// finding then names those groups, because it takes the place of their findings in the text.
func escalateIfOutage(s nodestatus.Status, m nodestatus.MemberStatus, f Finding) Finding {
	var down []string
	for i := range s.VIPs {
		if v := &s.VIPs[i]; v.Owner == m.Name && s.IsDown(v) {
			down = append(down, v.Name)
		}
	}
	if len(down) > 0 {
		f.Severity = max(f.Severity, finding.Outage)
		f.Message += "; the VIPs of " + humanize.JoinTruncated(down) + " are down"
	}
	return f
}
