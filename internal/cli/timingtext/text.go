// Package timingtext renders a timing.Report as the human-readable output of `quorate explain
// timing`.
package timingtext

import (
	"fmt"

	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// Write renders the report to p.
func Write(p *termui.Page, r *timing.Report) {
	p.StyledLine(termui.Strong, "a lost owner is replaced within %s at worst (%s)", humanize.PreciseDuration(r.WorstFailoverMS), r.Node)
	p.Line("That is with a whole round of campaigns lost and a busy disk; usually it takes about a lease.")
	p.WriteString("\n")
	rows := termui.NewTable("TIMEOUT", "", "WHAT FOR")
	for _, t := range r.Timeouts {
		rows.Add(t.Name, humanize.PreciseDuration(t.MS), t.Description)
	}
	p.AddTable(rows)
	p.Heading("why two nodes cannot answer at once")
	for i, w := range r.SafetyArgument {
		p.HangingLine("   ", "%d. %s", i+1, w)
	}
	if len(r.Groups) > 0 {
		p.Heading("groups")
		p.AddTable(groupRows(r))
	}
	p.Heading("what another lease would mean")
	p.AddTable(leaseRows(r))
	p.HangingLine("", "A shorter lease is a shorter outage. It costs datagrams, and a stall of the process or the "+
		"network that lasts longer than STALL costs the lease: nobody answers until the next owner does.")
}

func groupRows(r *timing.Report) termui.Table {
	rows := termui.NewTable("GROUP", "ANNOUNCED AFTER", "AGAIN EACH", "ADVERTS EACH", "A BACKUP OUTSIDE CLAIMS AFTER")
	for _, g := range r.Groups {
		refresh, advert, claim := "never", "-", termui.Cell{Text: "-"}
		if g.RefreshMS > 0 {
			refresh = humanize.PreciseDuration(g.RefreshMS)
		}
		if g.AdvertMS > 0 {
			advert = humanize.PreciseDuration(g.AdvertMS)
			claim = termui.Good.Cell(fmt.Sprintf("%s (down timer %s)", humanize.PreciseDuration(g.ClaimMS), humanize.PreciseDuration(g.DownMS)))
		}
		if g.BackupMayClaimFirst {
			claim = termui.Bad.Cell(claim.Text + ", SOONER than a failover may take")
		}
		rows.Add(g.Group, humanize.Join(slicesx.Map(g.AnnounceMS, humanize.PreciseDuration)), refresh, advert, claim)
	}
	return rows
}

func leaseRows(r *timing.Report) termui.Table {
	rows := termui.NewTable("LEASE", "RENEW", "WORST FAILOVER", "STALL", "DATAGRAMS/S", "SHORTEST ADVERTS", "")
	for _, c := range r.Leases {
		row := termui.Row(humanize.PreciseDuration(c.LeaseMS), humanize.PreciseDuration(c.RenewMS), humanize.PreciseDuration(c.WorstFailoverMS),
			humanize.PreciseDuration(c.StallMS), fmt.Sprintf("%.0f", c.DatagramsPerSecond), humanize.PreciseDuration(c.MinAdvertMS), "")
		if c.Current {
			row[6].Text = "now"
			for i := range row {
				row[i].Style = termui.Good
			}
		}
		rows = append(rows, row)
	}
	return rows
}
