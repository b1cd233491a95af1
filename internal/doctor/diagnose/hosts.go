package diagnose

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/humanize"
)

// hostFindings names the nodes that are broken or could not take over. They come before what follows from them. known has the addresses
// of nodes whose problem is already explained. This node's own problems are named in full elsewhere.
func hostFindings(s core.Status, explained []string) (out findingList) {
	for _, m := range s.Members {
		switch {
		case m.Name == s.Node && m.Alive, slices.Contains(explained, m.Address):
		case !m.Alive && !isStarting(s):
			out = append(out, escalateIfOutage(s, m, unreachableFinding(s, m)))
		case m.Alive && m.UnableReason != "":
			out = append(out, escalateIfOutage(s, m, newFinding("node-unable", Warning, "node "+m.Name+" is heard and cannot do its part: "+m.UnableReason,
				"mend that before another node fails, or is stopped")))
		case m.Alive && m.Voter && !m.Ready:
			out.add("not-ready", Warning, dontStopAdvice, "node %s does not confirm leases yet", m.Name)
		case m.Alive:
			for _, reason := range slices.Sorted(maps.Keys(m.Ineligible)) {
				out.add("unfit", Warning, "quorate status on "+m.Name+" says more", "node %s could not take over %s: %s", m.Name, humanize.JoinTruncated(m.Ineligible[reason]), reason)
			}
		}
	}
	return out
}

// gravest gives a finding about a node the grade of what follows from it, so that it comes first.
func escalateIfOutage(s core.Status, m core.MemberStatus, f Finding) Finding {
	if slices.ContainsFunc(s.VIPs, func(v core.VIPStatus) bool { return v.Owner == m.Name && !v.IsServed() }) {
		f.Grade = max(f.Grade, Outage)
	}
	return f
}
