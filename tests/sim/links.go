package sim

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/linktopo"
)

// An extraLink is an interface that a story has added to a host.
type extraLink struct {
	netlink.Link
	address netip.Prefix // invalid if the interface has none
	onLAN   bool         // the interface is connected to the LAN of the VIPs
	// The fence's list of internal interfaces has the interface. Only a running daemon updates it.
	listedInternal bool
}

// leaksWithoutLease reports whether the fence passes packets from a blocklisted VIP to the LAN. It
// does so on a connected interface that it takes for internal, unless the interface is a port of a
// bridge that it does not take for internal.
func (h *host) leaksWithoutLease() bool {
	return slices.ContainsFunc(h.links, func(l *extraLink) bool {
		master := l.Attrs().MasterIndex
		return l.onLAN && l.listedInternal && (master == 0 || h.links[master-firstExtraIndex].listedInternal)
	})
}

// firstExtraIndex is the interface index of host.links[0].
const firstExtraIndex = 10

// updateInternalLinks writes the fence's list of internal interfaces, as the daemon does.
func (h *host) updateInternalLinks() {
	if len(h.links) == 0 {
		return
	}
	known := linktopo.Host{VIPs: slices.SortedFunc(slices.Values(h.blocklist()), netip.Addr.Compare)}
	for _, l := range h.links {
		known.Links = append(known.Links, l.Link)
		if l.address.IsValid() {
			known.Addresses = append(known.Addresses, linktopo.Address{Index: l.Attrs().Index, Prefix: l.address})
		}
	}
	internal := known.Internal()
	h.changeLinks(func() {
		for _, l := range h.links {
			l.listedInternal = slices.Contains(internal, l.Link)
		}
	})
}

// changeLinks applies a change of the interfaces or their list, and checks for two owners.
func (h *host) changeLinks(change func()) {
	for a := range maxAddrs {
		h.recordLastFrame(a)
	}
	change()
	for a := range maxAddrs {
		h.w.checkExclusion(h, a)
	}
}

// link returns the interface that argument i names on the host of argument 0.
func (a storyArgs) link(i int) *extraLink {
	links := a.host(0).links
	at := slices.IndexFunc(links, func(l *extraLink) bool { return l.Attrs().Name == a.word(i) })
	if at < 0 {
		a.failf("unknown interface %q; add it with the command link", a.word(i))
	}
	return links[at]
}

// storyLink implements `link H NAME nic|veth|bridge [PREFIX]`.
func storyLink(_ *Story, a storyArgs) {
	h := a.host(0)
	attrs := netlink.LinkAttrs{Index: firstExtraIndex + len(h.links), Name: a.word(1), RawFlags: unix.IFF_UP}
	l := &extraLink{Link: map[string]netlink.Link{
		"nic":    &netlink.Device{LinkAttrs: attrs},
		"veth":   &netlink.Veth{LinkAttrs: attrs},
		"bridge": &netlink.Bridge{LinkAttrs: attrs},
	}[a.word(2)]}
	if l.Link == nil {
		a.failf("unknown interface type %q, want nic, veth or bridge", a.word(2))
	}
	if len(a.words) > 3 {
		var err error
		l.address, err = netip.ParsePrefix(a.word(3))
		a.must(err)
	}
	h.links = append(h.links, l)
}

// storyPlug implements `plug H NAME [BRIDGE]`.
func storyPlug(_ *Story, a storyArgs) {
	l := a.link(1)
	a.host(0).changeLinks(func() {
		l.onLAN = true
		if len(a.words) > 2 {
			l.Attrs().MasterIndex = a.link(2).Attrs().Index
		}
	})
}
