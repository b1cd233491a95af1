package interop

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file has the checks of a network that no retry may cover.

// failUnsafe is like fail, but also fails the test, so that there is no further attempt.
func (n *network) failUnsafe(r *row, format string, args ...any) {
	n.t.Helper()
	n.t.Errorf("%v, scenario %q: %s", r, n.scenario, fmt.Sprintf(format, args...))
	n.fail(r, format, args...)
}

// checkOneNodeServes fails the test if two of quorate's nodes have ever served a VIP at once. Both
// may reply to a single probe, which can reach one before a handover and the other after it.
func (n *network) checkOneNodeServes() {
	n.t.Helper()
	n.wire.catchUp()
	for _, vip := range n.wire.vips {
		if overlap := longestOverlap(n.quorateProbes(vip, 0, lab.Now())); overlap > probeInterval {
			n.t.Errorf("two nodes of the cluster served %s at once for %v, want never", vip, overlap)
		}
	}
}

// yieldLimit is how long quorate may stay Active on a busy machine after a stall has ended.
const yieldLimit = 5 * time.Second

// checkStaysBackup fails the test if quorate sent an advert or served the VIP in [from, to],
// unless a stall of the peer or of a standalone router explains a takeover.
func (n *network) checkStaysBackup(r *row, from, to lab.Instant) {
	n.t.Helper()
	n.wire.catchUp()
	v := r.virtual
	peerAdverts := n.advertTimes(v, n.peerSide(), 0, to)
	active := n.advertTimes(v, n.quorateSide(), from, to)
	for _, p := range n.quorateProbes(v.addresses[0].Addr(), from, to) {
		if !hasNoReply(p) {
			active = append(active, p.at)
		}
	}
	slices.Sort(active)
	for _, at := range active {
		since := max(from.Add(-loadSlack), at.Add(-yieldLimit))
		if !hasPause(peerAdverts, v.interval, since, at) && !n.routerStalled(v, since, at) {
			n.failUnsafe(r, "quorate sent an advert or served the VIP after %v although the peer was Active, "+
				"want it to stay Backup", at.Sub(n.start))
			return
		}
	}
}

// advertTimes returns when a side sent adverts in [from, to], except those with priority 0.
func (n *network) advertTimes(v virtualRouter, by side, from, to lab.Instant) (times []lab.Instant) {
	for _, s := range n.wire.advertsBetween(v.vrid, from, to) {
		if by(s.host) && s.advert.Priority != vrrpcompat.PriorityRelease {
			times = append(times, s.at)
		}
	}
	return times
}

// A heartbeat records when periodic API requests to a daemon returned.
type heartbeat struct {
	mu    sync.Mutex
	times []lab.Instant
}

// startHeartbeat polls a node until the test ends.
func startHeartbeat(t *testing.T, node *node) *heartbeat {
	h := &heartbeat{}
	var poller sync.WaitGroup
	t.Cleanup(poller.Wait)
	poller.Go(func() {
		for syncx.Sleep(t.Context(), intervalV3/2) {
			_, _ = node.outsideRouters(t.Context()) // fails without a delay if the daemon is not running
			h.mu.Lock()
			h.times = append(h.times, lab.Now())
			h.mu.Unlock()
		}
	})
	return h
}

// routerStalled reports whether a standalone router has stalled in [from, to]. Such a router may
// then be Active beside the peer. A stalled node of a cluster loses its lease instead.
func (n *network) routerStalled(v virtualRouter, from, to lab.Instant) bool {
	if n.heartbeat == nil {
		return false
	}
	n.heartbeat.mu.Lock()
	defer n.heartbeat.mu.Unlock()
	return hasPause(n.heartbeat.times, v.interval, from, to)
}

// hasPause reports whether the latest event was more than two intervals old at any time in
// [from, to]. A Backup waits for three, which leaves one for the delivery on a busy machine.
func hasPause(events []lab.Instant, interval time.Duration, from, to lab.Instant) bool {
	var last lab.Instant
	for _, at := range events {
		if at > to {
			break
		}
		if at > from && at.Sub(last) > 2*interval {
			return true
		}
		last = at
	}
	return to.Sub(last) > 2*interval
}

// A failureRecorder records a call of Errorf instead of failing the test.
type failureRecorder struct {
	testing.TB
	failed bool
}

func (r *failureRecorder) Errorf(string, ...any) { r.failed = true }

// TestFinalFailures checks which captures end a test at once while the peer should be Active.
func TestFinalFailures(t *testing.T) {
	// Each character is one advert interval, with an "x" for an advert of the peer, or for a reply
	// of a node. The peer should be Active from the third interval.
	for _, tt := range []struct {
		name, peer, n1, n2 string
		stalled            bool // n1 is a standalone router that does not respond
		wantFinal          bool
	}{
		{name: "Backup", peer: "xxxxxxxx", n1: "x"},
		{name: "one reply as Backup", peer: "xxxxxxxx", n1: "....x", wantFinal: true},
		{name: "the router stalls", peer: "xxxxxxxx", n1: "....x", stalled: true},
		{name: "the peer stalls", peer: "xxx....xx", n1: "......xx"},
		{name: "the peer stalls later", peer: "xxxx....x", n1: "...x", wantFinal: true},
		{name: "no yield after a stall", peer: "x...xxxxxxxxxxxx", n1: "....xxxxxxxxxxxx", wantFinal: true},
		{name: "handover during a stall", peer: "x.......", n1: "....xx", n2: ".....xx"},
		{name: "two nodes during a stall", peer: "x.......", n1: "....xxx", n2: ".....xx", wantFinal: true},
	} {
		r := plainRow(cluster, 0, func(*virtualRouter) {})
		start := lab.Now().Add(-10 * time.Second)
		w := drawnWire(r.virtual, start, tt.peer, map[string]string{"n1": tt.n1, "n2": tt.n2})
		attempt := &failureRecorder{TB: t}
		n := &network{t: attempt, wire: w, start: start, scenario: peerActive}
		if tt.stalled {
			n.heartbeat = &heartbeat{times: []lab.Instant{start}}
		}
		n.checkPeerActive([]*row{r}, start.Add(2*intervalV3), lab.Now())
		n.checkOneNodeServes()
		if attempt.failed != tt.wantFinal {
			t.Errorf("%s: final failure = %t, want %t; failures: %q", tt.name, attempt.failed, tt.wantFinal, n.failures)
		}
	}
}

// drawnWire returns a wire that has recorded the timelines of a case of TestFinalFailures.
func drawnWire(v virtualRouter, start lab.Instant, peerAdverts string, replies map[string]string) *wire {
	vip := v.addresses[0].Addr()
	w := &wire{vips: []netip.Addr{vip}, adverts: map[uint8][]vrrpPacket{}, probes: map[netip.Addr][]probe{}}
	for i, mark := range peerAdverts {
		p := probe{at: start.Add(time.Duration(i) * v.interval)}
		if mark == 'x' {
			advert := vrrpPacket{host: peerName, at: p.at, advert: advertOf(v, highPriority)}
			w.adverts[v.vrid] = append(w.adverts[v.vrid], advert)
		}
		for host, timeline := range replies {
			if i < len(timeline) && timeline[i] == 'x' {
				p.by = append(p.by, host)
			}
		}
		w.probes[vip] = append(w.probes[vip], p)
	}
	return w
}
