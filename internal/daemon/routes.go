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

// routers are those of the fabric that this node's file names.
type routers struct{ *bgp.Speaker }

// Announce tells them where the addresses of a group are.
func (r routers) Announce(group string, addrs []netip.Addr, times int) {
	r.Speaker.Announce(group, bgp.Route{Addrs: addrs, Times: times})
}

// openRouters returns nil if the file names none.
func (n *node) openRouters() agent.Router {
	b := n.Config.BGP
	if b == nil {
		return nil
	}
	n.Routers = bgp.New(bgp.Config{
		AS: b.AS, Address: n.Config.Address.Addr(), Neighbors: b.Neighbors, Password: b.Password, Log: n.Log,
		Virtual: n.isVirtual, Source: b.Source,
		Changed: func(r bgp.Reach) {
			n.post(core.Routed{V4: r.V4, V6: r.V6, Still4: r.Still4, Still6: r.Still6, Keep: r.Keep, Why: whyUnrouted(r)})
		},
	})
	return routers{n.Routers}
}

// whyUnrouted says which neighbours have no session.
func whyUnrouted(r bgp.Reach) string {
	switch {
	case r.V4 && r.V6:
		return ""
	case r.V4:
		return "there is no session with any IPv6 BGP neighbour"
	case r.V6:
		return "there is no session with any IPv4 BGP neighbour"
	}
	return "there is no session with any BGP neighbour"
}

// runRouters returns the tasks that speak with them.
func (n *node) runRouters() []cluster.Task {
	if n.Routers == nil {
		n.post(core.Routed{Why: "this node's file has no `bgp:`, by which routers would be told"})
		return nil
	}
	return []cluster.Task{{Name: "bgp", Run: n.Routers.Run}}
}

// routerProblems returns what a status has to say of them, if a group needs them.
func (n *node) routerProblems() (out []string) {
	if n.Routers == nil || !slices.ContainsFunc(n.Document().Groups, fsm.Group.Routed) {
		return nil
	}
	for _, s := range n.Routers.Sessions() {
		if !s.Up {
			out = append(out, fmt.Sprintf("there is no BGP session with %s: %s", s.Neighbor, s.Problem))
		}
	}
	return out
}
