package kernel

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/linktopo"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// LinkLocalOn sets the function that returns the cluster's link-local addresses, each with the names of the devices for which it
// is. On other links it is no virtual address (fsm.OneLink). greeted reports whether a node was heard on a device: then
// that leads to a LAN of the cluster, whatever the host knows about it. It may be nil.
//
// Without LinkLocalOn every address counts on every device. Call it before anything else.
func (k *Kernel) LinkLocalOn(linksByAddr func() map[netip.Addr][]string, helloSeen func(device int) bool) {
	k.linkLocal, k.helloSeen = linksByAddr, helloSeen
}

// ofOtherLink reports whether an address is on another link than the cluster's address with the same number.
func (v *View) isOnOtherLink(a address) bool {
	if v.k.linkLocal == nil || !fsm.OneLink(a.addr()) {
		return false
	}
	if v.linkLocal == nil {
		v.linkLocal = v.k.linkLocal()
	}
	if _, ok := v.linkLocal[a.addr()]; !ok {
		return false
	}
	places, _ := v.Elsewhere() // in doubt the address counts on every device
	_, ok := places[vipctl.Place{Index: a.index}]
	v.foundOnOtherLink = v.foundOnOtherLink || ok
	return ok && (v.k.helloSeen == nil || !v.k.helloSeen(a.index) || v.isHeldByOtherDaemon(a.addr()))
}

// OnOtherLinks reports whether Foreign has found one of the cluster's link-local addresses on another link.
func (v *View) OnOtherLinks() bool { return v.foundOnOtherLink }

// Elsewhere returns the places that, as far as this host knows, have no link in common with the devices of LinkLocalOn. The
// value is true if a device leads to no other host at all. There are no such places if the cluster has no link-local address.
func (v *View) Elsewhere() (map[vipctl.Place]bool, error) {
	if v.otherLinks != nil || v.k.linkLocal == nil {
		return v.otherLinks, nil
	}
	v.otherLinks = map[vipctl.Place]bool{}
	names := slices.Concat(slices.Collect(maps.Values(v.k.linkLocal()))...)
	if len(names) == 0 {
		return v.otherLinks, nil
	}
	list, err := rtnetlink.Dump("devices", v.k.nl.LinkList)
	if err != nil {
		return nil, err
	}
	v.otherLinks = linktopo.OtherLinks(list, names)
	return v.otherLinks, nil
}
