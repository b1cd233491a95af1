package render

import (
	"fmt"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// WriteTiming renders the report of `quorate explain timing`.
func WriteTiming(p *termui.Page, r *timing.Report) {
	p.StyledLine(termui.Strong, "worst-case failover time: %s (%s)",
		humanize.PreciseDuration(r.WorstFailoverMS), r.Node)
	p.Line("This allows for a failed election round. On fast disks, a typical failover takes about one lease.")
	p.Line("The worst case %s.", r.Disks.Describe())
	p.Line("If several faults coincide, a failover can take %s: add three leases for an owner that cannot receive, "+
		"%s for a hung disk, three times raft-heartbeat, disk for a second election, and not-open or %s, "+
		"whichever is longer.",
		humanize.PreciseDuration(r.CompoundFailoverMS), humanize.PreciseDuration(election.Millis(protocol.DiskStall)),
		humanize.PreciseDuration(election.Millis(protocol.UnreachedTimeout)))
	if len(r.BeforeActive) > 0 {
		p.Line("Groups with a before_active hook (%s) are also down while their service stops and starts.",
			humanize.JoinTruncated(r.BeforeActive))
	}
	p.WriteString("\n")
	rows := termui.NewTable("TIMEOUT", "", "PURPOSE")
	for _, t := range r.Timeouts {
		rows.Add(t.Name, humanize.PreciseDuration(t.MS), t.Description)
	}
	p.AddTable(rows)
	p.Heading("why two nodes cannot hold a VIP at the same time")
	for i, w := range r.SafetyArgument {
		p.HangingLine("   ", "%d. %s", i+1, w)
	}
	if len(r.Groups) > 0 {
		p.Heading("groups")
		p.AddTable(groupTimingRows(r))
	}
	p.Heading("other lease durations")
	p.AddTable(leaseTimingRows(r))
	p.HangingLine("", "A shorter lease shortens the outage but sends more datagrams. If the daemon or the network "+
		"stalls for longer than STALL, the lease expires and the VIP is down until it is renewed or fails over.")
}

func groupTimingRows(r *timing.Report) termui.Table {
	rows := termui.NewTable("GROUP", "ANNOUNCED AFTER", "REFRESH", "ADVERT INTERVAL",
		"EXTERNAL BACKUP TAKES OVER AFTER")
	for _, g := range r.Groups {
		refresh := "never"
		advert := "-"
		claim := termui.Cell{Text: "-"}
		if g.RefreshMS > 0 {
			refresh = humanize.PreciseDuration(g.RefreshMS)
		}
		if g.AdvertMS > 0 {
			advert = humanize.PreciseDuration(g.AdvertMS)
			claim = termui.Good.Cell(fmt.Sprintf("%s (down timer %s)",
				humanize.PreciseDuration(g.ClaimMS), humanize.PreciseDuration(g.DownMS)))
		}
		switch {
		case g.AdvertTooShort:
			claim = termui.Bad.Cell(claim.Text + ", SOONER than the lease expires")
		case g.BackupMayClaimFirst:
			claim = termui.Cell{Text: claim.Text + ", possibly during a slow failover"}
		}
		rows.Add(g.Group, humanize.Join(slicesx.Map(g.AnnounceMS, humanize.PreciseDuration)), refresh, advert, claim)
	}
	return rows
}

func leaseTimingRows(r *timing.Report) termui.Table {
	rows := termui.NewTable("LEASE", "RENEW", "WORST FAILOVER", "STALL", "DATAGRAMS/S", "MIN ADVERT INTERVAL", "")
	for _, c := range r.Leases {
		row := termui.Row(humanize.PreciseDuration(c.LeaseMS), humanize.PreciseDuration(c.RenewMS),
			humanize.PreciseDuration(c.WorstFailoverMS), humanize.PreciseDuration(c.StallMS),
			fmt.Sprintf("%.0f", c.DatagramsPerSecond), humanize.PreciseDuration(c.MinAdvertMS), "")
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
