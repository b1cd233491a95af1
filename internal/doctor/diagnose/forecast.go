package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// This file turns the forecast in a status into findings and advice.

// lacksStandby reports whether no other node could take over the group. A node without quorum
// cannot tell, because the nodes that it cannot reach may be healthy.
func lacksStandby(s nodestatus.Status, v nodestatus.VIPStatus) bool { return v.NoStandby && s.Quorum }

// describeNoStandby says why a group for which lacksStandby is true goes down with its owner.
func describeNoStandby(v *nodestatus.VIPStatus) string {
	if v.Forecast == nil {
		return "every other node is drained, unreachable, ineligible, a witness, or has priority 0"
	}
	return v.Forecast.IfFails.Reason
}

// noStandbyFinding reports that no other node could take over the group.
func noStandbyFinding(s nodestatus.Status, v *nodestatus.VIPStatus) Finding {
	message := fmt.Sprintf("no standby: no other node can take over if %s fails: %s", v.Owner, describeNoStandby(v))
	if s.IsDown(v) {
		message = fmt.Sprintf("no standby: no other node can take over from %s: %s", v.Owner, describeNoStandby(v))
	}
	f := newFinding(finding.Standby, finding.Broken, message, standbyAdvice(v))
	f.summary = "no standby: no other node can take over " + v.Name + " from " + v.Owner
	if v.Forecast != nil && v.Forecast.IfFails.Code == nodestatus.CodeAddressTaken {
		f.Advice = "do not drain or stop " + v.Owner + " until that address is removed from the group or from the other " +
			"host; the finding duplicate-address names it"
		return f
	}
	for _, m := range s.Members {
		switch {
		case m.Name == v.Owner || isWitness(m):
		case m.Drained:
			f.scope.peers = nil // no other finding tells the operator to undrain the node
			return f
		default:
			f.scope.peers = append(f.scope.peers, m.Name)
		}
	}
	return f
}

// standbyAdvice says how to give a group a healthy successor.
func standbyAdvice(v *nodestatus.VIPStatus) string {
	if v.Forecast != nil && v.Forecast.IfFails.Advice != "" {
		return v.Forecast.IfFails.Advice
	}
	return catalog[finding.Standby].advice
}

// outageIfStopped says which served groups would go down if their owner were stopped, or returns ""
// if none would. It considers only the groups for which match is true, and describes only the first
// owner that it finds.
func outageIfStopped(s nodestatus.Status, match func(*nodestatus.VIPStatus) bool) string {
	var first *nodestatus.VIPStatus
	var groups []string
	for i := range s.VIPs {
		v := &s.VIPs[i]
		if !v.IsServed() || v.Forecast == nil || v.Forecast.IfStopped.Result != nodestatus.ResultDown || !match(v) {
			continue
		}
		if first == nil {
			first = v
		}
		if v.Owner == first.Owner {
			groups = append(groups, v.Name)
		}
	}
	if first == nil {
		return ""
	}
	action := "stopping"
	if code := first.Forecast.IfStopped.Code; code == nodestatus.CodeAddressTaken || code == nodestatus.CodeHeldElsewhere {
		action = "draining or stopping" // the move itself causes the outage
	}
	return fmt.Sprintf("%s %s would take %s down: %s",
		action, first.Owner, humanize.JoinTruncated(groups), first.Forecast.IfStopped.Reason)
}

// forecastWaitReason returns why no owner should be stopped now according to the forecast, or "".
func forecastWaitReason(s nodestatus.Status) string {
	isUnintended := func(v *nodestatus.VIPStatus) bool { return !v.Forecast.IfStopped.ByDesign }
	if outage := outageIfStopped(s, isUnintended); outage != "" {
		return outage
	}
	for i := range s.VIPs {
		switch v := &s.VIPs[i]; {
		case v.Forecast == nil || !isUnintended(v):
		case v.Forecast.IfStopped.Code == nodestatus.CodeAddingVIPs, v.Forecast.IfStopped.Code == nodestatus.CodeStartHook:
			// Either VIPs were just added, and the next owner would have to probe them before it brings up
			// any VIP, or the next owner may be unable to run the group's before_active hook.
			return v.Name + ": " + v.Forecast.IfStopped.Reason
		}
	}
	return harmIfStopped(s, isUnintended)
}

// harmIfStopped warns that stopping an owner would move a group to a node that serves the clients worse. It
// describes the first such group for which match is true, or returns "" if there is none.
func harmIfStopped(s nodestatus.Status, match func(*nodestatus.VIPStatus) bool) string {
	for i := range s.VIPs {
		v := &s.VIPs[i]
		if fault := successorFault(v); fault != "" && match(v) {
			return fmt.Sprintf("stopping %s would move %s to an unhealthy node: %s", v.Owner, v.Name, fault)
		}
	}
	return ""
}

// successorFault returns the fault that makes the next owner of a group worse than the present one, or "".
// A fault that all nodes share must not keep them from being restarted.
func successorFault(v *nodestatus.VIPStatus) string {
	if !v.IsServed() || v.OwnerFailing || v.Forecast == nil {
		return ""
	}
	switch o := &v.Forecast.IfStopped; {
	case o.KnownFault != "" && !slices.Contains(v.NoLAN, v.Owner):
		return o.KnownFault
	case o.Code == codeCheckFailed && !slices.Contains(v.WeightedFaultOn, v.Owner): // includes weighted health checks
		return o.Reason
	}
	return ""
}

// AwaitsLANReport reports whether a peer that would take over a group lacks the LAN, and has yet to say whether
// it is cut off. That note arrives a few seconds after the renewals show the lack, and never if the peer has
// no evidence either way.
func AwaitsLANReport(s nodestatus.Status) bool {
	isSilent := func(node string) bool {
		m := findMember(s, node)
		_, hasDetails := findDetails(m, unfitCode(string(codeLacksLAN)))
		return len(m.Ineligible[string(codeLacksLAN)]) > 0 && !hasDetails
	}
	return slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool {
		return v.Forecast != nil && !v.Forecast.IfStopped.ByDesign && v.Forecast.IfStopped.Code == codeLacksLAN &&
			slices.ContainsFunc(v.Forecast.IfStopped.Successors, isSilent)
	})
}

// checkStandbys adds doctor's verdict on the successor of each served group. An unhealthy successor
// is a finding. A healthy one passes only if the probes have found nothing wrong with that node, so
// checkStandbys must run after all other findings about nodes have been added.
func (e *evaluator) checkStandbys(st nodestatus.Status) {
	sound := e.soundNodes()
	var ready, awaitingRole, unhealthy []string
	var reason string
	for _, v := range st.VIPs {
		if !v.IsServed() || v.Forecast == nil {
			continue
		}
		switch o := v.Forecast.IfFails; {
		case o.Code == nodestatus.CodeHostSetting: // the setting has a finding of its own
		case o.Result == nodestatus.ResultUnhealthy:
			unhealthy = append(unhealthy, v.Name)
			reason = cmp.Or(reason, o.Reason)
		case slices.ContainsFunc(o.Successors, func(node string) bool { return !sound[node] }):
		case o.Result == nodestatus.ResultHealthy:
			ready = append(ready, v.Name)
		case o.Code == nodestatus.CodeOtherRole:
			awaitingRole = append(awaitingRole, v.Name)
		}
	}
	if len(unhealthy) > 0 {
		e.findings = append(e.findings, e.rewordInMigration(unhealthySuccessorFinding(st, unhealthy, reason)))
	}
	if len(ready) > 0 {
		e.addClusterFinding(finding.OK, finding.Standby, "a standby can take over %s", humanize.JoinTruncated(ready))
	}
	if len(awaitingRole) > 0 {
		e.addClusterFinding(finding.OK, finding.Standby,
			"a standby can take over %s once its service has the required role", humanize.JoinTruncated(awaitingRole))
	}
}

// unhealthySuccessorFinding reports that groups would fail over to a node that is unhealthy for the given
// reason. The forecast shows that at once, but the status waits for five seconds, because a standby often
// looks unhealthy just after a node has started. While the status is OK, the finding is only a warning.
func unhealthySuccessorFinding(st nodestatus.Status, groups []string, reason string) Finding {
	severity := finding.Broken
	first := findGroup(st, groups[0])
	advice := standbyAdvice(&first)
	if len(Findings(st)) == 0 {
		severity = finding.Warning
		advice = "check again in five seconds; this is normal just after a start or a configuration change"
	}
	message := "no healthy node can take over " + humanize.JoinTruncated(groups) + ": " + reason
	f := newFinding(finding.Standby, severity, message, advice)
	f.Groups = groups
	f.scope.peers = first.Forecast.IfFails.Successors
	return f
}

// soundNodes returns the nodes that the probes have examined without finding anything that would break a
// failover, or keep clients from being served afterwards.
func (e *evaluator) soundNodes() map[string]bool {
	sound := map[string]bool{}
	for _, f := range e.facts {
		sound[f.Name] = f.Preflight != nil
	}
	for _, f := range e.findings {
		if f.Severity >= finding.Broken || f.ID == finding.StandbyService && f.Severity == finding.Warning {
			delete(sound, f.Node)
			delete(sound, f.To)
		}
	}
	return sound
}
