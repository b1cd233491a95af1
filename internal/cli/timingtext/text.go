// Package timingtext writes the timeouts of a cluster for people.
package timingtext

import (
	"fmt"

	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// Write puts the report on a page.
func Write(p *termui.Page, r *timing.Report) {
	p.Say(termui.Strong, "a lost owner is replaced within %s at worst (%s)", humanize.Exact(r.WorstFailoverMS), r.Node)
	p.Line("That is with a whole round of campaigns lost and a busy disk; usually it takes about a lease.")
	p.WriteString("\n")
	rows := termui.Columns("TIMEOUT", "", "WHAT FOR")
	for _, t := range r.Timeouts {
		rows.Add(t.Name, humanize.Exact(t.MS), t.Text)
	}
	p.Rows(rows)
	p.Heading("why two nodes cannot answer at once")
	for i, w := range r.Why {
		p.Indented("   ", "%d. %s", i+1, w)
	}
	if len(r.Groups) > 0 {
		p.Heading("groups")
		p.Rows(groups(r))
	}
	p.Heading("what another lease would mean")
	p.Rows(leases(r))
	p.Indented("", "A shorter lease is a shorter outage. It costs datagrams, and a stall of the process or the "+
		"network that lasts longer than STALL costs the lease: nobody answers until the next owner does.")
}

func groups(r *timing.Report) termui.Table {
	rows := termui.Columns("GROUP", "ANNOUNCED AFTER", "AGAIN EACH", "ADVERTS EACH", "A BACKUP OUTSIDE CLAIMS AFTER")
	for _, g := range r.Groups {
		refresh, advert, claim := "never", "-", termui.Cell{Text: "-"}
		if g.RefreshMS > 0 {
			refresh = humanize.Exact(g.RefreshMS)
		}
		if g.AdvertMS > 0 {
			advert = humanize.Exact(g.AdvertMS)
			claim = termui.Good.Cell(fmt.Sprintf("%s (down timer %s)", humanize.Exact(g.ClaimMS), humanize.Exact(g.DownMS)))
		}
		if g.Outruns {
			claim = termui.Bad.Cell(claim.Text + ", SOONER than a failover may take")
		}
		rows.Add(g.Group, humanize.All(slicesx.Map(g.AnnounceMS, humanize.Exact)), refresh, advert, claim)
	}
	return rows
}

func leases(r *timing.Report) termui.Table {
	rows := termui.Columns("LEASE", "RENEW", "WORST FAILOVER", "STALL", "DATAGRAMS/S", "SHORTEST ADVERTS", "")
	for _, c := range r.Leases {
		row := termui.Row(humanize.Exact(c.LeaseMS), humanize.Exact(c.RenewMS), humanize.Exact(c.WorstFailoverMS),
			humanize.Exact(c.StallMS), fmt.Sprintf("%.0f", c.Datagrams), humanize.Exact(c.AdvertMS), "")
		if c.Present {
			row[6].Text = "now"
			for i := range row {
				row[i].Paint = termui.Good
			}
		}
		rows = append(rows, row)
	}
	return rows
}
