package relay

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// StopRelay resets the connections that remain on this host for the addresses, and stops relaying
// their packets through the new owner. If some cannot be reset, for example on a firewall that
// tracks a million connections, the new owner resets them once this host stops responding for them.
//
// It waits for the clients to confirm the resets, and returns the number of connections that were
// still open. If ctx is cancelled because the addresses are returning to this host, it waits only
// for the current step, and leaves the remaining connections to the cleanup after the takeover. In
// either case no later step ends a connection of the addresses, so this host can serve them again.
func (r *Relay) StopRelay(ctx context.Context, vips []vipctl.Address) (reset int, err error) {
	addrs := r.filterParked(vips)
	batch := r.joinResetBatch(vips)
	select {
	case <-batch.done:
	case <-ctx.Done():
		// The work continues for the other VIPs of the batch. The abort skips those that are
		// unparked, because the fence then knows no owner to address their packets to.
	}
	return batch.leave(addrs), r.unpark(addrs)
}

// A resetBatch is a set of VIPs whose connections are reset together. After a node is drained,
// StopRelay is called for hundreds of groups concurrently, and one goroutine does the work of all
// that are waiting.
type resetBatch struct {
	vips []vipctl.Address // guarded by Relay.mu until the batch starts
	done chan struct{}    // closed when the clients have confirmed the resets, or timed out

	mu      sync.Mutex          // guards the fields below, and is held during a step
	members map[netip.Addr]bool // the parked VIPs whose StopRelay has not returned
	counts  map[netip.Addr]int  // the number of connections of each VIP
}

// step calls fn with the VIPs that are still in the batch, if there are any.
func (b *resetBatch) step(fn func(addrs []netip.Addr) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.members) == 0 {
		return nil
	}
	return fn(slices.Collect(maps.Keys(b.members)))
}

// leave excludes addrs from all later steps, and returns the number of their connections.
func (b *resetBatch) leave(addrs []netip.Addr) (count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range addrs {
		count += b.counts[a]
		delete(b.members, a)
	}
	return count
}

// joinResetBatch adds vips to the batch that has not started yet, and returns it.
func (r *Relay) joinResetBatch(vips []vipctl.Address) *resetBatch {
	addrs := r.filterParked(vips)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nextBatch == nil {
		batch := &resetBatch{done: make(chan struct{}), members: map[netip.Addr]bool{}}
		r.nextBatch = batch
		r.batches.Go(func() { r.runBatch(batch) })
	}
	// No step runs before the batch has been detached from r.nextBatch.
	batch := r.nextBatch
	batch.vips = append(batch.vips, vips...)
	batch.mu.Lock()
	defer batch.mu.Unlock()
	for _, a := range addrs {
		batch.members[a] = true
	}
	return batch
}

// runBatch ends the connections of the batch on this host, and then resets their clients. It is best
// effort: each caller of StopRelay then unparks its own addresses and reports the result.
func (r *Relay) runBatch(batch *resetBatch) {
	defer close(batch.done)
	conns := r.endConnections(batch)
	// The kernel sends no RST for a NAT connection, and a client that has missed data ignores the
	// RST of a socket. Aborting can take 900 ms, which must not delay other batches.
	_ = forEachLink(batch.vips, func(link string, addrs []netip.Addr) error {
		return r.abort(link, addrs, conns)
	})
}

const (
	// maxAborted is the maximum number of connections that a batch probes. More could not be sent
	// within the time limit of traffic.AbortConnections.
	maxAborted = 1 << 16
	// Sockets are reset in at most maxResetSteps steps of resetStepTime each, so that a VIP that
	// returns to this host does not wait for all of them.
	resetStepTime = 20 * time.Millisecond
	maxResetSteps = 100
)

// endConnections starts the batch, ends its connections on this host, and returns those whose
// clients must be aborted.
func (r *Relay) endConnections(batch *resetBatch) map[netip.Addr][]traffic.Conn {
	r.countMu.Lock()
	defer r.countMu.Unlock()
	r.nextCountAt = time.Time{} // invalidate the cached counts
	r.mu.Lock()
	r.nextBatch = nil
	r.mu.Unlock()
	egress, err := r.fence.UplinkFunc()
	if err != nil {
		return nil
	}
	conns := r.listConnections(batch)
	for range maxResetSteps {
		err := batch.step(func(addrs []netip.Addr) error {
			_, err := traffic.ResetConnectionsWithin(r.k, addrs, resetStepTime)
			return err
		})
		if !errors.Is(err, rtnetlink.ErrTooSlow) {
			break
		}
	}
	_ = batch.step(func(addrs []netip.Addr) error {
		_, _ = traffic.EndConnections(r.k, addrs, egress)
		r.stopDelivery(addrs)
		return traffic.DeleteStaleConntrack(r.k, addrs, egress)
	})
	return conns
}

// listConnections counts the connections of the batch, and returns up to maxAborted of them by VIP.
// It is not a step, because it looks up a route for every client.
func (r *Relay) listConnections(batch *resetBatch) map[netip.Addr][]traffic.Conn {
	batch.mu.Lock()
	addrs := slices.Collect(maps.Keys(batch.members))
	batch.mu.Unlock()
	conns := map[netip.Addr][]traffic.Conn{}
	counts := map[netip.Addr]int{}
	total := 0
	_ = r.sweep(addrs, func(c traffic.Conn) bool {
		counts[c.Own.Addr()]++
		total++
		if total <= maxAborted {
			conns[c.Own.Addr()] = append(conns[c.Own.Addr()], c)
		}
		return true
	})
	batch.mu.Lock()
	defer batch.mu.Unlock()
	batch.counts = counts
	return conns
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
