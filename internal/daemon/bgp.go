package daemon

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/bgp"
	"github.com/quorate/quorate/internal/cluster"
)

// bgpAnnouncer adapts the BGP speaker to agent.BGPSpeaker.
type bgpAnnouncer struct{ *bgp.Speaker }

// Announce announces a group's addresses to the BGP neighbours.
func (r bgpAnnouncer) Announce(group string, addrs []netip.Addr, times int) {
	r.Speaker.Announce(group, bgp.Route{Addrs: addrs, PathLength: times})
}

// openBGP creates the BGP speaker. It returns nil if the configuration file has no bgp section.
func (n *node) openBGP() agent.BGPSpeaker {
	b := n.Config.BGP
	if b == nil {
		return nil
	}
	n.BGPSpeaker = bgp.New(bgp.Config{
		AS:        b.AS,
		Address:   n.Config.Address.Addr(),
		Neighbors: b.Neighbors,
		Password:  b.Password,
		Log:       n.Log,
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
	return bgpAnnouncer{n.BGPSpeaker}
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

// bgpTasks returns the task that runs the BGP speaker. If BGP is not configured, it tells the agent
// so and returns nil.
func (n *node) bgpTasks() []cluster.Task {
	if n.BGPSpeaker == nil {
		n.post(core.BGPChanged{Reason: "this node's configuration file has no `bgp:` section"})
		return nil
	}
	return []cluster.Task{{Name: "bgp", Run: n.BGPSpeaker.Run}}
}

// bgpProblems returns a status message for each BGP session that is down, provided that a group is
// announced by BGP.
func (n *node) bgpProblems() (out []string) {
	if n.BGPSpeaker == nil || !slices.ContainsFunc(n.Document().Groups, fsm.Group.UsesBGP) {
		return nil
	}
	for _, s := range n.BGPSpeaker.Sessions() {
		if !s.Up {
			out = append(out, fmt.Sprintf("the BGP session with %s is down: %s", s.Neighbor, s.Problem))
		}
	}
	return out
}
