package standby

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A routedClient is a client of an endpoint that the owner reaches through a gateway.
type routedClient struct {
	doctor.Client
	endpoint endpoint
}

// routedClients returns the clients that the standby must reach with the routes that it has now.
func (p *pair) routedClients() (clients []routedClient) {
	endpoints := map[netip.AddrPort]endpoint{}
	for _, e := range p.endpoints {
		endpoints[e.AddrPort] = e
	}
	for _, client := range p.owner.Clients {
		e, ok := endpoints[client.Of]
		if ok && !p.mayGetRoute(e.vip, netip.PrefixFrom(client.Address, client.Address.BitLen())) {
			clients = append(clients, routedClient{client, e})
		}
	}
	return clients
}

// mayGetRoute reports whether the standby, once it holds v, may reach dst by a route that a lookup
// does not find now: one that moves with the VIP, or one that a routing rule selects.
func (p *pair) mayGetRoute(v *vip, dst netip.Prefix) bool {
	covers := func(r fsm.Route) bool { return r.To.Bits() <= dst.Bits() && r.To.Contains(dst.Addr()) }
	return v.takeover.hasRules || p.standby.sourceRouted[v.addr] || slices.ContainsFunc(v.takeover.routes, covers)
}

// addRouteLookups asks each standby for its routes to the clients of the owners.
func addRouteLookups(queries map[string]doctor.ServiceQuery, pairs []*pair) {
	for _, p := range pairs {
		for _, client := range p.routedClients() {
			q := queries[p.standby.instance]
			if len(q.Clients) < doctor.MaxClients && !slices.Contains(q.Clients, client.Address) {
				q.Clients = append(q.Clients, client.Address)
				queries[p.standby.instance] = q
			}
		}
	}
}

// compareRoutes reports the first client to which the standby has no route. If there is none, it reports
// a default route that only the owner has.
func (c *comparison) compareRoutes(p *pair, answer doctor.ServiceAnswer) {
	clients := p.routedClients()
	endpointOf := func(client routedClient) endpoint { return client.endpoint }
	if answer.Problem != "" && len(clients) > 0 {
		c.omit(p.standby, "its routes to the clients were not compared: "+answer.Problem,
			portsOf(slicesx.Map(clients, endpointOf))...)
	}
	unrouted := slicesx.Filter(clients, func(client routedClient) bool { return slices.Contains(answer.Unrouted, client.Address) })
	if len(unrouted) == 0 {
		c.compareDefaultRoutes(p)
		return
	}
	first := unrouted[0]
	who := "the client " + first.Address.String()
	if c.HideClients {
		who = "a client"
	}
	message := fmt.Sprintf("%s reaches %s of %s through the gateway %s, but %s has no route to that client",
		p.owner.name, who, first.Of, first.Gateway, p.standby.name)
	c.report(p, p.preparableGap(message, p.routeAdvice(first.Address)), slicesx.Map(unrouted, endpointOf)...)
}

// compareDefaultRoutes reports a default route that only the owner has. No client is known to need it.
func (c *comparison) compareDefaultRoutes(p *pair) {
	for _, v := range p.vips {
		family := doctor.Wildcard(v.addr)
		onlyOnOwner := slices.Contains(p.owner.DefaultRoutes, family) && !slices.Contains(p.standby.DefaultRoutes, family)
		if !onlyOnOwner || p.mayGetRoute(v, netip.PrefixFrom(family, 0)) {
			continue
		}
		c.report(p, doctor.ServiceGap{
			Message:       fmt.Sprintf("%s has a default route for the replies of %s, but %s has none", p.owner.name, v.addr, p.standby.name),
			Advice:        "if the VIP has clients in other subnets, " + p.routeAdvice(v.addr),
			MayBeHarmless: true,
		})
		return
	}
}

// routeAdvice says how to give the standby a route in the family of a.
func (p *pair) routeAdvice(a netip.Addr) string {
	command := "ip route"
	if a.Is6() {
		command = "ip -6 route"
	}
	return fmt.Sprintf("compare `%s` on %s and %s, and add the missing route to the network configuration of %[3]s",
		command, p.owner.name, p.standby.name)
}
