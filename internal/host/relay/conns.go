package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// This file holds the methods of Relay that count and reset connections.

// ResetUnrelayable resets the sockets of vips that could not continue through the node next: those
// whose client runs on that node or is not routed through the VIP's interface. It is called while
// this host still serves the VIPs, because the resets could not reach these clients later.
//
// It examines only as many sockets as it can within limit, and PollRelay finds the others after the
// move. The next owner resets its own clients too, unless it runs an older release.
func (r *Relay) ResetUnrelayable(vips []vipctl.Address, next fsm.InstanceID, limit time.Duration) error {
	egress, err := r.fence.UplinkFunc()
	if err != nil {
		return err
	}
	paths := newPathFinder(r.k)
	for _, vip := range vips {
		paths.addVIP(vip.Prefix.Addr(), vip.Link, r.NodeMAC(vip.Link, next))
	}
	var misrouted traffic.Conn
	err = traffic.SweepSocketsWithin(r.k, core.ZonedAddrs(vips), limit, egress, func(c traffic.Conn) bool {
		path := paths.find(c)
		if path == viaOtherLink {
			misrouted = c
		}
		return path == viaVIPLink
	})
	if errors.Is(err, rtnetlink.ErrTooSlow) {
		err = nil
	}
	if misrouted.Peer.IsValid() {
		err = errors.Join(err, fmt.Errorf("connections from %s were reset: %w",
			misrouted.Peer.Addr(), paths.explain(misrouted)))
	}
	return err
}

// PollRelay sends a keepalive that tells the new owner that this host still has connections for the
// addresses, and returns the number of those connections.
func (r *Relay) PollRelay(addrs []vipctl.Address) (remaining int, err error) {
	err = forEachLink(addrs, func(link string, addrs []netip.Addr) error {
		return errors.Join(r.findOwners(link, addrs), r.sendKeepalives(link, addrs))
	})
	remaining, countErr := r.countConnections(r.filterParked(addrs))
	return remaining, errors.Join(err, countErr)
}

// ownerReplyWait is how long findOwners waits. A later reply takes effect at the next poll.
const ownerReplyWait = 5 * time.Millisecond

// findOwners probes the LAN for the addresses whose owner is unknown, because this host may have
// missed the announcement. The fence learns the owner's MAC address from the reply.
func (r *Relay) findOwners(name string, addrs []netip.Addr) error {
	unknown := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return r.fence.OwnerMAC(a) != nil })
	if len(unknown) == 0 {
		return nil
	}
	defer time.Sleep(ownerReplyWait)
	return r.sendForEach(name, unknown, func(a netip.Addr, mac net.HardwareAddr) ([][]byte, error) {
		build := vipctl.NeighborSolicitation
		if a.Is4() {
			build = vipctl.ProbeARP
		}
		frame, err := build(a, mac)
		return [][]byte{frame}, err
	})
}

func (r *Relay) sendKeepalives(name string, addrs []netip.Addr) error {
	return r.sendForEach(name, addrs, r.fence.RelayKeepaliveFrames)
}

// sendForEach sends on an interface the frames that build returns for each address.
func (r *Relay) sendForEach(
	name string, addrs []netip.Addr, build func(netip.Addr, net.HardwareAddr) ([][]byte, error),
) error {
	link, err := r.k.Link(name)
	if err != nil {
		return err
	}
	var frames [][]byte
	for _, a := range addrs {
		built, err := build(a, link.MAC)
		if err != nil {
			return err
		}
		frames = append(frames, built...)
	}
	// A full queue may drop a frame; the next poll sends it again.
	if err := r.k.Send(link, frames); err != nil && !errors.Is(err, unix.ENOBUFS) {
		return fmt.Errorf("contact the new owner on %s: %w", name, err)
	}
	return nil
}

// countConnections returns the number of connections of the addresses. It counts those of all
// groups at once, and caches the result for longer if counting is slow.
//
// If the new owner cannot relay the packets of one connection, countConnections returns zero and an
// error, so that this host resets all connections. The new owner would not reset that one
// connection, because it resets none while it receives keepalives from this host.
func (r *Relay) countConnections(addrs []netip.Addr) (total int, err error) {
	if len(addrs) == 0 {
		return 0, nil
	}
	r.countMu.Lock()
	defer r.countMu.Unlock()
	if began := time.Now(); began.After(r.nextCountAt) {
		err = r.refreshCounts()
		r.nextCountAt = time.Now().Add(max(time.Second/2, 20*time.Since(began)))
		if err != nil {
			r.counts = nil // counting failed, so assume that some connections remain
			return 1, err
		}
	}
	for _, a := range addrs {
		if err := r.broken[a]; err != nil {
			return 0, fmt.Errorf("all connections of %s are reset: %w", a, err)
		}
		n, known := r.counts[a]
		total += n
		if !known {
			total++
		}
	}
	return total, nil
}

// refreshCounts counts the connections of all parked VIPs and verifies that they can continue.
func (r *Relay) refreshCounts() error {
	r.mu.Lock()
	parked := maps.Clone(r.parked)
	r.mu.Unlock()
	r.counts = map[netip.Addr]int{}
	r.broken = map[netip.Addr]error{}
	paths := newPathFinder(r.k)
	for a, link := range parked {
		r.counts[a] = 0
		paths.addVIP(a, link, r.fence.OwnerMAC(a))
	}
	return r.sweep(slices.Collect(maps.Keys(parked)), func(c traffic.Conn) bool {
		vip := c.Own.Addr()
		switch paths.find(c) {
		case viaOwner:
			return false // the owner's kernel resets the client, and this host would never learn it
		case viaOtherLink:
			r.broken[vip] = paths.explain(c)
		case viaVIPLink:
			if r.counts[vip] == 0 && r.broken[vip] == nil {
				r.broken[vip] = r.ensureDelivery(vip, c.Peer.Addr())
			}
		}
		r.counts[vip]++
		return true
	})
}

// sweep calls keep for every connection of addrs, and resets the sockets for which it returns
// false.
func (r *Relay) sweep(addrs []netip.Addr, keep func(traffic.Conn) bool) error {
	egress, err := r.fence.UplinkFunc()
	if err != nil {
		return err
	}
	if err := traffic.SweepSockets(r.k, addrs, egress, keep); err != nil {
		return err
	}
	return traffic.NATConnections(r.k, addrs, egress, func(c traffic.Conn) { keep(c) })
}

// StopRelay resets the connections that remain on this host for the addresses, and stops relaying
// their packets through the new owner. If some cannot be reset, for example on a firewall that
// tracks a million connections, the new owner resets them once this host stops responding for them.
//
// It returns the number of connections that were still open. Before that it waits for the clients
// to confirm the resets, unless ctx is cancelled. In either case nothing that it has started
// affects the addresses after a successful return, so this host can serve them again.
func (r *Relay) StopRelay(ctx context.Context, vips []vipctl.Address) (reset int, err error) {
	addrs := r.filterParked(vips)
	batch := r.joinResetBatch(vips)
	batch.once.Do(func() { r.resetAll(batch) })
	select {
	case <-batch.aborted:
	case <-ctx.Done():
		// The abort continues for the other VIPs of the batch. It skips those that are unparked,
		// because the fence then knows no owner to address their packets to.
	}
	for _, a := range addrs {
		reset += batch.counts[a]
	}
	return reset, r.unpark(addrs)
}

// A resetBatch is a set of VIPs whose connections are reset together. After a node is drained,
// StopRelay is called for hundreds of groups concurrently, and one caller does the work of all that
// are waiting.
type resetBatch struct {
	vips    []vipctl.Address
	once    sync.Once          // runs resetAll
	counts  map[netip.Addr]int // the number of connections of each VIP; written by resetAll
	aborted chan struct{}      // closed when the clients have confirmed the resets, or timed out
}

// joinResetBatch adds vips to the batch that has not started yet, and returns it.
func (r *Relay) joinResetBatch(vips []vipctl.Address) *resetBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nextBatch == nil {
		r.nextBatch = &resetBatch{counts: map[netip.Addr]int{}, aborted: make(chan struct{})}
	}
	r.nextBatch.vips = append(r.nextBatch.vips, vips...)
	return r.nextBatch
}

// maxAborted is the maximum number of connections that resetAll probes. More could not be sent
// within the time limit of traffic.AbortConnections.
const maxAborted = 1 << 16

// resetAll ends the connections of the batch's parked VIPs on this host, and starts to reset their
// clients. It is best effort: each caller of StopRelay then unparks its own addresses and reports
// the result.
func (r *Relay) resetAll(batch *resetBatch) {
	r.countMu.Lock()
	defer r.countMu.Unlock()
	r.nextCountAt = time.Time{} // invalidate the cached counts
	r.mu.Lock()
	r.nextBatch = nil
	r.mu.Unlock()
	addrs := r.filterParked(batch.vips)
	egress, err := r.fence.UplinkFunc()
	if err != nil || len(addrs) == 0 {
		close(batch.aborted)
		return
	}
	conns := map[netip.Addr][]traffic.Conn{}
	total := 0
	_ = r.sweep(addrs, func(c traffic.Conn) bool {
		batch.counts[c.Own.Addr()]++
		total++
		if total <= maxAborted {
			conns[c.Own.Addr()] = append(conns[c.Own.Addr()], c)
		}
		return true
	})
	_, _ = traffic.EndConnections(r.k, addrs, egress)
	r.stopDelivery(addrs)
	_ = traffic.DeleteStaleConntrack(r.k, addrs, egress)
	// The kernel sends no RST for a NAT connection, and a client that has missed data ignores the
	// RST of a socket. Aborting can take 900 ms, which must not delay other batches.
	r.aborts.Go(func() {
		defer close(batch.aborted)
		_ = forEachLink(batch.vips, func(link string, addrs []netip.Addr) error {
			return r.abort(link, addrs, conns)
		})
	})
}

// An abortFunc has the signature of traffic.AbortConnections.
type abortFunc func(*kernel.Kernel, kernel.LinkInfo, []traffic.Conn, func(netip.Addr, []byte) []byte) error

// abort resets the connections of the addresses on one interface through their owner.
func (r *Relay) abort(name string, addrs []netip.Addr, connsByVIP map[netip.Addr][]traffic.Conn) error {
	var conns []traffic.Conn
	for _, a := range addrs {
		if r.fence.OwnerMAC(a) != nil {
			conns = append(conns, connsByVIP[a]...)
		}
	}
	if len(conns) == 0 {
		return nil
	}
	link, err := r.k.Link(name)
	if err != nil {
		return err
	}
	// The owner has stopped relaying if this process was paused for a few seconds.
	if err := r.sendKeepalives(name, addrs); err != nil {
		return err
	}
	return r.abortConns(r.k, link, conns, func(vip netip.Addr, packet []byte) []byte {
		return r.fence.RelayFrame(vip, link.MAC, packet)
	})
}
