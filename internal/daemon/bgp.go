package daemon

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/bgp"
)

// bgpAnnouncer adapts the BGP speaker to agent.BGPSpeaker.
type bgpAnnouncer struct{ *bgp.Speaker }

// Announce announces a group's addresses to the BGP neighbours.
func (a bgpAnnouncer) Announce(group string, addrs []netip.Addr, pathLength int) {
	a.Speaker.Announce(group, bgp.Route{Addrs: addrs, PathLength: pathLength})
}

// openBGP creates the BGP speaker. It returns nil if the configuration file has no bgp section.
func (n *memberNode) openBGP() agent.BGPSpeaker {
	b := n.cfg.BGP
	if b == nil {
		return nil
	}
	n.bgp = bgp.New(bgp.Config{
		AS:        b.AS,
		Address:   n.cfg.Address.Addr(),
		Neighbors: b.Neighbors,
		Password:  b.Password,
		Log:       n.log,
		IsVirtual: n.isVIP,
		Source:    b.Source,
		OnChange: func(r bgp.RouteStatus) {
			n.post(core.BGPChanged{
				V4:             r.V4,
				V6:             r.V6,
				StaleV4:        r.Forwarding4,
				StaleV6:        r.Forwarding6,
				RouteRetention: r.Retention,
				Reason:         noSessionReason(r),
			})
		},
	})
	return bgpAnnouncer{n.bgp}
}

// noSessionReason describes which address families have no BGP session, or returns "" if both have
// one.
func noSessionReason(r bgp.RouteStatus) string {
	switch {
	case r.V4 && r.V6:
		return ""
	case r.V4:
		return "no session with any IPv6 BGP neighbour"
	case r.V6:
		return "no session with any IPv4 BGP neighbour"
	}
	return "no session with any BGP neighbour"
}

// bgpProblems returns a status message for each BGP session that is down, provided that a group is
// announced by BGP.
func (n *memberNode) bgpProblems() (out []string) {
	if n.bgp == nil || !slices.ContainsFunc(n.document().Groups, fsm.Group.UsesBGP) {
		return nil
	}
	for _, s := range n.bgp.Sessions() {
		if !s.Up {
			out = append(out, fmt.Sprintf("the BGP session with %s is down: %s", s.Neighbor, s.Problem))
		}
	}
	return out
}
