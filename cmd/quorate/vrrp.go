package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vrrpcompat"
)

func newVRRPCommand() *cobra.Command {
	return bindDaemonCommand(&cobra.Command{
		Use:   "vrrp",
		Short: "Show local and external VRRP routers, and mismatches between them",
		Long: `Show this node's virtual routers, the other VRRP routers on the same interfaces, any mismatched
settings, and the packets that were rejected. Start here when keepalived, routers or switches
share a VRRP ID with this node. A mismatch marked BREAKS makes both sides Active.`,
		Example: "  quorate vrrp\n  quorate vrrp --json | jq '.neighbours[] | select(.speaking) | .address'",
		Args:    noArgs,
	}, daemonCommand[api.VRRP]{
		request: ignoreArgs((*api.Client).VRRP),
		render:  renderVRRP,
	})
}

func renderVRRP(p *termui.Page, v api.VRRP) {
	var refused uint64
	for _, r := range v.Refused {
		refused += r.Count
	}
	p.Line("node: %s   received: %s, %d rejected", v.Node, humanize.Count(int(v.Accepted), "advert"), refused)
	problem := func(format string, args ...any) { p.StyledLine(termui.Bad, "PROBLEM: "+format, args...) }
	for _, r := range v.Routers {
		if !r.Listening {
			problem("cannot listen on %s for %s adverts; see the daemon's log", r.Device, r.Family)
		}
	}
	if v.Overruns > 0 {
		problem("%s dropped because the receive buffer was full", humanize.Count(int(v.Overruns), "packet"))
	}
	if v.SenderOverflows > 0 {
		problem("%s dropped because there are too many senders to track; source addresses may be forged",
			humanize.Count(int(v.SenderOverflows), "packet"))
	}
	section := func(title, ifEmpty string, rows termui.Table) {
		if len(rows) < 2 {
			if ifEmpty == "" {
				return
			}
			rows = termui.NewTable(ifEmpty)
		}
		p.Heading(title)
		p.AddTable(rows)
	}
	section("local routers:", "this node has no virtual router", routerRows(v))
	section("other routers:", "no adverts received from other routers", neighbourRows(v))
	section("mismatches:", "", differenceRows(v))
	section("rejected packets:", "", refusalRows(v))
}

func routerRows(v api.VRRP) termui.Table {
	rows := termui.NewTable("GROUP", "INTERFACE", "ID", "STATE", "VERSION", "PRIORITY", "INTERVAL", "FROM", "TO",
		"CHECKSUM", "ADDRESSES")
	for _, r := range v.Routers {
		state := r.State
		switch {
		case r.State == vrrpcompat.Active.String():
			state += " (master)"
		case r.Rival != nil:
			state += fmt.Sprintf(", outranked by %s with %d", r.Rival.Address, r.Rival.Priority)
		}
		if r.Rival != nil && r.Rival.Held {
			state += fmt.Sprintf(", though %s has %d", r.Rival.Address, r.Rival.Priority)
		}
		from := r.Source + humanize.Prefixed(" ", r.MAC)
		for i, to := range r.To {
			row := termui.Row(r.Group, r.Device, r.VRID, state, r.Version, r.Priority,
				humanize.PreciseDuration(r.IntervalMS), cmp.Or(from, "none"), to.Address, describeChecksum(to),
				strings.Join(r.Addresses, ","))
			if i > 0 {
				row = termui.Row("", "", "", "", "", "", "", "", to.Address, describeChecksum(to))
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// describeChecksum returns the checksum variant that is used for a destination. If the variant is
// detected automatically, the text also names the router that it was learned from.
func describeChecksum(to api.VRRPDestination) string {
	switch {
	case !to.Mirrored:
		return to.Checksum
	case to.LearnedFrom == "":
		return to.Checksum + " (not detected yet)"
	}
	return to.Checksum + " (as " + to.LearnedFrom + ")"
}

func neighbourRows(v api.VRRP) termui.Table {
	rows := termui.NewTable("INTERFACE", "ID", "FROM", "PROTOCOL", "STATE", "PRIORITY", "INTERVAL", "CHECKSUM",
		"LAST SEEN", "REJECTED", "MAC", "ADDRESSES")
	for _, n := range v.Neighbours {
		from := n.Address
		if n.InCluster {
			from += " (node)"
		}
		priority := "-"
		interval := "-"
		refused := "-"
		if n.Priority != nil {
			priority = fmt.Sprint(*n.Priority)
		}
		if n.IntervalMS > 0 {
			interval = humanize.PreciseDuration(n.IntervalMS)
		}
		if n.LastRefusal != nil {
			refused = fmt.Sprintf("%d (%s)", n.Refused, n.LastRefusal.Reason)
		}
		rows.Add(n.Device, n.VRID, from, describeProtocol(n), neighbourState(n), priority, interval,
			cmp.Or(n.Checksum, "-"), humanize.Ago(n.LastAgoMS), refused, cmp.Or(n.MAC, "-"),
			cmp.Or(strings.Join(n.Addresses, ","), "-"))
	}
	return rows
}

func describeProtocol(n api.VRRPNeighbour) string {
	switch {
	case n.Dialect == vrrpcompat.ProtocolCARP.String():
		return "CARP"
	case n.Dialect != vrrpcompat.ProtocolVRRP.String():
		return n.Dialect
	case n.Auth != "" && n.Auth != "none":
		return fmt.Sprintf("VRRPv%d, %s", n.Version, n.Auth)
	}
	return fmt.Sprintf("VRRPv%d", n.Version)
}

func neighbourState(n api.VRRPNeighbour) string {
	switch {
	case n.Active:
		return "Active"
	case n.Priority != nil && *n.Priority == 0:
		return "let go"
	case n.Dialect == vrrpcompat.ProtocolUndecodable.String():
		return "-"
	}
	return "silent"
}

func differenceRows(v api.VRRP) termui.Table {
	rows := termui.NewTable("GROUP", "ROUTER", "SETTING", "LOCAL", "REMOTE", "")
	for _, n := range v.Neighbours {
		for _, d := range n.Differences {
			advice := d.Advice
			if d.Incompatible {
				advice = "BREAKS: " + advice
			}
			rows.Add(d.Group, fmt.Sprintf("%s on %s", n.Address, n.Device), d.Field, d.Local, d.Remote, advice)
		}
	}
	return rows
}

func refusalRows(v api.VRRP) termui.Table {
	rows := termui.NewTable("REASON", "PACKETS", "LAST", "INTERFACE", "ID", "FROM", "")
	for _, r := range v.Refused {
		rows.Add(r.Reason, r.Count, humanize.Ago(r.AgoMS), r.Device, r.VRID, r.Address, r.Text)
	}
	return rows
}
