package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

func newMembersCommand() *cobra.Command {
	return bindDaemonCommand(&cobra.Command{
		Use:     "members",
		Short:   "List the nodes of the cluster",
		Example: "  quorate members\n  quorate members --json | jq -r '.[] | select(.alive | not) | .name'",
		Args:    noArgs,
	}, daemonCommand[nodestatus.Status]{
		request:   ignoreArgs((*api.Client).Status),
		render:    renderMembers,
		jsonValue: func(s nodestatus.Status) any { return s.Members },
	})
}

func renderMembers(p *termui.Page, st nodestatus.Status) {
	switch {
	case st.Election == nodestatus.ElectionVRRP:
		p.Line("election: vrrp has no cluster members; run quorate vrrp to list the other VRRP routers")
		return
	case len(st.Members) == 0 && diagnose.AwaitsQuorum(st):
		p.Line("the members are unknown, because this node has had no quorum since it started; see `quorate status`")
		return
	case len(st.Members) == 0:
		p.WriteString("the cluster has not formed yet\n")
		return
	}
	rows := termui.NewTable("NAME", "ADDRESS", "ROLE", "VOTER", "ALIVE", "READY", "APPLIED", "INSTANCE",
		versionSummary(st))
	votes := diagnose.NewVoteView(st)
	unhealthy := diagnose.UnhealthyNodes(st)
	for _, m := range st.Members {
		instance := m.Instance[:min(8, len(m.Instance))] // abbreviated as in the logs
		// The applied index of an unreachable node is unknown.
		applied := "-"
		if m.Alive {
			applied = strconv.FormatUint(m.Applied, 10)
		}
		network := strings.TrimSpace(describePaths(m.Paths) + "  " + describeLink(m.Link))
		rows.Add(m.Name, m.Address, m.Role, termui.YesNo(m.Voter).Text, termui.YesNo(m.Alive),
			termui.YesNo(votes.IsMemberReady(m)), applied, instance,
			strings.TrimSpace(render.MemberLabels(st, m, unhealthy)+"  "+network))
	}
	// Keep the version summary on the header line, because scripts treat every later line as a
	// node. It moves below the table only on a terminal that is too narrow, never in a pipe.
	head, _, _ := strings.Cut(termui.Screen{}.FormatTable(rows), "\n")
	if p.Width > 0 && len(head) > p.Width {
		rows[0][len(rows[0])-1] = termui.Cell{}
		defer p.Line("%s", versionSummary(st))
	}
	p.AddTable(rows)
}

// describePaths returns the state of both paths to a node, or "" if there is no second network.
func describePaths(paths []nodestatus.PathStatus) string {
	if len(paths) != 2 {
		return ""
	}
	return fmt.Sprintf("first %s, second %s (%s)", paths[0].State, paths[1].State, paths[1].Address)
}

// describeLink returns the round-trip time and the packet loss between this node and another, or ""
// if they are not measured.
func describeLink(q *nodestatus.LinkQuality) string {
	if q == nil {
		return ""
	}
	return fmt.Sprintf("rtt %.1f ms, loss %.0f%% in, %.0f%% out", q.RTTMS, 100*q.LossIn, 100*q.LossOut)
}

// versionSummary describes the software versions that the nodes run and the cluster format version
// that they have agreed on.
func versionSummary(st nodestatus.Status) string {
	highest := st.FormatVersion
	for _, m := range st.Members {
		highest = max(highest, m.MaxFormatVersion)
	}
	text := fmt.Sprintf("%s; cluster format level %d", diagnose.DescribeVersions(st), st.FormatVersion)
	if highest > st.FormatVersion {
		text += fmt.Sprintf(", rising to %d once all nodes support it; downgrading is then no longer possible", highest)
	}
	return text
}
