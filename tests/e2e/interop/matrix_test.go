package interop

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestMatrix runs every combination of VRRP version, address family, transport, MAC address and
// mode against every implementation in every scenario, and prints the results.
func TestMatrix(t *testing.T) {
	tier.Long(t)
	t.Parallel() // it mostly waits for timers
	rows := matrix()
	t.Run("beside", func(t *testing.T) {
		for _, k := range []peerKind{keepalivedKind, frrKind} {
			for _, m := range []mode{cluster, standalone} {
				t.Run(fmt.Sprintf("%v_%v", k, m), func(t *testing.T) {
					t.Parallel()
					runWithRetries(t, func(t *testing.T) *network {
						n := newNetwork(t, k, m, rows)
						n.runScenarios()
						return n
					})
				})
			}
		}
	})
	t.Logf("the matrix:\n%s", formatMatrix(rows))
	for _, r := range rows {
		for _, s := range scenarios {
			if _, run := r.cells[s]; !run && r.unsupported() == "" && r.inapplicable(s) == "" && !t.Failed() {
				t.Errorf("%v: scenario %q did not run, want every applicable scenario to run", r, s)
			}
		}
	}
}

// The peer's priorities, and time limits.
const (
	lowPriority   = 100
	highPriority  = 200
	wrongPriority = 254 // for a misconfigured peer
	startLimit    = 40 * time.Second
	// timerSlack is the delay that a busy machine may add to a timer.
	timerSlack = 2 * time.Second
)

// downTimer returns how long a Backup with the given priority waits before it takes over.
func downTimer(v virtualRouter, priority int) time.Duration {
	skew := time.Duration(256-priority) * v.interval / 256
	if v.version == 2 {
		skew = time.Duration(256-priority) * time.Second / 256
	}
	return 3*v.interval + skew
}

// maxDownTimer exceeds the down timer of every Backup in these tests.
const maxDownTimer = 3*intervalV2 + time.Second

func (n *network) runScenarios() {
	must.Do(n.t, n.quorate.start(n.t.Context()))
	n.begin(quorateActive)
	n.await(n.rows, n.quorateSide(), "quorate is Active after its start", lab.Now(), startLimit)
	n.addBackupPeer()
	n.stopQuorate()
	n.restartQuorate()
	n.raisePeerPriority()
	n.losePeer()
	n.equalPriority()
	n.wrongAuth()
	n.wrongInterval()
	n.wrongList()
	n.badChecksum()
}

func (n *network) addBackupPeer() {
	n.configurePeer(n.rows, lowPriority, nil)
	from := lab.Now()
	pause(maxDownTimer + time.Second)
	n.checkQuorateActive(from)
	n.pass(n.rows, "")
}

// stopQuorate shuts quorate down cleanly. The peer must take over.
func (n *network) stopQuorate() {
	n.begin(takeoverToPeer)
	must.Do(n.t, n.quorate.stop())
	stopped := lab.Now()
	took := n.await(n.rows, n.peerSide(), "the peer takes over after quorate's shutdown", n.start,
		maxDownTimer+stopped.Sub(n.start)+timerSlack)
	overlap := n.checkOverlap(n.rows, n.start, peerTakeoverOverlap)
	n.t.Logf("quorate shut down: the peer served after %v; longest overlap %v", formatRange(took), overlap)
}

// restartQuorate starts quorate again. It has the higher priority, and must take over.
func (n *network) restartQuorate() {
	n.begin(takeoverToQuorate)
	must.Do(n.t, n.quorate.start(n.t.Context()))
	took := n.await(n.rows, n.quorateSide(), "the restarted quorate takes the VIP back", n.start, startLimit)
	overlap := n.checkOverlap(n.rows, n.start, oneInterval)
	n.t.Logf("quorate restarted: it served after %v; longest overlap %v", formatRange(took), overlap)
}

// raisePeerPriority gives the peer the higher priority. It must take over and stay Active.
func (n *network) raisePeerPriority() {
	n.begin(takeoverToPeer)
	n.configurePeer(n.rows, highPriority, nil)
	configured := lab.Now()
	took := n.await(n.rows, n.peerSide(), "the peer takes over with its higher priority", n.start,
		maxDownTimer+configured.Sub(n.start)+timerSlack)
	overlap := n.checkOverlap(n.rows, n.start, peerTakeoverOverlap)
	n.t.Logf("the peer has the higher priority: it served after %v; longest overlap %v", formatRange(took), overlap)
	late, others := split(n.rows, lateFirstAdvert)
	n.pass(late, "FRR serves an IPv6 VIP one interval before its first advert, so both hosts may serve it for that long")
	n.pass(others, "")
	n.begin(peerActive)
	pause(maxDownTimer + time.Second)
	n.checkPeerActive(n.rows, n.start, lab.Now())
	// The peer's adverts must decode to what was configured.
	for _, r := range n.rows {
		want := advertOf(r.virtual, highPriority)
		adverts := slices.DeleteFunc(n.wire.advertsBetween(r.virtual.vrid, n.start, lab.Now()),
			func(s vrrpPacket) bool { return s.host != peerName })
		isWrong := func(s vrrpPacket) bool { return s.err != nil || !reflect.DeepEqual(s.advert, want) }
		if i := slices.IndexFunc(adverts, isWrong); i >= 0 {
			n.fail(r, "the peer's advert decodes to %+v, %v; want %+v", adverts[i].advert, adverts[i].err, want)
		}
	}
	n.pass(n.rows, "")
}

// losePeer isolates the peer, reconnects it, and then shuts it down cleanly.
func (n *network) losePeer() {
	n.begin(takeoverToQuorate)
	isolated := lab.Now()
	must.Do(n.t, n.peerHost.Isolate())
	took := n.awaitDuringPartition(n.quorateSide(), "quorate takes over from the isolated peer", isolated,
		maxDownTimer+timerSlack)
	for r, d := range took {
		if delivered := n.advertTimes(r.virtual, n.peerSide(), 0, isolated); len(delivered) > 0 {
			n.checkStaysBackup(r, isolated, slices.Max(delivered).Add(3*r.virtual.interval))
		}
		if least := downTimer(r.virtual, quoratePriority) - r.virtual.interval - 2*probeInterval; d < least {
			n.fail(r, "quorate served the VIP %v after the peer was isolated, want at least %v", d, least)
		}
	}
	n.t.Logf("the peer was isolated: quorate served after %v", formatRange(took))
	must.Do(n.t, n.peerHost.ClearLoss())
	healed := lab.Now()
	n.await(n.rows, n.peerSide(), "quorate yields to the reconnected peer", healed, maxDownTimer+timerSlack)
	overlap := n.checkOverlap(n.rows, isolated, partitionOverlap)
	n.t.Logf("the peer was reconnected: longest overlap %v", overlap)
	from := lab.Now()
	must.Do(n.t, n.peer.stop())
	took = n.await(n.rows, n.quorateSide(), "quorate takes over after the peer's shutdown", from,
		maxDownTimer+timerSlack)
	for r, d := range took {
		d -= n.peerReleaseTime(r, from).Sub(from)
		if d > 3*r.virtual.interval {
			n.fail(r, "quorate served the VIP %v after the peer's advert with priority 0, want at most %v",
				d, 3*r.virtual.interval)
		}
	}
	overlap = n.checkOverlap(n.rows, from, oneInterval)
	n.t.Logf("the peer shut down: quorate served after %v; longest overlap %v", formatRange(took), overlap)
	n.pass(n.rows, "")
}

// awaitDuringPartition is like await for an isolated peer, whose adverts are still captured at its
// port but reach no other host.
func (n *network) awaitDuringPartition(
	by side, what string, since lab.Instant, limit time.Duration,
) map[*row]time.Duration {
	n.t.Helper()
	took := map[*row]time.Duration{}
	deadline := since.Add(limit + eventually.Slack)
	for ; len(took) < len(n.rows) && lab.Now() < deadline; pause(20 * time.Millisecond) {
		n.wire.catchUp()
		for _, r := range n.rows {
			// With unicast there may be no adverts, because the kernel cannot resolve the only
			// peer.
			if _, done := took[r]; done || !r.unicast && len(n.advertisers(r.virtual, by, since, lab.Now())) == 0 {
				continue
			}
			if at := n.firstReply(r.virtual, by, since); lab.Now().Sub(at) > replySlack {
				took[r] = at.Sub(since)
			}
		}
	}
	for _, r := range n.rows {
		if _, done := took[r]; !done {
			n.fail(r, "timed out after %v waiting until %s", limit+eventually.Slack, what)
		}
	}
	return took
}

// equalPriority checks that a Backup with quorate's priority stays Backup. It becomes Active while
// it is isolated, and the higher address must win once it is reconnected.
func (n *network) equalPriority() {
	n.begin(equalPriority)
	n.configurePeer(n.rows, quoratePriority, nil)
	from := lab.Now()
	pause(maxDownTimer + time.Second)
	n.checkQuorateActive(from)
	must.Do(n.t, n.peerHost.Isolate())
	isolated := lab.Now()
	pause(maxDownTimer + intervalV2) // both are Active now, and adverts have revealed their addresses
	winners := map[bool][]*row{}
	for _, r := range n.rows {
		peerWins, err := n.peerAddressIsHigher(r, isolated)
		if err != nil {
			n.fail(r, "during the partition: %v", err)
			continue
		}
		winners[peerWins] = append(winners[peerWins], r)
	}
	must.Do(n.t, n.peerHost.ClearLoss())
	healed := lab.Now()
	n.await(winners[false], n.quorateSide(), "only quorate, with the higher address, is Active", healed,
		maxDownTimer+timerSlack)
	n.await(winners[true], n.peerSide(), "only the peer, with the higher address, is Active", healed,
		maxDownTimer+timerSlack)
	overlap := n.checkOverlap(n.rows, healed, partitionOverlap)
	n.t.Logf("equal priority: quorate won %d ties, the peer %d; longest overlap %v",
		len(winners[false]), len(winners[true]), overlap)
	n.pass(n.rows, "")
	from = lab.Now()
	must.Do(n.t, n.peer.stop())
	n.await(n.rows, n.quorateSide(), "quorate is Active after the peer's shutdown", from, maxDownTimer+timerSlack)
}

// peerAddressIsHigher compares the source addresses of the two sides' adverts. With unicast it uses
// the peer's configured address, because the adverts of an isolated peer never leave its host.
func (n *network) peerAddressIsHigher(r *row, isolated lab.Instant) (bool, error) {
	var quorateAddr, peerAddr netip.Addr
	if r.unicast {
		peerAddr = hostAddress(n.peerHost, r.virtual)
	}
	for _, s := range n.wire.advertsBetween(r.virtual.vrid, n.start, lab.Now()) {
		switch {
		case s.host != peerName:
			quorateAddr = s.src
		case s.at > isolated:
			peerAddr = s.src
		}
	}
	if !quorateAddr.IsValid() || !peerAddr.IsValid() {
		return false, fmt.Errorf("advert source of quorate = %v, of the peer = %v; want adverts from both sides",
			quorateAddr, peerAddr)
	}
	return peerAddr.Compare(quorateAddr) > 0, nil
}

// formatRange formats the range from the shortest to the longest duration.
func formatRange(took map[*row]time.Duration) string {
	if len(took) == 0 {
		return "never"
	}
	var all []time.Duration
	for _, d := range took {
		all = append(all, d)
	}
	return fmt.Sprintf("%.2f to %.2f s", slices.Min(all).Seconds(), slices.Max(all).Seconds())
}
