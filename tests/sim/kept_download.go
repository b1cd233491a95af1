package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/protocol"
)

// A keptDownload is a TCP connection on which a host sends from a VIP without pause, before and
// after the VIP moves. Only stories start one, and it uses no randomness.
//
// It models the data path of vipctl/fence/relay.bpf.h, with the aliases that the product computes,
// and with a switch that floods every frame to all hosts and clients.
type keptDownload struct {
	server *process
	addr   int
	// The host from which the latest segment reached the client, or nil if it was lost.
	via *host
}

// segmentInterval is the time between two segments of a keptDownload.
const segmentInterval = 500 * time.Microsecond

// run sends one segment and schedules the next, for as long as the connection exists.
func (d *keptDownload) run() {
	p := d.server
	if !p.hasAddress(d.addr) && !p.relaying[d.addr] {
		p.downloads[d.addr] = nil
		return
	}
	if d.via = d.sendSegment(); d.via != nil {
		p.w.checkClaim(d.via, zonedAddrs[d.addr], "sends a segment from")
	}
	p.afterIfAlive(segmentInterval, d.run)
}

// sendSegment returns the host that sends the segment to the client from the VIP, or nil if none
// does.
func (d *keptDownload) sendSegment() *host {
	p := d.server
	a := d.addr
	if p.holds(a) {
		return p.host
	}
	if p.fence[a].set || !p.relaying[a] {
		return nil // the fence encapsulates nothing until the VIP's closed entry is deleted
	}
	// The aliased packet leaves without a lease. Whoever receives it sees only its source address.
	source := protocol.RelayAlias(Addresses[a].Addr())
	if slices.Contains(zonedAddrs[:], source) {
		p.w.checkClaim(p.host, source, "sends a relayed packet from")
	}
	for _, h := range p.w.hosts {
		if h.restoresAliased[a] && h.holds(a) {
			return h
		}
	}
	return nil
}

func storyDownload(_ *Story, a storyArgs) {
	h := a.host(0)
	addr := a.address(1)
	if !h.alive || !h.holds(addr) || h.downloads[addr] != nil {
		a.failf("cannot start a download: n%d does not hold %s, or already has a download from it", h.i+1, zonedAddrs[addr])
	}
	h.downloads[addr] = &keptDownload{server: h.process, addr: addr}
	h.downloads[addr].run()
}

func storyDownloads(_ *Story, a storyArgs) bool {
	d := a.host(0).downloads[a.address(1)]
	return a.host(0).alive && d != nil && d.via == a.host(2)
}
