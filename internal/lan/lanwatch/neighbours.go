package lanwatch

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

const (
	// While this node holds a group it scans the neighbour table, first after
	// firstNeighbourScanDelay and then every neighbourScanInterval. The cluster must know which
	// hosts use a VIP before its owner fails.
	firstNeighbourScanDelay = 2 * time.Second
	neighbourScanInterval   = 10 * time.Second
	// neighbourResendInterval is how often an unchanged neighbour list is sent to the peers again.
	// A peer may be new or may have missed the last datagram.
	neighbourResendInterval = time.Minute
	// neighbourTableTTL is how long a copy of the kernel's neighbour table is reused. Groups often
	// fail over together, and one read is enough for all of them.
	neighbourTableTTL = time.Second
)

// scanNeighbours reads the neighbours on each interface with held VIPs. It sends the list to the
// peers if it has changed or is due to be resent.
func (w *Watcher) scanNeighbours(now election.Instant) {
	for link := range w.heldByLink() {
		s, err := w.neighbourTable(link, now)
		if err != nil {
			if w.logLimit.Allow("neighbours " + link) {
				w.log.Warn("failed to list the VIPs' neighbours", "link", link, "error", err)
			}
			continue
		}
		w.mu.Lock()
		w.neighbourCache.Learn(now, s)
		state := w.linkLocked(link)
		send := state.sharedAt == 0 || now.Sub(state.sharedAt) >= neighbourResendInterval ||
			!vipctl.SameNeighbours(state.shared, s.Neighbours)
		if send {
			state.shared = s.Neighbours
			state.sharedAt = now
		}
		w.mu.Unlock()
		if !send || w.sendToPeers == nil {
			continue
		}
		for _, payload := range vipctl.AppendSegment(nil, s, gossip.MaxPayload) {
			w.sendToPeers(payload)
		}
	}
}

// neighbourTable returns the kernel's neighbour table for the interface, without the VIPs. The
// result may be up to neighbourTableTTL old.
func (w *Watcher) neighbourTable(link string, now election.Instant) (vipctl.LANSegment, error) {
	w.mu.Lock()
	state := w.linkLocked(link)
	known := state.table
	at := state.tableAt
	w.mu.Unlock()
	if at != 0 && now.Sub(at) < neighbourTableTTL {
		return known, nil
	}
	s, err := w.kernel.Neighbours(link)
	if err != nil {
		return s, err
	}
	vips := slicesx.Set(w.doc().Addrs())
	s.Neighbours = slices.DeleteFunc(s.Neighbours, func(n vipctl.Neighbour) bool {
		foreign := !slices.ContainsFunc(s.Networks, func(p netip.Prefix) bool { return p.Contains(n.Addr) })
		// Omit the VIPs, and the entries that quorate doctor creates for its test addresses.
		return vips[n.Addr] || foreign && doctor.IsTestAddress(n.Addr)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	state.table = s
	state.tableAt = now
	return s, nil
}

// HandlePeerNeighbours merges a neighbour list received from a peer into the cache, or queues a
// message about VIP probes. It does not block.
func (w *Watcher) HandlePeerNeighbours(from netip.AddrPort, payload []byte) {
	if len(payload) > 0 && payload[0] == vipMessageMarker {
		if err := w.vipInbox.receive(w.now(), payload[1:]); err != nil && w.logLimit.Allow("probes of "+from.String()) {
			w.log.Warn("dropped a malformed message", "from", from, "error", err)
		}
		return
	}
	s, err := vipctl.DecodeSegment(payload)
	if err != nil {
		if w.logLimit.Allow("neighbours of " + from.String()) {
			w.log.Warn("dropped a neighbour list", "from", from, "error", err)
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.neighbourCache.Learn(w.now(), s)
}

// NeighbourCount expires old entries and returns the number of neighbours that the cluster knows.
func (w *Watcher) NeighbourCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.neighbourCache.Expire(w.now())
}
