package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// checkStandbyServices reports the result of comparing the standbys with the owners. A difference is
// never more than a warning, because the standby may differ on purpose.
func (e *evaluator) checkStandbyServices() {
	c := e.in.Services
	for _, gap := range c.Gaps {
		severity := finding.Warning
		switch {
		case gap.MayBeHarmless:
			severity = finding.Note
		case gap.NoReply && e.hasLossyPath(gap.Standby):
			severity = finding.Note
			gap.Advice = "repair the packet loss between the nodes, which may be the cause, and run `quorate doctor` again"
		}
		f := newFinding(finding.StandbyService, severity, gap.Message, gap.Advice).about(gap.Standby)
		f.Groups = gap.Groups
		e.findings = append(e.findings, f)
	}
	for _, o := range c.Omissions {
		e.addFinding(finding.Note, finding.Unknown, nodestatus.Subject{Node: o.Node}, "%s: %s", finding.StandbyService, o.Reason)
	}
	const caveat = "only a test from a client proves that a standby serves the clients"
	switch passed := slicesx.Difference(c.Ports, c.DoubtfulPorts); {
	case len(passed) > 0:
		e.addClusterFinding(finding.OK, finding.StandbyService, "compared %s with the owner on %s; %s",
			humanize.JoinTruncated(c.Standbys), doctor.DescribePorts(passed), caveat)
	case len(c.Standbys) > 0 && len(c.Ports) == 0:
		e.addClusterFinding(finding.OK, finding.StandbyService, "found no TCP port in use on the VIPs, so none was compared; %s", caveat)
	}
}

// hasLossyPath reports whether the named node has lost many, but not all, of its probes to another node.
func (e *evaluator) hasLossyPath(node string) bool {
	f := e.factsOf(node)
	return f != nil && slices.ContainsFunc(f.Paths, func(p doctor.PathStats) bool { return p.Replies > 0 && losesProbes(p) })
}
