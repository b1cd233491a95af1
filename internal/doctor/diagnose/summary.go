package diagnose

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A Summary is the headline of a status report: the overall state, the recommended action if
// something is wrong, and the facts on which the assessment is based.
type Summary struct {
	Verdict                finding.Severity
	Message, Advice, Basis string
	// Headline is Message with the id of the finding, for terminals.
	Headline string
	// SteadyBasis is Basis without the remaining lease, which looks like a countdown on a live page.
	SteadyBasis string
}

// Summarize returns the Summary of a status and its findings, which must be in the order that
// Findings returns.
func Summarize(s nodestatus.Status, all []Finding) Summary {
	out := Summary{Verdict: Verdict(all)}
	switch {
	case out.Verdict > finding.OK:
		others := ""
		if more := len(RootCauses(all)) - 1; more > 0 {
			others = fmt.Sprintf(" (and %d more below)", more)
		}
		out.Message = all[0].Message + others
		out.Headline = WithID(all[0].Message, all[0].ID) + others
		out.Advice = all[0].Advice
	case s.Shadow:
		out.Message = "all VIPs would be up"
	case s.Election == nodestatus.ElectionVRRP:
		out.Message = "VRRP is running for all groups"
	default:
		out.Message = "all VIPs are up"
	}
	out.Headline = cmp.Or(out.Headline, out.Message)
	out.Basis = describeView(s, out.Verdict, describeRemainingLease(s))
	out.SteadyBasis = describeView(s, out.Verdict, "")
	return out
}

// describeView returns the second line of the status. leaseDetail is printed after the lease
// duration.
func describeView(s nodestatus.Status, verdict finding.Severity, leaseDetail string) string {
	if s.Election == nodestatus.ElectionVRRP {
		return s.Node + ", a standalone VRRP router: " + NoSingleOwner
	}
	cluster := cmp.Or(humanize.Prefixed("cluster ", s.Cluster), "no cluster")
	basis := describeBasis(s, verdict) + leaseDetail + humanize.Prefixed("; leader ", s.Leader)
	return fmt.Sprintf("%s, seen from %s: %s", cluster, s.Node, basis)
}

// WithID returns the message of a finding followed by the id under which docs/findings.md lists it.
func WithID(message string, id finding.ID) string { return message + " [" + string(id) + "]" }

// DescribeFence formats how leases are enforced (bpf or lifetime), followed by how the BPF programs
// are attached, if that is known.
func DescribeFence(kind, attached string) string { return kind + humanize.Parenthesize(attached) }

// describeBasis lists the facts on which the single-owner guarantee currently depends.
func describeBasis(s nodestatus.Status, verdict finding.Severity) string {
	voters, reachable := s.VoterCounts()
	out := fmt.Sprintf("%d of %s reachable", reachable, humanize.Count(voters, "voter"))
	switch tolerance := FaultTolerance(s.AllVoters()); {
	case voters == 0:
		out = "no voters known"
	case tolerance > 0 && verdict >= finding.Outage: // true of the votes, but misleading beneath an outage
	case tolerance > 0:
		out += ", " + DescribeTolerance(tolerance)
	case reachable > voters/2:
		out += ", no fault tolerance"
	}
	out += fmt.Sprintf("; fence %s; lease %s",
		DescribeFence(s.Fence, s.FenceAttached), humanize.ShortDuration(s.LeaseMS))
	if len(s.SpeaksFor) > 0 {
		out += "; this host may send from the VIPs of " + humanize.Join(s.SpeaksFor) + " without owning them"
	}
	if len(s.RealServerFor) > 0 {
		out += fmt.Sprintf("; this host serves %s from its loopback interface without owning it "+
			"(declare this with speaks_for: [%[1]s])",
			humanize.Join(s.RealServerFor))
	}
	return out
}

func describeRemainingLease(s nodestatus.Status) string {
	if left, ok := minLeaseRemaining(s); ok {
		return fmt.Sprintf(", at least %s remaining", humanize.ShortDuration(left))
	}
	return ""
}

// minLeaseRemaining returns the shortest remaining time among the leases that this node holds, in
// milliseconds. ok is false if it holds none.
func minLeaseRemaining(s nodestatus.Status) (left float64, ok bool) {
	for _, v := range s.VIPs {
		if v.State != nodestatus.GroupActive || v.Unconfirmed {
			continue
		}
		if !ok || v.LeaseRemainingMS < left {
			left = v.LeaseRemainingMS
			ok = true
		}
	}
	return left, ok
}
