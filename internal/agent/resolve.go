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
}

// A linkQuery holds the arguments on which the result of Host.LinkByName depends.
type linkQuery struct {
	name string
	ipv6 bool
}

func newLinkLookups(host Host) *linkLookups {
	return &linkLookups{host: host, names: map[linkQuery]string{}}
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
		var err error
		at.Link = e.Group.InterfaceOf(p.Addr())
		if at.Link == "" {
			var keptErr error
			at.Link, keptErr, err = links.forAddr(p.Addr(), e.Current, e.Group.VMAC)
			res.KeptErr = cmp.Or(res.KeptErr, keptErr)
		} else {
			addr := p.Addr()
			if e.Group.VMAC {
				// The VIP goes on a virtual MAC interface, not on the parent interface that is
				// looked up here. Pass no address, so that the lookup does not require IPv6 to be
				// enabled on the parent.
				addr = netip.Addr{}
			}
			at.Link, err = links.byName(at.Link, addr)
		}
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

// forAddr returns the interface whose subnet contains addr. If no subnet matches any more, the VIP
// stays on its current interface and keptErr describes the failed lookup: the host may only have
// lost its own address there, and clients are still being served.
func (l *linkLookups) forAddr(
	addr netip.Addr, current []vipctl.Address, vmac bool,
) (link string, keptErr, err error) {
	at, _ := slicesx.Find(current, func(p vipctl.Address) bool { return p.Prefix.Addr() == addr })
	prev := at.Link
	link, err = l.host.LinkFor(addr, prev)
	if err != nil && prev != "" {
		if _, lookupErr := l.byName(prev, netip.Addr{}); lookupErr == nil {
			// The host may have lost its address because IPv6 was disabled on the interface. That
			// does not affect a virtual MAC interface.
			if _, ipv6Err := l.byName(prev, addr); ipv6Err != nil && !vmac {
				return "", nil, ipv6Err
			}
			return prev, fmt.Errorf("%s stays on %s, although %w", addr, prev, err), nil
		}
	}
	return link, nil, err
}
