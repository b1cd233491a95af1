package agent

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// submitResolve queues an interface lookup for the host worker. Consecutive lookups share a batch.
func (a *Agent) submitResolve(e core.ResolveLinks) {
	if added := a.resolveBatch.add(e); added {
		return
	}
	b := &batch[core.ResolveLinks]{jobs: []core.ResolveLinks{e}}
	a.submitHost(func() {
		links := newLinkLookups(a.cfg.Host)
		for _, e := range b.start() {
			a.resolve(e, links)
		}
	})
	a.resolveBatch = b
}

// A linkLookups finds the interfaces for one batch of core.ResolveLinks requests, and asks the host
// about each interface only once. Thousands of groups usually share a few interfaces, and each
// query takes several netlink calls. A shared result is never older than a request, because a batch
// accepts no more requests once it has started.
type linkLookups struct {
	host  Host
	names map[linkQuery]string // the successful results of Host.LinkByName
	// The results of ipv4Link. Each takes a lookup for every IPv4 VIP of the group.
	ipv4Links map[*core.ResolveLinks]string
}

// A linkQuery holds the arguments on which the result of Host.LinkByName depends.
type linkQuery struct {
	name string
	ipv6 bool
}

func newLinkLookups(host Host) *linkLookups {
	return &linkLookups{host: host, names: map[linkQuery]string{}, ipv4Links: map[*core.ResolveLinks]string{}}
}

// byName is like Host.LinkByName. Failures are not shared, because an error can name the address.
func (l *linkLookups) byName(name string, addr netip.Addr) (string, error) {
	query := linkQuery{name, addr.Is6()}
	if primary, known := l.names[query]; known {
		return primary, nil
	}
	primary, err := l.host.LinkByName(name, addr)
	if err == nil {
		l.names[query] = primary
	}
	return primary, err
}

// resolve finds the interfaces of a group and starts receiving its VRRP adverts.
func (a *Agent) resolve(e core.ResolveLinks, links *linkLookups) {
	res := core.LinksResolved{Group: e.Group.Name, Gen: e.Gen}
	for _, p := range e.Group.Addresses {
		at := core.AddressOnLink(e.Group, "", p)
		var keptErr, err error
		at.Link, keptErr, err = links.forVIP(&e, p.Addr())
		res.KeptErr = cmp.Or(res.KeptErr, keptErr)
		if err != nil {
			res.Err = errors.Join(res.Err, err)
			continue
		}
		res.Addrs = append(res.Addrs, at)
	}
	if name := e.Group.VRRP.Interface; name != "" {
		var err error
		res.AdvertLink, err = links.byName(name, netip.Addr{})
		res.Err = errors.Join(res.Err, err)
	}
	a.Post(res)
	if res.Err == nil {
		e.Group.VRRP.Interface = res.AdvertLink // the speaker does not know alternative names
		if err := a.cfg.VRRP.WatchAdverts(e.Group, res.Addrs); err != nil {
			a.warn("serve "+e.Group.Name, "failed to listen for VRRP adverts", "group", e.Group.Name, "error", err)
		}
	}
}

// forVIP returns the interface of a VIP: the configured one, or else the one whose subnet contains addr.
//
// If no subnet matches, keptErr describes the failed lookup, and the VIP may still get an interface. It
// stays on its current one, because the host may only have lost its own address there. An IPv6 VIP that has
// none yet follows the group's IPv4 VIPs, because the router may not have advertised the prefix yet.
func (l *linkLookups) forVIP(e *core.ResolveLinks, addr netip.Addr) (link string, keptErr, err error) {
	// With a virtual MAC address, the VIP does not go on the interface that is looked up here, which
	// therefore needs no IPv6.
	needs := addr
	if e.Group.VMAC || e.IsServed {
		needs = netip.Addr{}
	}
	if name := e.Group.InterfaceOf(addr); name != "" {
		link, err = l.byName(name, needs)
		return link, nil, err
	}
	at, _ := slicesx.Find(e.Current, func(p vipctl.Address) bool { return p.Prefix.Addr() == addr })
	if link, err = l.host.LinkFor(addr, at.Link); err == nil {
		return link, nil, nil
	}
	fallback := at.Link
	if fallback == "" && addr.Is6() && errors.Is(err, vipctl.ErrNoSubnet) {
		fallback = l.ipv4Link(e)
	}
	if fallback == "" {
		return "", nil, err
	}
	if _, lookupErr := l.byName(fallback, netip.Addr{}); lookupErr != nil {
		return "", nil, err
	}
	if _, ipv6Err := l.byName(fallback, needs); ipv6Err != nil {
		return "", nil, ipv6Err // the reason why the host has no address there
	}
	return fallback, fmt.Errorf("%s stays on %s, although %w", addr, fallback, err), nil
}

// ipv4Link returns the interface that the IPv4 VIPs of a request share, or "" if there is none.
func (l *linkLookups) ipv4Link(e *core.ResolveLinks) string {
	link, known := l.ipv4Links[e]
	if !known {
		link = e.Group.IPv4Interface(func(v4 netip.Addr) string {
			name, _, _ := l.forVIP(e, v4) // resolve reports the error for that VIP
			return name
		})
		l.ipv4Links[e] = link
	}
	return link
}
