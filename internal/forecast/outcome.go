package forecast

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
)

// outcome returns what happens to g, one of the owner's groups. isUntested means that the group's service
// runs only on its owner.
func (s *scenario) outcome(g *fsm.Group, isUntested bool) nodestatus.Outcome {
	if s.blind.Result != "" {
		return s.blind
	}
	successors := s.successorsOf(g)
	unreported := s.unreportedStandbys(g)
	switch {
	case len(successors)+len(unreported) == 0:
		return s.lackOfSuccessor(g)
	case !s.hasQuorum:
		return s.lossOfQuorum(g)
	case len(successors) == 0:
		return s.lackOfReport(unreported[0])
	}
	if o := s.obstacleToTakeover(g, successors); o.Result != "" {
		if o.Code == nodestatus.CodeUnreliable { // if the failover works, the successor still has its fault
			o.KnownFault = s.knownFault(g, successors)
			o.ByDesign = o.KnownFault != "" && s.hasDrainedStandby(g)
		}
		return o
	}
	o := s.takeover(g, successors)
	if len(unreported) > 0 && o.Result != nodestatus.ResultHealthy {
		return s.lackOfReport(unreported[0])
	}
	listed := unreported[:min(len(unreported), maxNamedNodes)]
	o.MoreSuccessors = len(unreported) - len(listed)
	for _, i := range listed { // such a node gets the group only if it is healthy too
		o.Successors = append(o.Successors, s.members[i].node.Name)
	}
	slices.Sort(o.Successors)
	if o.Result == nodestatus.ResultUnhealthy {
		o.KnownFault = s.knownFault(g, successors)
		o.ByDesign = s.hasDrainedStandby(g)
	}
	o.Notes = append(o.Notes, s.failedStartNotes(g)...)
	if isUntested {
		o.Notes = append(o.Notes, "the service starts only then, and cannot be tested beforehand")
	}
	if s.delayed[g.Name] && s.event == fails {
		o.Notes = append(o.Notes, "the failover is delayed, because a fault has followed the VIP")
	}
	return o
}

// successorsOf returns the indexes of the members that may get g. It returns none if they are all
// ineligible by their own reports, because the clients are then not served. Such a node can get the group
// together with others that share a link-local address, or after it has lost the evidence for its reason.
func (s *scenario) successorsOf(g *fsm.Group) (successors []int) {
	anyEligible := false
	for i, m := range s.members {
		if slices.Contains(s.targets[g.Name], m.node.ID) && !m.cannotStart(g.Name) {
			successors = append(successors, i)
			reported := eligibility.Of(s.in.Nodes[m.node.ID].Reports[g.Name].Unfit)
			anyEligible = anyEligible || reported.Effect < eligibility.Excluded
		}
	}
	if !anyEligible {
		return nil
	}
	return successors
}

// unreportedStandbys returns the indexes of the members that may be able to take g, for all that this node
// knows.
func (s *scenario) unreportedStandbys(g *fsm.Group) (standbys []int) {
	for i, m := range s.members {
		if m.unreported && m.node.ID != s.owner && eligibility.IsAllowed(s.in.State, m.node, g) {
			standbys = append(standbys, i)
		}
	}
	return standbys
}

func (s *scenario) lackOfReport(i int) nodestatus.Outcome {
	node := s.members[i].node
	if s.in.Nodes[node.ID].Heard {
		return unknown(nodestatus.CodeSettling, node.Name+" has yet to report on the current configuration")
	}
	return unknown(nodestatus.CodeLacksReports, "only voters get the reports of "+node.Name+"; run the command on one")
}

func (s *scenario) down(code nodestatus.Code, reason string) nodestatus.Outcome {
	return nodestatus.Outcome{Result: nodestatus.ResultDown, Code: code, Reason: reason, ByDesign: s.isTooSmall()}
}

func (s *scenario) lossOfQuorum(g *fsm.Group) nodestatus.Outcome {
	reason := s.describeLoss(s.in.State.NameOf(s.owner))
	if s.event == stops && g.OnQuorumLoss == fsm.QuorumLossHold {
		return unknown(nodestatus.CodeUnreliable, reason+"; with on_quorum_loss: hold, the next owner keeps the VIPs "+
			"only if it has brought them up by then")
	}
	return s.down(nodestatus.CodeQuorumLost, reason)
}

// maxNamedNodes limits the nodes that an outcome names although they are not known to get the group.
const maxNamedNodes = 3

// lackOfSuccessor returns the outcome for a group that no node gets.
func (s *scenario) lackOfSuccessor(g *fsm.Group) nodestatus.Outcome {
	var faults, choices, awaitingRole []string
	var obstacles []eligibility.Obstacle
	for _, m := range s.members {
		if m.node.Role != fsm.Member || m.node.ID == s.owner {
			continue
		}
		v := s.next.Verdict(m.node, g)
		obstacles = append(obstacles, v.Worst())
		if v.Has(eligibility.Drained) { // the drain may be hidden by a fault, and outlasts its repair
			obstacles = append(obstacles, eligibility.Obstacle{Reason: eligibility.Drained, Node: m.node.Name, Group: g})
		}
		switch {
		case !v.IsChosen() && m.cannotStart(g.Name):
			faults = append(faults, m.node.Name+" "+cannotStart)
		case s.hasQuorum && m.hasFailingDisk() && !isRuledOutAnyway(v):
			return describeDisk(m)
		case !v.IsChosen():
			faults = append(faults, describeExclusion(m.node.Name, v))
		case v.Has(eligibility.UnknownRole) && !v.HasFault() && eligibility.IsAllowed(s.in.State, m.node, g):
			awaitingRole = append(awaitingRole, m.node.Name)
		default:
			choices = append(choices, describeExclusion(m.node.Name, v))
		}
	}
	if len(awaitingRole) > 0 {
		return s.lackOfRole(g, awaitingRole)
	}
	o := s.down(nodestatus.CodeNoStandby, listReasons(slices.Concat(faults, choices)))
	o.Advice = adviseOn(obstacles)
	o.ByDesign = o.ByDesign || len(faults) == 0 || s.hasDrainedStandby(g)
	if !s.hasQuorum {
		o.Notes = []string{s.describeLoss(s.in.State.NameOf(s.owner))}
	}
	return o
}

// isRuledOutAnyway reports whether a node would not get a group even if it were operational.
func isRuledOutAnyway(v eligibility.Verdict) bool {
	return slices.ContainsFunc(v, func(o eligibility.Obstacle) bool {
		return o.Reason != eligibility.NotOperational && (o.Effect == eligibility.Excluded || o.IsExcludedByRelease())
	})
}

// hasDrainedStandby reports whether a drain keeps g from another node. A rolling restart waits while the
// restarted node is still drained, and must not wait for ever because a third node has a fault.
func (s *scenario) hasDrainedStandby(g *fsm.Group) bool {
	return slices.ContainsFunc(s.members, func(m member) bool {
		return m.node.Role == fsm.Member && m.node.ID != s.owner && s.in.State.Drained[m.node.ID] && !g.Excludes(m.node.Name)
	})
}

const cannotStart = "cannot run the before_active hook"

// failedStartNotes names the standbys that may get g before its successor does, and fail to start it.
func (s *scenario) failedStartNotes(g *fsm.Group) (notes []string) {
	for _, m := range s.members {
		isStandby := m.cannotStart(g.Name) && m.node.ID != s.owner && eligibility.IsAllowed(s.in.State, m.node, g)
		if isStandby && len(notes) < maxNamedNodes {
			notes = append(notes, m.node.Name+" may be tried first, but "+cannotStart)
		}
	}
	return notes
}

// lackOfRole returns the outcome for a group that the named nodes would get if they had the role.
func (s *scenario) lackOfRole(g *fsm.Group, nodes []string) nodestatus.Outcome {
	if !s.hasQuorum {
		return s.lossOfQuorum(g)
	}
	o := s.down(nodestatus.CodeOtherRole, "")
	o.Successors = nodes
	o.ByDesign = true
	o.Reason = "no other node has the role; the group moves to " + o.JoinSuccessors() + " once the role check passes there"
	return o
}

// describeExclusion says why the named node, on which v is the verdict, does not get a group.
func describeExclusion(node string, v eligibility.Verdict) string {
	worst := v.Worst()
	switch {
	case worst.Effect == eligibility.Excluded:
		return worst.String()
	case worst.IsExcludedByRelease():
		return worst.String() + ", and when_all_fail is release"
	case worst.Effect == eligibility.Failing:
		return worst.String()
	}
	return node + " cannot hold the groups that share a link-local address with this one"
}

func listReasons(reasons []string) string {
	if more := len(reasons) - maxNamedNodes; more > 0 {
		reasons = append(reasons[:maxNamedNodes], fmt.Sprintf("and %d more", more))
	}
	return cmp.Or(strings.Join(reasons, "; "), "the cluster has no other host")
}

// obstacleToTakeover returns the outcome for a group that gets a new owner, but may not come up there. It
// returns zero if the group does come up.
func (s *scenario) obstacleToTakeover(g *fsm.Group, successors []int) nodestatus.Outcome {
	if s.in.IsIncomplete(g.Name) {
		owner := s.in.State.NameOf(s.owner)
		if slices.ContainsFunc(s.members, func(m member) bool { return m.node.ID == s.owner && m.TakenAddress }) {
			return s.down(nodestatus.CodeAddressTaken, "another host uses an address that was added to the group. "+
				owner+" serves the other VIPs, but a new owner must bring up all of them")
		}
		o := unknown(nodestatus.CodeAddingVIPs, owner+" has not added all VIPs of the group yet")
		o.ByDesign = s.isTooSmall()
		return o
	}
	for _, i := range successors {
		if reason := s.in.WhyHeldElsewhere(g, s.members[i].node.ID); reason != "" {
			return s.down(nodestatus.CodeHeldElsewhere, reason)
		}
		if doubt := s.doubtAbout(i); doubt.Result != "" {
			return doubt
		}
		if doubt := s.doubtAboutGroup(s.members[i], g); doubt.Result != "" {
			return doubt
		}
	}
	return nodestatus.Outcome{}
}

// doubtAboutGroup returns an unknown outcome if it is not known whether m can serve g, and otherwise zero.
func (s *scenario) doubtAboutGroup(m member, g *fsm.Group) nodestatus.Outcome {
	switch {
	case m.MoreUnstartable && s.in.State.Document.HasBeforeActive(g):
		o := unknown(nodestatus.CodeStartHook,
			m.node.Name+" "+cannotStart+" of many groups; run the command there to see which")
		o.ByDesign = s.hasDrainedStandby(g)
		return o
	case s.in.Nodes[m.node.ID].Reports[g.Name].Unfit == election.UnfitNoLAN && !m.HasLANFault && !g.UsesBGP():
		return unknown(nodestatus.CodeSettling, m.node.Name+" has yet to confirm that it reaches the LAN")
	}
	return nodestatus.Outcome{}
}

// takeover returns the outcome for a group that one of the successors brings up.
func (s *scenario) takeover(g *fsm.Group, successors []int) nodestatus.Outcome {
	o := nodestatus.Outcome{Result: nodestatus.ResultHealthy}
	setUnhealthy := func(code nodestatus.Code, reason, advice string) {
		if o.Result == nodestatus.ResultHealthy {
			o.Result = nodestatus.ResultUnhealthy
			o.Code = code
			o.Reason = reason
			o.Advice = advice
		}
	}
	for _, i := range successors {
		m := s.members[i]
		o.Successors = append(o.Successors, m.node.Name)
		for _, obstacle := range s.in.Verdict(m.node, g) {
			switch {
			case obstacle.Unfit == 0: // the decision has taken the obstacle into account
			case obstacle.Effect == eligibility.Avoided:
				o.Notes = append(o.Notes, obstacle.String())
			default:
				setUnhealthy(nodestatus.Code(obstacle.Name), obstacle.String(), obstacle.Repair(m.node.Name))
			}
		}
		if s.in.State.HadFullWeights[g.Name] && s.in.Nodes[m.node.ID].Reports[g.Name].Adjust < s.fullSum(g) {
			failed := eligibility.Of(election.UnfitCheckFailed)
			setUnhealthy(nodestatus.Code(failed.Name), m.node.Name+" fails a weighted health check or tracked interface",
				failed.Repair(m.node.Name))
		}
		for _, setting := range m.Settings {
			subject := fmt.Sprintf("a host setting on %s (finding %s) ", m.node.Name, setting.ID)
			isBlocked := func(a netip.Addr) bool { return slices.Contains(setting.Addresses, a.String()) }
			switch {
			case slices.ContainsFunc(g.Addrs(), isBlocked):
				setUnhealthy(nodestatus.CodeHostSetting, subject+"blocks one of the VIPs", "")
			case setting.IsTruncated:
				setUnhealthy(nodestatus.CodeHostSetting, subject+"blocks many VIPs", "")
			case len(setting.Addresses) == 0:
				o.Notes = append(o.Notes, subject+"may affect the group")
			}
		}
	}
	return o
}
