package checkreport

import (
	"fmt"
	"math"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Text returns the plan as human-readable text.
func (p *Plan) Text() string {
	b := &termui.Page{}
	if m := p.clusterPlan; m != nil {
		b.Printf("node %s of cluster %s: %s, at %s, TCP and UDP\n", p.Node, p.Cluster, m.Role, m.Address)
		b.Printf("forms or joins the cluster with %s: %s\n", humanize.Count(len(m.Peers), "peer"),
			humanize.Join(m.Peers))
		b.Printf("data directory %s; API socket %s\n", m.DataDir, p.Socket)
		b.Printf("lease %s, renewed every %s, enforced by fence %s; worst-case failover time %s\n",
			humanize.PreciseDuration(m.LeaseMS), humanize.PreciseDuration(m.RenewMS),
			diagnose.DescribeFence(m.Fence, m.FenceAttached),
			humanize.PreciseDuration(math.Ceil(m.WorstFailoverMS*10)/10))
		b.Printf("that time %s\n", m.Disks.Describe())
		b.Printf("if several faults coincide, a failover can take %s; `quorate explain timing` shows why\n",
			humanize.PreciseDuration(m.CompoundFailoverMS))
		if m.Witness != nil {
			b.Printf("%s\n", m.Witness.text())
		}
	} else {
		b.Printf("node %s: standalone VRRP router; API socket %s\n", p.Node, p.Socket)
		b.Printf("%s\n", diagnose.NoSingleOwner)
	}
	if p.HTTP != "" {
		b.Printf("status page, metrics and read-only API on http://%s\n", p.HTTP)
	}
	if len(p.VIPs) == 0 {
		b.WriteString("no VIP groups\n")
	}
	for _, g := range p.VIPs {
		p.writeGroup(b, g)
	}
	for _, c := range p.Checks {
		b.Printf("%s\n", c.text())
	}
	return b.String()
}

func (p *Plan) writeGroup(b *termui.Page, g groupPlan) {
	b.Printf("group %s: %s%s",
		g.Name, humanize.Join(slicesx.Map(g.Addresses, addressPlan.text)),
		humanize.Prefixed("; placement ", g.Placement))
	if p.clusterPlan != nil && p.Role == fsm.Witness.String() {
		b.WriteString("; never held here")
	}
	if g.VRRP == nil {
		b.WriteString("; no VRRP adverts\n")
	} else {
		b.Printf("%s\n", g.VRRP.text())
	}
	if c := g.placementText(); c != "" {
		b.Printf("  %s\n", c)
	}
	if g.BeforeActive {
		b.WriteString("  the VIPs are down until the service has stopped on the previous owner and before_active has " +
			"succeeded; this adds to every failover and move\n")
	}
	for _, r := range g.Routes {
		b.Printf("  %s\n", r.text())
	}
	for _, r := range g.Rules {
		b.Printf("  %s\n", r.text())
	}
	b.WriteString("  " + g.Announce.text())
	if g.ResetConnections {
		b.WriteString("; TCP connections are reset on a planned move")
	}
	if g.KeepConnectionsMS > 0 {
		b.Printf("\n  after a planned move, open TCP connections stay on the previous owner for up to %s; two "+
			"hosts serve clients during that time, which is unsafe for a database primary",
			humanize.PreciseDuration(g.KeepConnectionsMS))
		if p.clusterPlan != nil && p.Fence == config.Lifetime.String() {
			b.WriteString("; this node resets them instead, because it uses fence: lifetime")
		}
	}
	b.WriteByte('\n')
}

func (a addressPlan) text() string {
	options := humanize.JoinNonEmpty(", ", humanize.Prefixed("scope ", a.Scope), humanize.Prefixed("label ", a.Label))
	if a.NoPrefixRoute {
		options = humanize.JoinNonEmpty(", ", options, "no prefix route")
	}
	if a.Permanent {
		options = humanize.JoinNonEmpty(", ", options, "permanent")
	}
	return a.Address.String() + humanize.Prefixed(" on ", a.Device) + humanize.Parenthesize(options)
}

func (r routePlan) text() string {
	nextHop := humanize.Prefixed(" via ", r.Via) + humanize.Prefixed(" on ", r.Interface)
	if r.OnLink {
		nextHop += " (on-link)"
	}
	return "route to " + r.To.String() + nextHop + humanize.Prefixed(" from ", r.Source) +
		humanize.Prefixed(", table ", r.Table) + humanize.Prefixed(", metric ", r.Metric)
}

func (r rulePlan) text() string {
	return "rule for traffic" + humanize.Prefixed(" from ", r.From) + humanize.Prefixed(" to ", r.To) +
		humanize.Prefixed(" arriving on ", r.Interface) + humanize.Prefixed(" with mark ", r.Mark) +
		fmt.Sprintf(": table %d", r.Table) + humanize.Prefixed(", priority ", r.Priority)
}

func (a announcePlan) text() string {
	s := "announced " + humanize.Count(a.Repeat, "time") + " after a takeover"
	if a.RefreshMS > 0 {
		s += ", then every " + humanize.PreciseDuration(a.RefreshMS)
	}
	return s
}

func (v *vrrpPlan) text() string {
	s := fmt.Sprintf("; VRRP id %d, priority %d, an advert every %s",
		v.ID, v.Priority, humanize.PreciseDuration(v.IntervalMS))
	switch v.Version {
	case "both":
		s += " in versions 3 and 2"
	case "2":
		s += " in version 2"
	}
	if v.Password {
		s += " with a password"
	}
	s += humanize.Prefixed(" on ", v.Interface)
	s += humanize.Prefixed(" to ", humanize.Join(v.Unicast))
	if v.VMAC {
		s += fmt.Sprintf(" from the virtual MAC address; client traffic arrives on an interface named qv4-%d-… or "+
			"qv6-%[1]d-…, which the firewall must allow", v.ID)
	}
	if v.Outranked == fsm.OutrankedHold.String() {
		s += "; keeps the group when a higher-priority router appears, so both hold the VIPs"
	}
	switch p := v.Preempt; {
	case p == nil:
	case !p.Enabled:
		s += "; does not preempt a lower-priority router"
	default:
		s += "; preempts a lower-priority router" + humanize.Prefixed(" after ", p.delayText())
	}
	return s
}
