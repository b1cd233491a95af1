// Package text is a node's status as people read it on a terminal.
package text

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/term"
	"github.com/quorate/quorate/internal/verdict"
	"github.com/quorate/quorate/internal/words"
	"github.com/quorate/quorate/vrrpcompat"
)

// Status is all of it: the headline, the groups, the nodes, and what is wrong besides.
func Status(p *term.Page, st core.Status, all []verdict.Finding) {
	if st.Shadow {
		p.Line("SHADOW: this node only looks on; what it says of owners is what would be, and REALLY is what is")
	}
	Headline(p, st, all)
	if len(st.VIPs) == 0 {
		p.WriteString("no VIP groups\n")
	} else {
		p.Rows(groupRows(st))
	}
	if len(st.Members) > 0 {
		p.WriteString("\n")
		p.Rows(nodeRows(st))
	}
	if len(all) < 2 {
		return
	}
	p.Heading("besides")
	for _, f := range all[1:] { // the first is in the headline
		Graded(p, f.Grade, fmt.Sprintf("- %s: %s", f.Grade, f.What), f.Do)
	}
}

// Headline is what a glance should say, and an empty line.
func Headline(p *term.Page, st core.Status, all []verdict.Finding) {
	v := verdict.Summarize(st, all)
	Graded(p, v.Grade, strings.ToUpper(v.Grade.String())+": "+v.What, v.Do)
	p.Line("%s", v.Basis)
	p.WriteString("\n")
}

// Graded is a line that looks as bad as it is, and below it what to do.
func Graded(p *term.Page, g verdict.Grade, line, do string) {
	look := term.Bad
	switch g {
	case verdict.Fine:
		look = term.Good
	case verdict.Warning, verdict.Broken:
		look = term.Warn
	}
	p.Say(look, "%s", line)
	if do != "" {
		p.Indented("      ", "  do: %s", do)
	}
}

func groupRows(st core.Status) term.Table {
	rows := plainGroupRows(st)
	if slices.ContainsFunc(st.VIPs, func(v core.VIPStatus) bool { return v.Part != "" }) {
		addColumn(rows, st, "PART", func(v core.VIPStatus) string { return cmp.Or(v.Part, "-") })
	}
	if st.Shadow {
		addColumn(rows, st, "REALLY", func(v core.VIPStatus) string { return cmp.Or(v.Really, "nobody") })
	}
	return rows
}

func addColumn(rows term.Table, st core.Status, name string, text func(core.VIPStatus) string) {
	rows[0] = append(rows[0], term.Cell{Text: name})
	for i, v := range st.VIPs {
		rows[i+1] = append(rows[i+1], term.Cell{Text: text(v)})
	}
}

func plainGroupRows(st core.Status) term.Table {
	if st.Election == core.ElectionVRRP {
		rows := term.Columns("GROUP", "STATE", "ADDRESSES", "VRRP")
		for _, v := range st.VIPs {
			rows.Add(v.Name, StateCell(st, v), words.All(v.Addresses), vrrpCell(st, v))
		}
		return rows
	}
	rows := term.Columns("GROUP", "OWNER", "STATE", "LEASE", "SINCE", "WHY", "ADDRESSES", "VRRP")
	for _, v := range st.VIPs {
		lease := term.Cell{Text: "-"}
		if v.State == core.GroupActive {
			lease = LeasePaint(v.LeaseRemainingMS, st.LeaseMS).Cell(words.Tenths(v.LeaseRemainingMS))
		}
		rows.Add(v.Name, cmp.Or(v.Owner, "none"), StateCell(st, v), lease, term.Date(v.Since), cmp.Or(v.Reason, "-"),
			words.All(v.Addresses), vrrpCell(st, v))
	}
	return rows
}

// LeasePaint warns when half of the lease is gone: an answer comes each quarter of it.
func LeasePaint(left, lease float64) term.Paint {
	switch {
	case left >= lease/2:
		return term.Good
	case left > 0:
		return term.Warn
	}
	return term.Bad
}

// StateCell is the group's state on this node, and whether anybody answers for it.
func StateCell(st core.Status, v core.VIPStatus) term.Cell {
	c := term.Cell{Text: string(v.State)}
	switch {
	case v.WithoutProof:
		c = term.Bad.Cell(c.Text + ", WITHOUT PROOF")
	case v.State == core.GroupActive:
		c.Paint = term.Good
	case v.State == core.GroupFault || v.State == core.GroupUnowned:
		c.Paint = term.Bad
	case st.Election == core.ElectionVRRP:
	case verdict.Outranked(v):
		c.Paint = term.Warn
	case !v.Open && !v.Moving:
		c = term.Bad.Cell(c.Text + ", NOT SERVED")
	}
	if old := v.OldConnections; old != nil {
		c.Text += ", " + words.Count(old.Count, "old connection")
	}
	return c
}

func nodeRows(st core.Status) term.Table {
	rows := term.Columns("NODE", "ROLE", "HEARD", "READY", "ADDRESS", "")
	for _, m := range st.Members {
		role := m.Role
		if !m.Voter {
			role += ", no vote"
		}
		rows.Add(m.Name, role, term.YesNo(m.Alive), term.YesNo(verdict.Counts(st, m)), m.Address, MemberNote(st, m))
	}
	return rows
}

func vrrpCell(st core.Status, v core.VIPStatus) string {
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
	if st.Election == core.ElectionVRRP { // in a cluster it matters to the holder only, and quorate vrrp has it
		text += fmt.Sprintf(" priority %d", v.VRRP.Priority)
	}
	return text
}

// vrrpState is the state of the group's virtual routers: it moves as one.
func vrrpState(v *core.VRRPStatus) string {
	begun := func(r core.RouterStatus) bool { return r.State != vrrpcompat.Initialize.String() }
	if len(v.Routers) > 0 && !slices.ContainsFunc(v.Routers, begun) {
		return "Initialize"
	}
	return v.State
}

// MemberNote is what sets a member apart from the others.
func MemberNote(s core.Status, m core.MemberStatus) string {
	var notes []string
	if m.Name == s.Leader {
		notes = append(notes, "leader")
	}
	if m.Instance == s.Instance {
		notes = append(notes, "this node")
	}
	if m.Drained {
		notes = append(notes, "drained")
	}
	if m.Behind {
		notes = append(notes, "catching up")
	}
	return words.All(notes)
}
