package groups

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An addressHistory tells an interface that has lost the host's own IPv4 address from one that is
// meant to carry only VIPs, and the addresses that hooks add beside them.
type addressHistory struct {
	// own has an entry for each interface that has had an own address: the addresses that it had
	// when it last had any. The entry is empty if the interface has been deleted since.
	own map[string][]netip.Addr
	// fromHooks holds the current addresses of the other interfaces, which may have come with a group.
	// They can also be from an administrator or a slow network manager. That shows only if they disappear
	// at a time when no group can be the cause.
	fromHooks map[string][]netip.Addr
	lost      []string // the interfaces in own that lack an address now, sorted
}

// An addressObservation is what one reconciliation contributes to an addressHistory.
type addressObservation struct {
	links map[string]core.LinkIPv4 // see core.ReconcileResult.HostIPv4
	vips  []netip.Addr             // all configured VIPs
	// isInUse reports whether any group uses the interface.
	isInUse func(link string) bool
	// These report whether an address may have been added to the interface since the previous observation,
	// or removed from it, because of a group.
	mayHaveComeWithGroup, mayHaveLeftWithGroup func(link string) bool
}

// restoreAddressHistory returns the history that a previous run has recorded.
func restoreAddressHistory(r core.AddressRecord) addressHistory {
	return addressHistory{
		own:       maps.Clone(r.Lost),
		fromHooks: maps.Clone(r.FromHooks),
		lost:      slices.Sorted(maps.Keys(r.Lost)),
	}
}

// next returns the history after an observation.
func (h addressHistory) next(o addressObservation) addressHistory {
	next := addressHistory{own: make(map[string][]netip.Addr, len(h.own))}
	own := maps.Clone(h.own)
	for link, had := range h.fromHooks {
		if len(o.links[link].Addrs) == 0 && !o.mayHaveLeftWithGroup(link) {
			mapsx.Set(&own, link, had)
		}
	}
	for link, had := range own {
		next.followOwn(link, had, o)
	}
	slices.Sort(next.lost)
	for link, current := range o.links {
		if _, hadOwn := next.own[link]; hadOwn || len(current.Addrs) == 0 {
			continue
		}
		appeared := slicesx.Difference(current.Addrs, h.fromHooks[link])
		// A leased address is always the host's own, because DHCP can answer after a takeover or during a hook.
		if !current.AnyExpires && (len(appeared) == 0 || o.mayHaveComeWithGroup(link)) {
			mapsx.Set(&next.fromHooks, link, current.Addrs)
		} else {
			next.own[link] = current.Addrs
		}
	}
	return next
}

// followOwn updates the entry of an interface. had lists its own addresses from before the observation o.
func (h *addressHistory) followOwn(link string, had []netip.Addr, o addressObservation) {
	current, exists := o.links[link]
	isNoVIP := func(a netip.Addr) bool { return !slices.Contains(o.vips, a) }
	switch {
	case len(had) > 0 && slices.Equal(had, current.Addrs):
		h.own[link] = had
	case len(had) > 0 && !slices.ContainsFunc(had, isNoVIP):
		// An address that keepalived held looks like the host's own until it is configured as a VIP.
	case len(current.Addrs) > 0:
		h.own[link] = current.Addrs
	case exists && len(had) > 0:
		h.own[link] = had
		if !current.MasterHasAddr {
			h.lost = append(h.lost, link)
		}
	case o.isInUse(link):
		// A network manager deletes and creates a VLAN interface. The address that it then adds is
		// the host's own, even if this node is already holding the VIPs again.
		h.own[link] = nil
	}
}

// watchedLinks returns the value of core.Reconcile.WatchedLinks.
func (h addressHistory) watchedLinks() []string {
	return slices.Concat(slices.Sorted(maps.Keys(h.own)), slices.Sorted(maps.Keys(h.fromHooks)))
}

// forgetLoss treats an interface that has lost its address as if it had never had one.
func (h *addressHistory) forgetLoss(link string) {
	if i := slices.Index(h.lost, link); i >= 0 {
		h.lost = slices.Delete(h.lost, i, i+1)
		delete(h.own, link)
	}
}

// record returns what the next run must know about the interfaces that are in use. Its Boot is unset.
func (h addressHistory) record(isInUse func(link string) bool) (r core.AddressRecord) {
	for _, link := range h.lost {
		if isInUse(link) {
			mapsx.Set(&r.Lost, link, h.own[link])
		}
	}
	for link, addrs := range h.fromHooks {
		if isInUse(link) {
			mapsx.Set(&r.FromHooks, link, addrs)
		}
	}
	return r
}
