package relay

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// This file holds the methods of Relay that examine and count connections.

// ResetUnrelayable resets the sockets of vips that could not continue through the node next: those
// whose client runs on that node or is not routed through the VIP's interface. It is called while
// this host still serves the VIPs, because the resets could not reach these clients later.
//
// It examines only as many sockets as it can within limit, and PollRelay finds the others after the
// move. The next owner resets its own clients too.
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
