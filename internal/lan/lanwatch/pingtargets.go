package lanwatch

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/vipctl"
)

// maxPingTargets is how many neighbours of each address family are pinged.
const maxPingTargets = 8

// Selecting the targets of a ping lists the host's forwarding entries. While the targets reply, a
// selection is therefore reused for pingReuseFactor times as long as it took, up to maxPingReuse.
const (
	pingReuseFactor = 100
	maxPingReuse    = 10 * time.Second
)

// startPing pings known hosts on the port's LAN in the background, and records a reply. h.mu must
// be held.
func (h *helloRunner) startPing(p *lan.Port) {
	w := h.watcher
	link := p.Config() // copied, because the ping runs without h.mu
	peers := h.peerMACs(link.Link)
	h.pings.Go(func() {
		ping, err := w.cachedPing(link, peers)
		if err == nil && len(ping.targets) > 0 {
			err = w.kernel.Ping(h.ctx, ping, func() { h.recordPingReply(link) })
		}
		if err != nil && w.logLimit.Allow("ask "+link.Link) {
			w.log.Debug("failed to probe known neighbours on the LAN", "link", link.Link, "error", err)
		}
	})
}

func (h *helloRunner) recordPingReply(link core.HelloLink) {
	h.watcher.markPingAnswered(link.Link)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.node.Port(link.Link).RecordReply(h.watcher.now(), link.Gen)
}

// peerMACs returns the MAC addresses from which hellos have arrived.
func (h *helloRunner) peerMACs(link string) (macs []vipctl.MAC) {
	socket := h.sockets[link]
	if socket == nil {
		return nil
	}
	for _, node := range h.node.Members() {
		if mac, ok := vipctl.MACOf(socket.MACOf(node)); ok {
			macs = append(macs, mac)
		}
	}
	return macs
}

func (w *Watcher) markPingAnswered(link string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.linkLocked(link).pingReplied = true
}

// cachedPing is like planPing, but its result may be up to neighbourTableTTL old, or up to
// maxPingReuse if the previous ping was answered.
func (w *Watcher) cachedPing(link core.HelloLink, peers []vipctl.MAC) (neighbourPing, error) {
	now := w.now()
	w.mu.Lock()
	state := w.linkLocked(link.Link)
	ping := state.ping
	ttl := neighbourTableTTL
	if state.pingReplied {
		ttl = max(ttl, min(pingReuseFactor*state.pingCost, maxPingReuse))
	}
	state.pingReplied = false
	isFresh := state.pingAt != 0 && now.Sub(state.pingAt) < ttl
	w.mu.Unlock()
	if isFresh {
		return ping, nil
	}
	ping, err := w.planPing(link, peers)
	if err != nil {
		return ping, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	state.ping = ping
	state.pingAt = now
	state.pingCost = w.now().Sub(now)
	return ping, nil
}

// planPing selects the neighbours that this node or a peer has seen most recently. It omits this
// host's own containers and virtual machines, which reply even if the host is cut off.
func (w *Watcher) planPing(link core.HelloLink, peers []vipctl.MAC) (neighbourPing, error) {
	ping := neighbourPing{link: link.Link}
	now := w.now()
	own, err := w.neighbourTable(link.Link, now)
	if err != nil {
		return ping, err
	}
	local, err := w.kernel.LocalMACs(link.Link, peers)
	if err != nil {
		return ping, err
	}
	w.mu.Lock()
	known := w.neighbourCache.InNetworks(now, slices.Concat(own.Networks, link.Networks))
	w.mu.Unlock()
	isLocal := func(n vipctl.Neighbour) bool { return local[n.MAC] }
	remote := slices.DeleteFunc(slices.Concat(own.Neighbours, known), isLocal)
	ping.targets = vipctl.NewestNeighbours(remote, maxPingTargets)
	ping.source, err = w.ownIPv6Addr(link.Link)
	return ping, err
}

// ownIPv6Addr returns an IPv6 address of the interface that is not a VIP, preferably a link-local
// one, or the zero address if there is none.
func (w *Watcher) ownIPv6Addr(link string) (own netip.Addr, err error) {
	all, err := w.kernel.UsableAddrs(link)
	vips := w.doc().Addrs()
	for _, p := range all {
		isVIP := slices.ContainsFunc(vips, func(vip netip.Addr) bool { return vip.WithZone("") == p.Addr() })
		if p.Addr().Is6() && !isVIP && !own.IsLinkLocalUnicast() {
			own = p.Addr()
		}
	}
	return own, err
}
