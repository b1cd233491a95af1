package diagnose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// hostFindings returns findings for members that are down, impaired or unable to take over. For the local
// node it reports only that the node is still making contact. The local node's other problems are reported
// in detail elsewhere.
func hostFindings(s nodestatus.Status) (out findingList) {
	for _, m := range s.Members {
		switch {
		case isMakingContact(m):
			out.addAbout(m.Name, finding.NotReady, finding.Warning, "check again in a few seconds, and stop no node meanwhile",
				"node %s is not in contact with all voters yet", m.Name)
		case m.Name == s.Node && m.Alive:
		case !m.Alive && !canObserve(s, m):
		case !m.Alive && !s.Quorum && isPreviousWitness(s, m):
			out = append(out, previousWitnessFinding(s, m))
		case !m.Alive && !isStarting(s):
			out = append(out, withDownGroups(s, m, unreachableFinding(s, m)))
		case m.Alive && m.UnableReason != "":
			out = append(out, withDownGroups(s, m, unableFinding(s, m)))
		case m.Alive && m.Voter && !m.Ready && !m.VotePending:
			out.addAbout(m.Name, finding.NotReady, finding.Warning, dontStopAdvice,
				"node %s does not confirm leases yet", m.Name)
		case m.Alive:
			for _, reason := range slices.Sorted(maps.Keys(m.Ineligible)) {
				out = append(out, unfitFinding(s, m, reason))
			}
		}
	}
	return out
}

// canObserve reports whether the reporting node would know if m were running. Two non-voters exchange
// no renewals, and learn about each other from a majority of the voters.
func canObserve(s nodestatus.Status, m nodestatus.MemberStatus) bool {
	isNonvoterSelf := func(n nodestatus.MemberStatus) bool { return n.Name == s.Node && !n.Voter }
	return s.Quorum || m.Voter || !slices.ContainsFunc(s.Members, isNonvoterSelf)
}

// unableFinding reports a reachable member that cannot vote.
func unableFinding(s nodestatus.Status, m nodestatus.MemberStatus) Finding {
	f := newFinding(finding.NodeUnable, memberLossSeverity(s, m),
		"node "+m.Name+" is reachable but not operational: "+m.UnableReason,
		"run `quorate status` on "+m.Name+" for details, and do not stop another node until this is resolved")
	details, hasDetails := findDetails(m, f.Code)
	switch {
	case m.UnableCode == nodestatus.CodeNoMajority:
		f.scope.culprit = m.Name
		if slices.Contains(m.CutVoters, s.Node) {
			f.Message, f.Advice = blockedPortTexts(s, m)
		}
		f = f.quoting(ConnectionErrors(s, m.Name))
	case hasDetails:
		f.Message = "node " + m.Name + " cannot write to its disk: " + details.Message
		f.Advice = fmt.Sprintf(diskAdvice, m.Name)
		if m.Address == s.Witness {
			f.Advice = WitnessDiskAdvice
		}
	}
	f.scope.failing = m.UnableCode
	return f.about(m.Name)
}

// unfitFinding reports that a peer is ineligible for some groups for the given reason.
func unfitFinding(s nodestatus.Status, m nodestatus.MemberStatus, reason string) Finding {
	groups := m.Ineligible[reason]
	list := humanize.JoinTruncated(groups)
	details, _ := findDetails(m, unfitCode(reason))
	failing := cmp.Or(details.FailingCode, nodestatus.Code(reason))
	message := fmt.Sprintf("node %s is ineligible to take over %s: %s", m.Name, list, reason)
	advice := repairAdvice(failing, m.Name, findGroup(s, groups[0]).Announce != "")
	advice += humanize.Prefixed(". ", details.Advice)
	f := newFinding(finding.Unfit, finding.Warning, message+humanize.Parenthesize(details.Message),
		cmp.Or(advice, "run `quorate status` on "+m.Name+" for details"))
	f.scope.failing = failing
	f.scope.downInterface = details.Interface
	f.scope.lostGroups = groups
	if eligibility.Named(reason).Effect == eligibility.Excluded {
		f.summary = m.Name + " cannot hold " + list
	}
	return f.withCode(unfitCode(reason)).about(m.Name)
}

// downGroupsOf returns the names of the groups that m owns and that are down.
func downGroupsOf(s nodestatus.Status, m nodestatus.MemberStatus) (names []string) {
	for i := range s.VIPs {
		if v := &s.VIPs[i]; v.Owner == m.Name && s.IsDown(v) {
			names = append(names, v.Name)
		}
	}
	return names
}

// withDownGroups adds the groups of m that are down to the message of f, a finding about m. The
// text for humans shows f in place of the findings about those groups, and must still name them.
func withDownGroups(s nodestatus.Status, m nodestatus.MemberStatus, f Finding) Finding {
	if down := downGroupsOf(s, m); len(down) > 0 {
		f.Message += "; the VIPs of " + humanize.JoinTruncated(down) + " are down"
	}
	return f
}

// UnhealthyNodes returns the names of the members on which a health check or tracked interface is known to have
// a fault, sorted by name.
func UnhealthyNodes(s nodestatus.Status) (names []string) {
	for _, m := range s.Members {
		if len(m.Ineligible[string(codeCheckFailed)]) > 0 {
			names = append(names, m.Name)
		}
	}
	for i := range s.VIPs {
		v := &s.VIPs[i]
		names = append(names, v.WeightedFaultOn...)
		if v.OwnerFailing {
			names = append(names, v.Owner)
		}
		if reportedReason(v) == codeCheckFailed && !isStarting(s) {
			names = append(names, s.Node)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
