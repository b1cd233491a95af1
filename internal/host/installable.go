package host

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl/kernel"
)

// An installChecker predicts, without changing the host, which groups Host.Install would fail for.
// A standby thereby reports itself ineligible before a failover depends on it. A wrong prediction
// would keep a group down, so the checker reports only failures that are certain.
//
// It is used for one reconciliation, and caches what it has read for the sake of large clusters.
type installChecker struct {
	kernel *kernel.Kernel
	view   *kernel.Snapshot
	fenced bool                   // the host has a BPF fence
	links  map[string]linkSupport // by configured name
}

// linkSupport describes what can be installed on an interface.
type linkSupport struct{ exists, up, ipv6 bool }

// findUninstallable returns the reason for each configured group that cannot be installed on this
// host, by group name.
func (h Host) findUninstallable(v *kernel.Snapshot) map[string]error {
	if h.doc == nil {
		return nil
	}
	var out map[string]error
	c := installChecker{kernel: h.Kernel, view: v, fenced: h.egress.fenceOrNil() != nil, links: map[string]linkSupport{}}
	groups := h.doc().Groups
	for i := range groups {
		if err := c.checkGroup(&groups[i]); err != nil {
			if out == nil {
				out = map[string]error{}
			}
			out[groups[i].Name] = err
		}
	}
	return out
}

// checkGroup ignores VIP interfaces that are missing or down, which the agent tracks by itself.
func (c installChecker) checkGroup(g *fsm.Group) error {
	for _, p := range g.Addresses {
		if g.Specs[p.Addr()].Permanent && !c.fenced {
			return errPermanentNeedsFence(p.Addr())
		}
		// A virtual MAC interface has its own IPv6 setting.
		name := g.InterfaceOf(p.Addr())
		if !p.Addr().Is6() || name == "" || g.VMAC {
			continue
		}
		if l := c.link(name); l.exists && !l.ipv6 {
			return errIPv6Disabled(name, p.Addr())
		}
	}
	for _, r := range g.Routes {
		if err := c.checkRoute(g, r); err != nil {
			return fmt.Errorf("cannot add the route to %s: %w", r.To, err)
		}
	}
	return nil
}

func (c installChecker) checkRoute(g *fsm.Group, r fsm.Route) error {
	if r.Interface == "" {
		inVIPSubnet := slices.ContainsFunc(g.Addresses, func(p netip.Prefix) bool { return p.Contains(r.Via) })
		if inVIPSubnet {
			return nil
		}
		_, err := c.view.LinkFor(r.Via, "")
		return err
	}
	carriesVIP := slices.ContainsFunc(g.Addresses, func(p netip.Prefix) bool {
		return g.InterfaceOf(p.Addr()) == r.Interface
	})
	switch l := c.link(r.Interface); {
	case carriesVIP && !l.up:
	case !l.exists:
		return fmt.Errorf("interface %s does not exist", r.Interface)
	case !l.up:
		return fmt.Errorf("interface %s is down", r.Interface)
	case r.To.Addr().Is6() && !l.ipv6:
		return fmt.Errorf("IPv6 is disabled on %s", r.Interface)
	}
	return nil
}

// link reads the state of an interface. If a read fails for an unexpected reason, the interface is
// assumed to be usable.
func (c installChecker) link(name string) linkSupport {
	if l, ok := c.links[name]; ok {
		return l
	}
	l := linkSupport{exists: true, up: true, ipv6: true}
	switch info, err := c.kernel.Link(name); {
	case errors.Is(err, kernel.ErrNoLink):
		l = linkSupport{}
	case err == nil:
		// A virtual MAC interface is brought up only when its group is installed.
		l.up = info.Up || info.VirtualOn != 0
		// The sysctl is missing if the kernel has no IPv6, or the MTU is below the IPv6 minimum.
		disabled, err := c.kernel.Sysctl("ipv6", info.Name, "disable_ipv6")
		l.ipv6 = !errors.Is(err, fs.ErrNotExist) && (err != nil || disabled == "0")
	}
	c.links[name] = l
	return l
}

func errIPv6Disabled(link string, addr netip.Addr) error {
	return fmt.Errorf("cannot add %s: IPv6 is disabled on %s; set sysctl net.ipv6.conf.%[2]s.disable_ipv6=0 and an MTU "+
		"of at least 1280, or move the IPv6 addresses to a separate group so that IPv4 is still served", addr, link)
}
