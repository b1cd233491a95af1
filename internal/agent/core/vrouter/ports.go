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

// Ports are the devices of this host, and from which address adverts leave by them.
type Ports struct {
	down map[string]bool   // by device: it cannot carry anything; absent if nothing is known
	mac  map[string]string // by device; absent if it has no hardware address

	sources       map[advertPath]netip.Addr       // absent if no advert can be sent
	noSourceSince map[advertPath]election.Instant // since when it is known that none can be sent
	hadNoSource   bool                            // what AnyMute found last
	// insiders are where the adverts of the cluster's other nodes come from. Those are no claims of strangers.
	clusterSources []netip.Addr
}

// A route names where adverts go: from a device, in a family, to a unicast peer. The zero address stands for the multicast group.
type advertPath struct {
	link   string
	family vrrpcompat.Family
	peer   netip.Addr
}

// NewPorts returns the devices of a host about which nothing is known yet.
func NewPorts() *Ports {
	return &Ports{down: map[string]bool{}, mac: map[string]string{}, sources: map[advertPath]netip.Addr{}, noSourceSince: map[advertPath]election.Instant{}}
}

// Down reports whether a device cannot carry anything, as far as that is known.
func (p *Ports) IsDown(link string) (down, known bool) {
	down, known = p.down[link]
	return down, known
}

// Take takes news of a device. It returns its former hardware address if it has another one now.
func (p *Ports) UpdateLink(ev core.LinkChanged) (oldMAC string) {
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

// Forget is for a device that is gone.
func (p *Ports) DeleteLink(link string) {
	delete(p.down, link)
	delete(p.mac, link)
}

// SourceChanged notes from which address adverts are sent now. Without an address none can be sent.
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

// NameInsiders notes from where the other nodes send adverts, and reports whether that has changed.
func (p *Ports) UpdateClusterSources(sources []netip.Addr) (changed bool) {
	changed, p.clusterSources = !slices.Equal(sources, p.clusterSources), sources
	return changed
}

// AnyMute reports whether adverts cannot be sent from somewhere, or could not when it was called last.
func (p *Ports) CheckMissingSources() bool {
	was := p.hadNoSource
	p.hadNoSource = len(p.noSourceSince) > 0
	return was || p.hadNoSource
}

// OwnSources returns the source addresses of this node's adverts, sorted.
func (p *Ports) AdvertSources() []netip.Addr {
	return slices.Compact(slices.SortedFunc(maps.Values(p.sources), netip.Addr.Compare))
}

// muteAfter is how long adverts must have been impossible before anything follows from that. While the virtual routers are made
// anew, it is not known for a moment whether they are. And if an address goes and comes back, the sender (vrrpcompat/wire) goes
// on with it.
const noSourceGrace = 200 * time.Millisecond

// muted reports whether adverts to the peer have been impossible for long enough. The zero address stands for the multicast
// group. A device without a carrier does not count, because nothing at all leaves there.
func (p *Ports) lacksSource(now election.Instant, s *VRouter, peer netip.Addr) bool {
	since, known := p.noSourceSince[advertPath{s.Link, s.Family, peer}]
	return known && now.Sub(max(since, s.CreatedAt)) >= noSourceGrace && !p.down[s.Link]
}
