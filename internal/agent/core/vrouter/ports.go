package vrouter

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// Ports tracks the state of this host's interfaces and the source addresses of adverts on them. All
// groups share one Ports.
type Ports struct {
	down    map[string]bool             // by interface: down or without carrier; absent if unknown
	upSince map[string]election.Instant // by interface; absent unless it is known to be up
	mac     map[string]string           // by interface; absent if it has no MAC address

	sources       map[advertPath]netip.Addr       // absent if no advert can be sent
	noSourceSince map[advertPath]election.Instant // since when no advert can be sent
	// Whether the last CheckMissingSources found an advert that had no source address.
	hadNoSource bool

	ClusterSources ClusterSources // the advert source addresses of the other nodes
	usedPriorities priorityCache
}

// An advertPath identifies a destination of adverts: an interface, an address family and a unicast
// peer. The zero peer stands for the multicast group.
type advertPath struct {
	link   string
	family vrrpcompat.Family
	peer   netip.Addr
}

// NewPorts returns a Ports that knows no interfaces yet.
func NewPorts() *Ports {
	return &Ports{
		down:          map[string]bool{},
		upSince:       map[string]election.Instant{},
		mac:           map[string]string{},
		sources:       map[advertPath]netip.Addr{},
		noSourceSince: map[advertPath]election.Instant{},
	}
}

// IsDown reports whether an interface is down or has no carrier, and whether its state is known.
func (p *Ports) IsDown(link string) (down, known bool) {
	down, known = p.down[link]
	return down, known
}

// UpdateLink records the state of an interface. It returns the previous MAC address if the address
// has changed.
func (p *Ports) UpdateLink(now election.Instant, ev core.LinkChanged) (oldMAC string) {
	if _, wasUp := p.upSince[ev.Name]; !ev.OK {
		delete(p.upSince, ev.Name)
	} else if !wasUp {
		p.upSince[ev.Name] = now
	}
	p.down[ev.Name] = !ev.OK
	if ev.OK && ev.MAC != "" {
		oldMAC = p.mac[ev.Name]
		if oldMAC == ev.MAC {
			oldMAC = ""
		}
		p.mac[ev.Name] = ev.MAC
	}
	return oldMAC
}

// DeleteLink drops the state of a deleted interface.
func (p *Ports) DeleteLink(link string) {
	delete(p.down, link)
	delete(p.mac, link)
}

// UpdateSource records the current source address of the adverts on one path. Without a source
// address no adverts can be sent.
func (p *Ports) UpdateSource(now election.Instant, ev core.SourceChanged) {
	path := advertPath{ev.Link, ev.Family, ev.Peer}
	if from := ev.Addr.WithZone(""); from.IsValid() {
		p.sources[path] = from
		delete(p.noSourceSince, path)
		return
	}
	delete(p.sources, path)
	if _, known := p.noSourceSince[path]; !known {
		p.noSourceSince[path] = now
	}
}

// CheckMissingSources reports whether the VRRP adverts to any destination lack a source address
// now, or did at the previous call.
func (p *Ports) CheckMissingSources() bool {
	was := p.hadNoSource
	p.hadNoSource = len(p.noSourceSince) > 0
	return was || p.hadNoSource
}

// AdvertSources returns the source addresses of this node's adverts, sorted.
func (p *Ports) AdvertSources() []netip.Addr {
	return slices.Compact(slices.SortedFunc(maps.Values(p.sources), netip.Addr.Compare))
}

// noSourceGrace is how long an advert source address must be missing before this node counts as
// unable to send adverts. Short gaps are harmless: the source is briefly unknown while the virtual
// routers are being recreated, and the sender (vrrpcompat/wire) continues to use an address that
// disappears and returns.
const noSourceGrace = 200 * time.Millisecond

// lacksSource reports whether adverts to the peer have had no source address for noSourceGrace. The
// zero peer stands for the multicast group. An interface without carrier does not count, because it
// cannot send anything at all.
func (p *Ports) lacksSource(now election.Instant, vr *VRouter, peer netip.Addr) bool {
	since, known := p.noSourceSince[advertPath{vr.Link, vr.Family, peer}]
	return known && now.Sub(max(since, vr.CreatedAt)) >= noSourceGrace && !p.down[vr.Link]
}
