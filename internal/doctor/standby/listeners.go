package standby

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
)

// compareListeners reports the service ports for which the standby has no listener.
func (c *comparison) compareListeners(p *pair) {
	var missing, mayAppear []endpoint
	for _, e := range p.endpoints {
		switch {
		case p.standby.listeners.Accepts(e.AddrPort):
		case c.mayBindEachAddress(p, e):
			mayAppear = append(mayAppear, e)
		default:
			missing = append(missing, e)
		}
	}
	if len(missing) > 0 {
		c.report(p, p.preparableGap(p.describeMissing(missing)), missing...)
	}
	if len(mayAppear) > 0 {
		message, advice := p.describeMissing(mayAppear)
		advice = "unless the service binds each address as it appears, as name servers do, " + advice
		c.report(p, doctor.ServiceGap{Message: message, Advice: advice, MayBeHarmless: true}, mayAppear...)
	}
}

// describeMissing returns the message and the advice for endpoints without a listener on the standby.
func (p *pair) describeMissing(missing []endpoint) (message, advice string) {
	first := missing[0]
	message = fmt.Sprintf("%s serves %s, but %s has no listener that would accept those connections",
		p.owner.name, humanize.JoinTruncated(humanize.Strings(missing)), p.standby.name)
	if others := p.standby.boundTo[first.Port()]; len(others) > 0 {
		message += fmt.Sprintf("; on port %d, %s listens only on %s",
			first.Port(), p.standby.name, humanize.JoinTruncated(humanize.Strings(others)))
	}
	sysctl := "net.ipv4.ip_nonlocal_bind"
	if first.Addr().Is6() {
		sysctl = "net.ipv6.ip_nonlocal_bind"
	}
	advice = fmt.Sprintf("run the service on %s, and let it listen on %s, or on the VIP with %s=1",
		p.standby.name, netip.AddrPortFrom(doctor.Wildcard(first.Addr()), first.Port()), sysctl)
	return message, advice
}

// mayBindEachAddress reports whether the service may bind each address of its host as the address appears.
// Such a service listens on the VIP and on an own address of the owner, and on an own address of the
// standby. So does a service with a fixed list of addresses, which would not serve the VIP there.
func (c *comparison) mayBindEachAddress(p *pair, e endpoint) bool {
	isOwn := func(a netip.Addr) bool { return a.IsGlobalUnicast() && !c.isVIP[a] }
	return p.owner.listeners[e.AddrPort] &&
		slices.ContainsFunc(p.owner.boundTo[e.Port()], isOwn) && slices.ContainsFunc(p.standby.boundTo[e.Port()], isOwn)
}

// compareUnusedListeners reports the wildcard listeners that only the owner has, and that have no client
// on a VIP. Each is either a service that is idle right now, or has nothing to do with the VIPs.
func (c *comparison) compareUnusedListeners(p *pair) {
	ports := map[uint16]bool{}
	for _, v := range p.vips {
		for _, port := range p.owner.servicePorts[doctor.Wildcard(v.addr)] {
			if !p.standby.listeners.Accepts(netip.AddrPortFrom(v.addr, port)) {
				ports[port] = true
			}
		}
	}
	for _, e := range p.endpoints {
		delete(ports, e.Port()) // compareListeners has the verdict on that service
	}
	if len(ports) == 0 {
		return
	}
	c.report(p, doctor.ServiceGap{
		Message: fmt.Sprintf("%s listens on all addresses on %s, but %s does not; no client of a VIP was seen there",
			p.owner.name, doctor.DescribePorts(slices.Sorted(maps.Keys(ports))), p.standby.name),
		Advice:        "if clients use that service through a VIP, run it on " + p.standby.name + " too",
		MayBeHarmless: true,
	})
}
