package diagnose

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// hostFindings returns findings for members that are down, impaired or unable to take over. They
// sort before the findings that they cause. Members whose addresses are in explained already have a
// finding and are skipped, as is the local node, whose problems are reported in detail elsewhere.
func hostFindings(s nodestatus.Status, explained []string) (out findingList) {
	for _, m := range s.Members {
		switch {
		case m.Name == s.Node && m.Alive, slices.Contains(explained, m.Address):
		case !m.Alive && !isStarting(s):
			out = append(out, escalateIfOutage(s, m, unreachableFinding(s, m)))
		case m.Alive && m.UnableReason != "":
			message := "node " + m.Name + " is reachable but not operational: " + m.UnableReason
			advice := "run `quorate status` on " + m.Name +
				" for details, and do not stop another node until this is resolved"
			out = append(out, escalateIfOutage(s, m, newFinding("node-unable", Warning, message, advice)))
		case m.Alive && m.Voter && !m.Ready:
			out.add("not-ready", Warning, dontStopAdvice, "node %s does not confirm leases yet", m.Name)
		case m.Alive:
			for _, reason := range slices.Sorted(maps.Keys(m.Ineligible)) {
				out.add("unfit", Warning, "run `quorate status` on "+m.Name+" for details",
					"node %s is ineligible to take over %s: %s", m.Name, humanize.JoinTruncated(m.Ineligible[reason]),
					reason)
			}
		}
	}
	return out
}

// escalateIfOutage raises a finding about m to at least Outage if m owns a group that is not being
// served, so that the cause sorts before its effect.
func escalateIfOutage(s nodestatus.Status, m nodestatus.MemberStatus, f Finding) Finding {
	if slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.Owner == m.Name && v.IsDown() }) {
		f.Grade = max(f.Grade, Outage)
	}
	return f
}
