package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// witnessName returns the name of the shared witness that this node uses, or "" if that is no member.
func witnessName(s nodestatus.Status) string {
	m, _ := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return s.Witness != "" && m.Address == s.Witness })
	return m.Name
}

// nodesWithOtherWitness returns the running nodes that use another `witness` than this one.
func nodesWithOtherWitness(s nodestatus.Status) (names []string) {
	for _, m := range s.Members {
		if m.Alive && m.OtherWitness {
			names = append(names, m.Name)
		}
	}
	return names
}

// isChangingWitness reports whether this node has registered with a witness that other nodes do not use yet.
// Only their reload can give the cluster its fault tolerance back.
func isChangingWitness(s nodestatus.Status) bool {
	return linkStateTo(s, s.Witness) == nodestatus.LinkOK && len(nodesWithOtherWitness(s)) > 0
}

// witnessChangeWaitReason replaces WaitReason while the witness is being replaced. The cluster
// tolerates no failure until the other nodes have reloaded, so waiting for that would never end.
// All conditions that do not depend on the witness's vote still apply.
func witnessChangeWaitReason(s nodestatus.Status) string {
	hosts := slices.DeleteFunc(slices.Clone(s.Members), isWitness)
	if m, found := slicesx.Find(hosts, func(m nodestatus.MemberStatus) bool { return m.Voter && !m.Alive }); found {
		return m.Name + " is unreachable"
	}
	needsWitness := func(v nodestatus.VIPStatus) bool {
		return v.Forecast != nil && v.Forecast.IfStopped.Code == nodestatus.CodeQuorumLost
	}
	otherGroups := s
	otherGroups.VIPs = slices.DeleteFunc(slices.Clone(s.VIPs), needsWitness)
	return cmp.Or(memberWaitReason(s, hosts), hookWaitReason(s), forecastWaitReason(otherGroups))
}

// otherWitnessFindings reports that the nodes disagree about the witness, as they do while it is replaced.
// It returns nothing if this node cannot register with its own witness. That failure has its own finding,
// and this node must not advise the others to switch to a witness that may not work.
func otherWitnessFindings(s nodestatus.Status) []Finding {
	others := nodesWithOtherWitness(s)
	if len(others) == 0 || s.Witness != "" && !isChangingWitness(s) {
		return nil
	}
	f := newFinding(finding.Witness, voterLossSeverity(s),
		fmt.Sprintf("%s runs with another `witness` than %s", s.Node, humanize.JoinTruncated(others)),
		"set the current witness token on every node, and reload those that still use the old one; adding or "+
			"deleting `witness` needs a restart, during which the VIPs of a pair are down")
	for _, m := range s.Members {
		if isWitness(m) {
			f.scope.peers = append(f.scope.peers, m.Name)
		}
	}
	return []Finding{f.withCode(codeOtherWitness)}
}

// isPreviousWitness reports whether m is the witness that this node has left, but that still has a vote. Such
// a witness is probably healthy, and seems unreachable only because the node no longer contacts it.
func isPreviousWitness(s nodestatus.Status, m nodestatus.MemberStatus) bool {
	return s.PreviousWitness != "" && m.Address == s.PreviousWitness
}

// withPreviousWitness extends the finding f, about a missing quorum, for a node that has switched to a new
// witness while the previous one still has the vote. The advice of f stays, because the node cannot tell
// whether that witness still runs, or has lost its vote in a change that the node has missed.
func withPreviousWitness(s nodestatus.Status, f Finding) Finding {
	if s.PreviousWitness == "" || f.Code != CodeNoQuorum {
		return f
	}
	f.Message += "; the last known voters include the witness at " + s.PreviousWitness + ", which this node no longer uses"
	f.Advice = previousWitnessAdvice(s) + ". The quorum also returns with the other nodes: " + f.Advice
	if m, found := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return isPreviousWitness(s, m) }); found {
		f.scope.peers = append(f.scope.peers, m.Name)
	}
	return f
}

// previousWitnessFinding reports m, the previous witness of a node without a quorum.
func previousWitnessFinding(s nodestatus.Status, m nodestatus.MemberStatus) Finding {
	message := "this node no longer contacts " + memberLabel(m, m.Address)
	return newFinding(finding.NodeSilent, memberLossSeverity(s, m), message, previousWitnessAdvice(s)).about(m.Name)
}

func previousWitnessAdvice(s nodestatus.Status) string {
	return "restore the token of the witness at " + s.PreviousWitness + " as `witness:` in this node's " +
		"configuration file, and reload, if that witness still runs"
}

// recoverHint returns the last resort of a node without a quorum, to be appended to other advice. It is empty
// while a previous witness may complete the majority, because a recovery can cause a split brain.
func recoverHint(s nodestatus.Status) string {
	if s.PreviousWitness != "" {
		return ""
	}
	return "; if a majority is permanently lost, see `quorate recover --help`"
}

// WitnessNeededReason returns why the reporting node must keep the shared witness that it uses, which has a
// vote. It returns "" if the node has a majority without that witness. Only the voters count that have
// confirmed their readiness within maxAge, because a host that has just failed still looks alive for a lease.
func WitnessNeededReason(s nodestatus.Status, maxAge time.Duration) string {
	if s.ClusterID == "" {
		return "this node has had no quorum since it started"
	}
	voters := s.AllVoters()
	witness, hasVote := slicesx.Find(voters, func(m nodestatus.MemberStatus) bool { return m.Address == s.Witness })
	if !hasVote { // the status lags behind Raft
		return "the vote of the old witness is changing"
	}
	self := findMember(s, s.Node)
	if SpareVotes(self, withFailed(voters, witness.Name)) >= 0 {
		return UnconfirmedVoterReason(s, maxAge)
	}
	var missing []string
	for _, m := range voters {
		if m.Name != witness.Name && !(IsWorkingVoter(m) && Reaches(self, m)) {
			missing = append(missing, m.Name)
		}
	}
	if len(missing) == 0 {
		return "the quorum needs the old witness, because too few hosts vote"
	}
	return "the quorum needs the old witness while " + joinWithVerb(missing) + " unreachable or not ready"
}

// TwoWitnessesReason names the nodes that have yet to switch while the running nodes use different shared
// witnesses, and returns "" otherwise. Until they have switched, a pair cannot lose either host.
func TwoWitnessesReason(s nodestatus.Status) string {
	if f, isStuck := newHostWitnessFinding(s); isStuck {
		return f.Message + ": " + f.Advice
	}
	behind := slicesx.Filter(s.Members, func(m nodestatus.MemberStatus) bool { return m.WitnessBehind })
	if len(behind) == 0 {
		return ""
	}
	var unaware []string // a node that is switching has the new token already
	for _, m := range behind {
		if !m.SwitchingWitness {
			unaware = append(unaware, m.Name)
		}
	}
	if len(unaware) == 0 {
		return WitnessSwitchReason(s)
	}
	return fmt.Sprintf("the nodes use different witnesses, and %s yet to switch: set the same `witness:` on "+
		"every node, and reload", joinWithHave(unaware))
}

func joinWithHave(names []string) string {
	if len(names) == 1 {
		return names[0] + " has"
	}
	return humanize.JoinTruncated(names) + " have"
}

// newHostWitnessFinding reports a host that has joined with another witness than the one that votes, while the
// voting hosts are no majority by themselves. The new host gets no vote because it does not reach that witness,
// and the other hosts cannot leave that witness until the new host votes.
func newHostWitnessFinding(s nodestatus.Status) (_ Finding, isStuck bool) {
	self := findMember(s, s.Node)
	var newHosts, witnesses []nodestatus.MemberStatus
	votingHosts := 0
	for _, m := range s.Members {
		// OtherWitness is relative to the reporting node, which may be on either side.
		usesOther := m.OtherWitness
		if !self.WitnessBehind {
			usesOther = m.Name == s.Node
		}
		switch {
		case m.Voter && m.WitnessBehind:
			votingHosts++
		case m.Voter && isWitness(m):
			witnesses = append(witnesses, m)
		case m.Voter:
			return Finding{}, false
		case m.Alive && !isWitness(m) && usesOther:
			newHosts = append(newHosts, m)
		}
	}
	if votingHosts != 1 || len(witnesses) != 1 || len(newHosts) == 0 {
		return Finding{}, false
	}
	host, witness := newHosts[0], witnesses[0]
	severity := finding.Broken
	if !s.Quorum {
		severity = finding.Outage
	}
	f := newFinding(finding.Witness, severity,
		fmt.Sprintf("%s cannot get a vote, because it does not use the witness at %s, which the quorum needs",
			host.Name, witness.Address),
		fmt.Sprintf("set the token of the witness at %s as `witness:` on every node, and reload; to replace that "+
			"witness, keep its old token until %s votes", witness.Address, host.Name))
	f.scope.peers = []string{host.Name, witness.Name}
	return f.withCode(codeNewHostWitness), true
}

// WitnessSwitchReason returns a message that names a running node that has yet to switch to a new witness.
// It returns "" if there is no such node.
func WitnessSwitchReason(s nodestatus.Status) string {
	m, found := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Alive && m.SwitchingWitness })
	if !found {
		return ""
	}
	return m.Name + " has not switched to the new witness yet; `quorate status` there shows why"
}
