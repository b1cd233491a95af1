// Package text writes the timeouts of a cluster for people.
package text

import (
	"fmt"

	"github.com/quorate/quorate/internal/lists"
	"github.com/quorate/quorate/internal/term"
	"github.com/quorate/quorate/internal/timing"
	"github.com/quorate/quorate/internal/words"
)

// Write puts the report on a page.
func Write(p *term.Page, r *timing.Report) {
	p.Say(term.Strong, "a lost owner is replaced within %s at worst (%s)", words.Exact(r.WorstFailoverMS), r.Node)
	p.Line("That is with a whole round of campaigns lost and a busy disk; usually it takes about a lease.")
	p.WriteString("\n")
	rows := term.Columns("TIMEOUT", "", "WHAT FOR")
	for _, t := range r.Timeouts {
		rows.Add(t.Name, words.Exact(t.MS), t.Text)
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

func groups(r *timing.Report) term.Table {
	rows := term.Columns("GROUP", "ANNOUNCED AFTER", "AGAIN EACH", "ADVERTS EACH", "A BACKUP OUTSIDE CLAIMS AFTER")
	for _, g := range r.Groups {
		refresh, advert, claim := "never", "-", term.Cell{Text: "-"}
		if g.RefreshMS > 0 {
			refresh = words.Exact(g.RefreshMS)
		}
		if g.AdvertMS > 0 {
			advert = words.Exact(g.AdvertMS)
			claim = term.Good.Cell(fmt.Sprintf("%s (down timer %s)", words.Exact(g.ClaimMS), words.Exact(g.DownMS)))
		}
		if g.Outruns {
			claim = term.Bad.Cell(claim.Text + ", SOONER than a failover may take")
		}
		rows.Add(g.Group, words.All(lists.Map(g.AnnounceMS, words.Exact)), refresh, advert, claim)
	}
	return rows
}

func leases(r *timing.Report) term.Table {
	rows := term.Columns("LEASE", "RENEW", "WORST FAILOVER", "STALL", "DATAGRAMS/S", "SHORTEST ADVERTS", "")
	for _, c := range r.Leases {
		row := term.Row(words.Exact(c.LeaseMS), words.Exact(c.RenewMS), words.Exact(c.WorstFailoverMS),
			words.Exact(c.StallMS), fmt.Sprintf("%.0f", c.Datagrams), words.Exact(c.AdvertMS), "")
		if c.Present {
			row[6].Text = "now"
			for i := range row {
				row[i].Paint = term.Good
			}
		}
		rows = append(rows, row)
	}
	return rows
}
