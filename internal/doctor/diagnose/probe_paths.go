package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/humanize"
)

// checkNetworks checks the cluster port from one node to another. With two networks, the nodes depend
// only on the better one, so a fault of the other is a warning.
func (e *evaluator) checkNetworks(from, to *doctor.Facts) {
	if from.Second == nil || to.Second == nil {
		e.checkClusterPort(from, to)
		return
	}
	e.expectChecks(finding.NetworkPath)
	e.countCheck(finding.NetworkPath)
	faultOn := func(network pathstate.Path) string {
		return describePortFault(factsOn(network, from), factsOn(network, to))
	}
	better := pathstate.First
	if faultOn(pathstate.First) != "" && faultOn(pathstate.Second) == "" {
		better = pathstate.Second
	}
	e.checkClusterPort(factsOn(better, from), factsOn(better, to))
	if fault := faultOn(better.Other()); fault != "" {
		e.addPairFinding(from, to, finding.Warning, finding.NetworkPath, "on the %s network, %s", better.Other(), fault)
	}
}

// factsOn returns f with the results for the cluster port on the given network.
func factsOn(network pathstate.Path, f *doctor.Facts) *doctor.Facts {
	if network == pathstate.First {
		return f
	}
	second := *f
	second.MaxDatagramSize = f.Second.MaxDatagramSize
	second.Received = f.Second.Received
	second.Paths = f.Second.Paths
	return &second
}

// describePortFault returns the worst fault of the cluster port from one node to another, or "" if
// there is none.
func describePortFault(from, to *doctor.Facts) string {
	p, measured := findPath(from, to.Instance)
	switch {
	case !measured:
		return fmt.Sprintf("%s knows no address of %s", from.Name, to.Name)
	case receivedCount(to, from.Instance, 0, "", doctor.Small) == 0:
		return fmt.Sprintf("UDP from %s does not reach %s%s", from.Name, to.Name, humanize.Parenthesize(p.TCPProblem))
	case p.TCPProblem != "":
		return fmt.Sprintf("%s cannot connect to %s: %s", from.Name, to.Name, p.TCPProblem)
	case receivedCount(to, from.Instance, 0, "", doctor.Large) == 0:
		return fmt.Sprintf("small UDP datagrams from %s reach %s, but those of %d bytes do not",
			from.Name, to.Name, from.MaxDatagramSize)
	case losesProbes(p):
		return fmt.Sprintf("only %d of %d probes were answered", p.Replies, p.Sent)
	case from.RenewMS > 0 && p.MedianMS > from.RenewMS:
		return "the round-trip time is " + humanize.FixedMillis(p.MedianMS)
	case p.PathMTU > 0 && p.PathMTU < from.MaxDatagramSize:
		return fmt.Sprintf("the path MTU is %d, but lease datagrams can be up to %d bytes", p.PathMTU, from.MaxDatagramSize)
	}
	return ""
}

// losesProbes reports whether enough probes on a path went unanswered to warn about.
func losesProbes(p doctor.PathStats) bool {
	return float64(p.Sent-p.Replies) > lossWarningThreshold*float64(p.Sent)
}
