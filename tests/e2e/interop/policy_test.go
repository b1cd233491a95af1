package interop

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// plainRow returns a row with VRRPv3, IPv4 and multicast, for testing settings that the matrix does
// not vary.
func plainRow(m mode, number int, change func(*virtualRouter)) *row {
	r := &row{peer: keepalivedKind, mode: m, version: 3, cells: map[scenario]result{}}
	r.virtual = newVirtualRouter(r, number)
	change(&r.virtual)
	return r
}

// TestOutrankedHold checks that a cluster configured to keep its VIPs when outranked does so next
// to a keepalived with a higher priority. Both hosts then serve the VIPs, as configured, and the
// cluster reports that.
func TestOutrankedHold(t *testing.T) {
	tier.Long(t)
	t.Parallel() // it mostly waits for timers
	runWithRetries(t, outrankedHold)
}

func outrankedHold(t *testing.T) *network {
	r := plainRow(cluster, 0, func(v *virtualRouter) { v.outranked = "hold" })
	n := assemble(t, keepalivedKind, cluster, []*row{r}, longLease)
	must.Do(t, n.quorate.start(t.Context()))
	n.begin(peerActive)
	n.await(n.rows, n.quorateSide(), "quorate is Active after its start", lab.Now(), startLimit)
	from := lab.Now()
	n.configurePeer(n.rows, highPriority, nil)
	until(t, "keepalived sends an advert", maxDownTimer+timerSlack, func() bool {
		return len(n.advertisers(r.virtual, n.peerSide(), from, lab.Now())) > 0
	})
	pause(maxDownTimer)
	n.checkUndisturbed(r, r.virtual, from)
	until(t, "a node's status names the router with the higher priority", 0, func() bool {
		return slices.ContainsFunc(n.quorate.nodes, func(node *node) bool {
			var s lab.Status
			namesPeer := func(v lab.StatusVIP) bool { return strings.Contains(v.Problem, n.peerHost.IPv4.String()) }
			return lab.GetJSON(t.Context(), node.socket, "/v1/status", &s) == nil &&
				slices.ContainsFunc(s.VIPs, namesPeer)
		})
	})
	probes := n.wire.probesBetween(r.virtual.addresses[0].Addr(), from, lab.Now())
	if overlap := longestRun(probes, hasTwoReplies); overlap < maxDownTimer/2 {
		n.fail(r, "with outranked: hold, both hosts served the VIP for %v, want at least %v", overlap, maxDownTimer/2)
	}
	stopped := lab.Now()
	must.Do(t, n.peer.stop())
	n.await(n.rows, n.quorateSide(), "only quorate is Active after keepalived's shutdown", stopped,
		maxDownTimer+timerSlack)
	return n
}

// TestPreempt checks that a standalone VRRP router that joins a keepalived with a lower priority
// does not preempt it before the configured time.
func TestPreempt(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	runWithRetries(t, preempt)
}

func preempt(t *testing.T) *network {
	const delay = 3 * time.Second
	never := plainRow(standalone, 0, func(v *virtualRouter) { v.preempt = "false" })
	later := plainRow(standalone, 1, func(v *virtualRouter) { v.preempt = delay.String() })
	n := assemble(t, keepalivedKind, standalone, []*row{never, later}, 0)
	n.begin(peerActive)
	n.configurePeer(n.rows, lowPriority, nil)
	n.await(n.rows, n.peerSide(), "keepalived is Active after its start", lab.Now(), maxDownTimer+timerSlack)
	from := lab.Now()
	must.Do(t, n.quorate.start(t.Context()))
	took := n.await([]*row{later}, n.quorateSide(), "quorate takes over after the preempt delay", from,
		delay+maxDownTimer+timerSlack)
	n.checkStaysBackup(later, from, from.Add(delay))
	if took[later] < delay { // also happens if keepalived stalls for longer than quorate's down timer
		n.fail(later, "quorate served the VIP %v after its start, want at least the preempt delay of %v",
			took[later], delay)
	}
	overlap := n.checkOverlap(n.rows, from, oneInterval)
	t.Logf("with preempt: %v quorate served after %v; longest overlap %v", delay, took[later], overlap)
	pause(maxDownTimer)
	n.checkPeerActive([]*row{never}, from, lab.Now())
	stopped := lab.Now()
	must.Do(t, n.peer.stop())
	n.await(n.rows, n.quorateSide(), "quorate is Active after keepalived's shutdown", stopped, maxDownTimer+timerSlack)
	return n
}
