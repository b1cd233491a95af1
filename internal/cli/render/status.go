package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vrrpcompat"
)

// WriteStatus renders the full status: the headline, the groups, the nodes and any further
// findings.
func WriteStatus(p *termui.Page, st nodestatus.Status, findings []diagnose.Finding) {
	if st.Shadow {
		p.Line("SHADOW: this node only observes. " +
			"OWNER is the node that quorate would choose, and ACTUAL is the host that holds the VIPs")
	}
	WriteHeadline(p, st, findings)
	switch {
	case st.Formation != nil && st.Formation.AwaitingQuorum:
		p.WriteString("VIP groups are listed once this node has a quorum\n")
	case len(st.VIPs) == 0:
		p.WriteString("no VIP groups\n")
	default:
		p.AddTable(groupStatusRows(st))
	}
	if len(st.Members) > 0 {
		p.WriteString("\n")
		p.AddTable(nodeStatusRows(st))
	}
	for i, note := range diagnose.Notes(st) {
		if i == 0 {
			p.WriteString("\n")
		}
		p.HangingLine("      ", "note: %s", note)
	}
	findings = diagnose.RootCauses(findings)
	if len(findings) < 2 {
		return
	}
	p.Heading("other findings")
	others := findings[1:] // the headline already shows the first finding
	listed := limitSimilar(others, func(f diagnose.Finding) similarity {
		return similarity{f.ID, f.Severity.Verdict(), f.Node}
	})
	for _, f := range listed {
		verdict := f.Severity.Verdict()
		writeFinding(p, verdict, fmt.Sprintf("- %s: %s", verdict, diagnose.WithID(f.Message, f.ID)), f.Advice)
		writeConsequences(p, f)
	}
	writeOmitted(p, len(others)-len(listed))
}

// WriteHeadline renders the overall health verdict, a line with its basis, and a blank line.
func WriteHeadline(p *termui.Page, st nodestatus.Status, findings []diagnose.Finding) {
	v := diagnose.Summarize(st, findings)
	writeFinding(p, v.Verdict, strings.ToUpper(v.Verdict.String())+": "+v.Headline, v.Advice)
	if len(findings) > 0 {
		writeConsequences(p, findings[0])
	}
	p.Line("%s", v.Basis)
	p.WriteString("\n")
}

// writeFinding renders line in the color for its verdict. If advice is not empty, it follows on the
// next line as the suggested fix.
func writeFinding(p *termui.Page, verdict finding.Severity, line, advice string) {
	style := termui.Bad
	switch verdict {
	case finding.OK:
		style = termui.Good
	case finding.Warning:
		style = termui.Warn
	}
	p.StyledLine(style, "%s", line)
	if advice != "" {
		p.HangingLine("      ", "  fix: %s", advice)
	}
}

func writeConsequences(p *termui.Page, f diagnose.Finding) {
	for _, line := range f.Consequences {
		p.HangingLine("      ", "  consequence: %s", line)
	}
}

func groupStatusRows(st nodestatus.Status) termui.Table {
	rows := baseGroupStatusRows(st)
	if slices.ContainsFunc(st.VIPs, func(v nodestatus.VIPStatus) bool { return v.Part != "" }) {
		addGroupColumn(rows, st, "PART", func(v nodestatus.VIPStatus) string { return cmp.Or(v.Part, "-") })
	}
	if slices.ContainsFunc(st.VIPs, func(v nodestatus.VIPStatus) bool { return v.BeforeActive }) {
		addGroupColumn(rows, st, "SERVICE", describeService)
	}
	if slices.ContainsFunc(st.VIPs, func(v nodestatus.VIPStatus) bool { return v.Forecast != nil }) {
		addGroupColumn(rows, st, "SUCCESSOR", func(v nodestatus.VIPStatus) string { return describeSuccessor(&st, &v) })
	}
	if st.Shadow {
		addGroupColumn(rows, st, "ACTUAL", func(v nodestatus.VIPStatus) string { return cmp.Or(v.ActualHolder, "nobody") })
	}
	return rows
}

// describeSuccessor returns the short form of what happens to a group if its owner fails.
func describeSuccessor(st *nodestatus.Status, v *nodestatus.VIPStatus) string {
	if v.Forecast == nil || st.IsDown(v) {
		return "-"
	}
	switch o := &v.Forecast.IfFails; {
	case o.Result == nodestatus.ResultHealthy:
		return o.JoinSuccessors()
	case o.Result == nodestatus.ResultUnhealthy:
		return o.JoinSuccessors() + ", UNHEALTHY"
	case o.Code == nodestatus.CodeOtherRole:
		return "follows the role"
	case o.Result == nodestatus.ResultDown:
		return "none"
	}
	return "unknown"
}

// describeService returns the state of a group's service on this node, and the hook that is running.
func describeService(v nodestatus.VIPStatus) string {
	state := cmp.Or(string(v.Service), "-")
	if v.PendingHook == "" {
		return state
	}
	return fmt.Sprintf("%s (%s hook)", state, v.PendingHook)
}

func addGroupColumn(rows termui.Table, st nodestatus.Status, name string, text func(nodestatus.VIPStatus) string) {
	rows[0] = append(rows[0], termui.Cell{Text: name})
	for i, v := range st.VIPs {
		rows[i+1] = append(rows[i+1], termui.Cell{Text: text(v)})
	}
}

func baseGroupStatusRows(st nodestatus.Status) termui.Table {
	if st.Election == nodestatus.ElectionVRRP {
		rows := termui.NewTable("GROUP", "STATE", "ADDRESSES", "VRRP")
		for _, v := range st.VIPs {
			rows.Add(v.Name, GroupStateCell(st, v), humanize.Join(v.Addresses), describeGroupVRRP(st, v))
		}
		return rows
	}
	rows := termui.NewTable("GROUP", "OWNER", "LOCAL-STATE", "LEASE", "SINCE", "REASON", "ADDRESSES", "VRRP")
	for _, v := range st.VIPs {
		lease := termui.Cell{Text: "-"}
		if v.State == nodestatus.GroupActive {
			lease = LeaseStyle(v.LeaseRemainingMS, st.LeaseMS).Cell(humanize.FixedMillis(v.LeaseRemainingMS))
		}
		since := v.Since
		if st.IsDown(&v) {
			since = v.DownSince
		}
		rows.Add(v.Name, cmp.Or(v.Owner, "none"), GroupStateCell(st, v), lease, termui.FormatTime(since),
			cmp.Or(v.Reason, "-"), humanize.Join(v.Addresses), describeGroupVRRP(st, v))
	}
	return rows
}

// LeaseStyle returns the color for the remaining lease time. It warns once half of the lease has
// elapsed, because a renewal is normally confirmed every quarter of a lease.
func LeaseStyle(remaining, lease float64) termui.Style {
	switch {
	case remaining >= lease/2:
		return termui.Good
	case remaining > 0:
		return termui.Warn
	}
	return termui.Bad
}

// GroupStateCell returns the table cell for a group's state on this node. The cell also shows if
// the group is not served or not known to be, fails a health check on its owner, is held without a
// quorum, or has TCP connections that remain on this node after a move.
func GroupStateCell(st nodestatus.Status, v nodestatus.VIPStatus) termui.Cell {
	c := termui.Cell{Text: string(v.State)}
	switch {
	case v.Unconfirmed:
		c = termui.Bad.Cell(c.Text + ", WITHOUT PROOF")
	case v.OwnerFailing:
		c = termui.Bad.Cell(c.Text + ", OWNER FAILING")
	case st.IsUnknown(&v):
		c = termui.Warn.Cell(c.Text + ", VIP UNKNOWN")
	case v.State == nodestatus.GroupActive:
		c.Style = termui.Good
	case v.State == nodestatus.GroupFault || v.State == nodestatus.GroupUnowned:
		c.Style = termui.Bad
	case st.Election == nodestatus.ElectionVRRP:
	case diagnose.IsOutranked(v):
		c.Style = termui.Warn
	case st.IsDown(&v) && !v.Moving:
		c = termui.Bad.Cell(c.Text + ", NOT SERVED")
	}
	if old := v.OldConnections; old != nil {
		c.Text += ", " + humanize.Count(old.Count, "old connection")
	}
	return c
}

func nodeStatusRows(st nodestatus.Status) termui.Table {
	rows := termui.NewTable("NODE", "ROLE", "ALIVE", "READY", "ADDRESS", "")
	votes := diagnose.NewVoteView(st)
	unhealthy := diagnose.UnhealthyNodes(st)
	for _, m := range st.Members {
		role := m.Role
		if !m.Voter {
			role += ", no vote"
		}
		rows.Add(m.Name, role, termui.YesNo(m.Alive), termui.YesNo(votes.IsMemberReady(m)), m.Address,
			MemberLabels(st, m, unhealthy))
	}
	return rows
}

func describeGroupVRRP(st nodestatus.Status, v nodestatus.VIPStatus) string {
	if v.Announce != "" {
		return v.Announce + ", no conflict check"
	}
	if v.VRRP == nil {
		return "-"
	}
	text := fmt.Sprintf("id %d %s", v.VRRP.ID, vrrpState(v.VRRP))
	if v.VRRP.State == vrrpcompat.Active.String() {
		text += " (master)"
	}
	// Show the priority only with plain VRRP election. In a Raft cluster it matters only to the
	// owner, and `quorate vrrp` shows it.
	if st.Election == nodestatus.ElectionVRRP {
		text += fmt.Sprintf(" priority %d", v.VRRP.Priority)
	}
	return text
}

// vrrpState returns one state for all of a group's virtual routers, since the group moves as a
// unit.
func vrrpState(v *nodestatus.VRRPStatus) string {
	started := func(r nodestatus.RouterStatus) bool { return r.State != vrrpcompat.Initialize.String() }
	if len(v.Routers) > 0 && !slices.ContainsFunc(v.Routers, started) {
		return "Initialize"
	}
	return v.State
}

// MemberLabels returns the labels that apply to a member, such as "leader" or "drained", as one
// string. unhealthy is the result of diagnose.UnhealthyNodes, which scans all groups.
func MemberLabels(st nodestatus.Status, m nodestatus.MemberStatus, unhealthy []string) string {
	var labels []string
	if m.Name == st.Leader {
		labels = append(labels, "leader")
	}
	if m.Instance == st.Instance {
		labels = append(labels, "this node")
	}
	if slices.Contains(unhealthy, m.Name) {
		labels = append(labels, "UNHEALTHY")
	}
	if m.Drained {
		labels = append(labels, "drained")
	}
	switch fsm.VotePriority(m.VotePriority) {
	case fsm.VoteNormal:
	case fsm.VoteNone:
		labels = append(labels, "leaving")
	default:
		labels = append(labels, m.VotePriority+" vote priority")
	}
	if m.KeepsConnections {
		labels = append(labels, "has open connections")
	}
	if m.Lagging && m.Alive {
		labels = append(labels, "catching up")
	}
	return humanize.Join(labels)
}
