package preflight

// This file keeps a running keepalived from affecting the result of a check before the cut-over.

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// linksAfterCutOver returns the host's interfaces, routes and rules as they will be once keepalived has
// handed over the VIPs of cfg. present is the result of listLinks.
func (r *Result) linksAfterCutOver(cfg *config.Config, present []config.Link) ([]config.Link, error) {
	parents := findKeepalivedLinks(cfg.Document, present)
	r.warnAboutKeepalivedLinks(cfg.Document, parents)
	links := r.excludeKeepalivedVIPs(cfg, present, parents)
	links = slices.DeleteFunc(links, func(l config.Link) bool { return parents[l.Name] != "" })
	// The remaining addresses decide on which interface a next hop is looked up.
	if err := addHostRoutesAndRules(links, cfg.Document); err != nil {
		return nil, err
	}
	for i := range links {
		links[i].Routes = slices.DeleteFunc(links[i].Routes, func(r fsm.Route) bool { return parents[r.Interface] != "" })
	}
	return links, nil
}

// findKeepalivedLinks returns the parent of each interface that a running keepalived has created for an
// instance with a VIP of doc. The interfaces of other instances count as the host's own, because
// keepalived may keep running those.
func findKeepalivedLinks(doc fsm.Document, links []config.Link) (parents map[string]string) {
	if !slices.ContainsFunc(links, func(l config.Link) bool { return l.MacvlanParent != "" || l.IPVLANParent != "" }) {
		return nil // RunningLinks reads the name of every process
	}
	isVIP := slicesx.Set(doc.Addrs())
	parents = map[string]string{}
	for name, created := range keepalived.RunningLinks(links) {
		if slices.ContainsFunc(created.VIPs, func(a netip.Addr) bool { return isVIP[a] }) {
			parents[name] = created.Parent
		}
	}
	return parents
}

// warnAboutKeepalivedLinks explains why an interface that doc names is reported as missing, although
// the interface still exists.
func (r *Result) warnAboutKeepalivedLinks(doc fsm.Document, parents map[string]string) {
	isReported := map[string]bool{}
	for _, g := range doc.Groups {
		for _, name := range namedInterfaces(g) {
			if parents[name] == "" || isReported[name] {
				continue
			}
			isReported[name] = true
			r.warnf(finding.Keepalived, "interface %s counts as missing, because keepalived deletes it when it stops; "+
				"its parent is %s (see docs/keepalived.md#interfaces-that-keepalived-creates)", name, parents[name])
		}
	}
}

// namedInterfaces returns the value of every key of g that can name an interface, even if it is empty.
func namedInterfaces(g fsm.Group) []string {
	return slices.Concat(
		[]string{g.Interface, g.VRRP.Interface},
		slicesx.Map(g.Addrs(), g.InterfaceOf),
		slicesx.Map(g.TrackInterfaces, func(t fsm.TrackedInterface) string { return t.Interface }),
		slicesx.Map(g.Routes, func(r fsm.Route) string { return r.Interface }),
		slicesx.Map(g.Rules, func(r fsm.Rule) string { return r.Interface }),
	)
}

// excludeKeepalivedVIPs returns links without the VIPs that a running keepalived holds and that
// quorate is configured to take over. Such addresses are expected during a migration, so each one
// produces a warning instead of an error. parents is the result of findKeepalivedLinks.
func (r *Result) excludeKeepalivedVIPs(cfg *config.Config, links []config.Link, parents map[string]string) []config.Link {
	keepalivedAddrs := sync.OnceValue(keepalived.RunningAddresses) // reads the name of every process
	isVIP := slicesx.Set(cfg.Document.Addrs())
	var held []netip.Addr
	serves := func(l config.Link, addr netip.Addr) bool {
		lan := cmp.Or(parents[l.Name], l.Name)
		return slices.ContainsFunc(cfg.Document.Groups, func(g fsm.Group) bool {
			return slices.Contains(g.Addrs(), addr) &&
				(!fsm.IsIPv6LinkLocal(addr) || config.VIPInterface(g, addr, links) == lan)
		})
	}
	for _, l := range links {
		for _, a := range l.Addresses {
			if !a.Permanent || l.Loopback || !isVIP[a.Prefix.Addr()] {
				continue
			}
			if addr := a.Prefix.Addr(); serves(l, addr) && slices.Contains(keepalivedAddrs(), addr) {
				held = append(held, addr)
				r.warnAboutKeepalived(cfg, a.Prefix, l.Name)
			}
		}
	}
	return config.WithoutAddresses(links, func(a config.LinkAddress) bool {
		return slices.Contains(held, a.Prefix.Addr())
	})
}

// warnAboutKeepalived reports a VIP that keepalived holds. That is expected before quorate runs on
// this host, and a mistake afterwards.
func (r *Result) warnAboutKeepalived(cfg *config.Config, vip netip.Prefix, link string) {
	if host.IsFenceLocked(cfg.Cluster) {
		r.addWarnings(finding.ByHand, &config.Error{
			File: r.File,
			Text: fmt.Sprintf("keepalived holds %s on %s, although quorate is running on this host", vip, link),
			Hint: "remove the VIP from keepalived's configuration, or " + initsys.StopKeepalivedVRRP(),
		})
		return
	}
	r.warnf(finding.Keepalived, "keepalived holds %s on %s, so do not start quorate on this host yet. "+
		"This is expected during a migration: leave keepalived running until docs/migrate.md "+
		"says to switch this host", vip, link)
}
