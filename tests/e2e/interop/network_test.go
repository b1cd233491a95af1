package interop

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// A peer is a third-party VRRP implementation on one host, with a virtual router for each of
// quorate's.
type peer interface {
	// configure shuts down the current virtual routers cleanly, and starts the given ones.
	configure([]peerConfig) error
	// stop shuts down all virtual routers cleanly.
	stop() error
}

// peerName is the name of the peer's host.
const peerName = "peer"

// A network is a LAN with quorate's nodes, one peer and a probing host. All rows with the same peer
// and mode run on it concurrently, each with its own virtual router, because nearly all the time is
// spent waiting for timers.
type network struct {
	t        testing.TB
	rows     []*row
	quorate  *fleet
	peerHost *lab.Host // the peer's host
	peer     peer
	wire     *wire
	start    lab.Instant // when the current scenario began
	scenario scenario

	heartbeat *heartbeat // of a standalone router; nil for a cluster

	failures []string             // one message for each failed cell, with the captured packets
	retry    eventually.RetryFunc // receives the failures when the test ends; nil fails the test
}

// runWithRetries calls run, and repeats it after a failure, because on a busy machine real routers
// miss their VRRP timers. All scenarios must pass in the same attempt. Two hosts that serve a VIP
// for too long, and the checks in safety_test.go, fail the test at once. TestMatrixTimeBounds in
// vrrpcompat checks the exact bounds in virtual time.
func runWithRetries(t *testing.T, run func(t *testing.T) *network) {
	t.Helper()
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { run(t).retry = retry })
}

// A numbering holds the last address byte of quorate's first host and of the peer. The higher
// address wins a priority tie, so the networks use both orders.
type numbering struct{ quorate, peer int }

var hostNumbers = map[peerKind]map[mode]numbering{
	keepalivedKind: {cluster: {1, 104}, standalone: {11, 1}},
	frrKind:        {cluster: {11, 2}, standalone: {1, 104}},
	0:              {cluster: {1, 104}}, // no peer: see assemble
}

const proberNumber = 102

// newNetwork returns a network for the rows with the given peer and mode.
func newNetwork(t *testing.T, k peerKind, m mode, rows []*row) *network {
	t.Helper()
	var selected []*row
	for _, r := range rows {
		if r.peer == k && r.mode == m && r.unsupported() == "" {
			r.virtual = newVirtualRouter(r, len(selected))
			clear(r.cells)
			selected = append(selected, r)
		}
	}
	return assemble(t, k, m, selected, longLease)
}

// assemble creates a network for rows that already have their virtual routers. It does not start
// quorate. If k is zero, the peer's host runs nothing.
func assemble(t *testing.T, k peerKind, m mode, rows []*row, lease time.Duration) *network {
	t.Helper()
	return assembleAt(t, k, m, hostNumbers[k][m], rows, lease)
}

// assembleAt is like assemble, with the given host numbers.
func assembleAt(t *testing.T, k peerKind, m mode, at numbering, rows []*row, lease time.Duration) *network {
	t.Helper()
	l := lab.NewForTest(t)
	size := map[mode]int{cluster: 3, standalone: 1}[m]
	var hosts []*lab.Host
	for i := range size {
		hosts = append(hosts, addHost(t, l, fmt.Sprintf("n%d", i+1), at.quorate+i))
	}
	n := &network{t: t, rows: rows, peerHost: addHost(t, l, peerName, at.peer)}
	t.Cleanup(func() {
		for _, f := range n.failures {
			if n.retry != nil && !t.Failed() {
				n.retry("%s", f)
			} else {
				t.Error(f)
			}
		}
	})
	var all []virtualRouter
	for _, r := range n.rows {
		all = append(all, r.virtual)
	}
	for _, v := range n.twins() {
		all = append(all, v)
	}
	var probed []netip.Addr
	for _, v := range all {
		probed = append(probed, v.addresses[0].Addr())
	}
	switch k {
	case keepalivedKind:
		n.peer = startKeepalived(t, n.peerHost, hosts)
	case frrKind:
		n.peer = startFRR(t, n.peerHost)
	}
	n.wire = watchWire(t, addHost(t, l, "judge", proberNumber), append(hosts[:size:size], n.peerHost), probed)
	t.Cleanup(n.checkOneNodeServes)
	n.quorate = newFleet(t, l, m, hosts, n.peerHost, lease, all)
	if m == standalone {
		n.heartbeat = startHeartbeat(t, n.quorate.nodes[0])
	}
	t.Cleanup(func() {
		for _, node := range n.quorate.nodes {
			checkNoPanic(t, node.proc)
		}
	})
	return n
}

const (
	firstVRID = 11
	// VRRPv2 intervals are whole seconds. The VRRPv3 interval is long enough for a busy machine.
	intervalV2   = time.Second
	intervalV3   = 500 * time.Millisecond
	vrrpPassword = "lan-only"
)

// newVirtualRouter returns the virtual router for row number n of a network. Every second VRRPv2
// router has a password, if the peer supports passwords.
func newVirtualRouter(r *row, n int) virtualRouter {
	v := virtualRouter{
		vrid:     uint8(firstVRID + n),
		version:  r.version,
		unicast:  r.unicast,
		vmac:     r.vmac,
		interval: intervalV3,
	}
	v.addresses, v.foreignAddr = addresses(r.ip6, n)
	if r.version == 2 {
		v.interval = intervalV2
		if r.vmac && r.peer == keepalivedKind {
			v.password = vrrpPassword
		}
	}
	return v
}

// addresses returns two VIPs for virtual router number n of a network, and a third address that
// does not belong to it.
func addresses(ip6 bool, n int) (vips []netip.Prefix, foreign netip.Prefix) {
	const perBlock = (lab.LastVIP - lab.FirstVIP + 1) / 3
	at := func(block int) netip.Prefix {
		if ip6 {
			return netip.MustParsePrefix(fmt.Sprintf("2001:db8::f:%d/64", 100*block+n))
		}
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(lab.FirstVIP + perBlock*block + n)}), 24)
	}
	return []netip.Prefix{at(0), at(1)}, at(2)
}

// twins returns an extra virtual router with a password for each VRRPv2 row with FRR, which does
// not support passwords. Only the wrongAuth scenario uses them.
func (n *network) twins() map[*row]virtualRouter {
	out := map[*row]virtualRouter{}
	for i, r := range n.rows {
		if r.peer == frrKind && r.version == 2 {
			v := newVirtualRouter(r, len(n.rows)+i)
			v.password = vrrpPassword
			out[r] = v
		}
	}
	return out
}

// begin starts a scenario.
func (n *network) begin(s scenario) {
	n.scenario = s
	n.start = lab.Now()
}

// fail marks the row as failed in the current scenario, and records the captured packets.
func (n *network) fail(r *row, format string, args ...any) {
	if !r.cells[n.scenario].failed {
		text := fmt.Sprintf("%v, scenario %q: %s\n%s",
			r, n.scenario, fmt.Sprintf(format, args...), n.wire.dump(r.virtual, n.start, lab.Now()))
		n.failures = append(n.failures, text)
	}
	r.cells[n.scenario] = result{failed: true}
}

// pass marks the rows as passed in the current scenario, unless they have failed.
func (n *network) pass(rows []*row, note string) {
	for _, r := range rows {
		if !r.cells[n.scenario].failed {
			r.cells[n.scenario] = result{note: note}
		}
	}
}

// configurePeer gives the peer a matching virtual router with the given priority for each row.
// change, if not nil, modifies each configuration.
func (n *network) configurePeer(rows []*row, priority int, change func(*row, *peerConfig)) {
	n.t.Helper()
	var all []peerConfig
	for _, r := range rows {
		v := r.virtual
		cfg := peerConfig{virtual: v, priority: priority, interval: v.interval, password: v.password, vips: v.addresses}
		if change != nil {
			change(r, &cfg)
		}
		all = append(all, cfg)
	}
	must.Do(n.t, n.peer.configure(all))
}

// split separates the rows that satisfy ok from the others.
func split(rows []*row, ok func(*row) bool) (yes, no []*row) {
	for _, r := range rows {
		if ok(r) {
			yes = append(yes, r)
		} else {
			no = append(no, r)
		}
	}
	return yes, no
}

// A side reports whether a host belongs to it. The two sides are quorate and the peer.
type side func(host string) bool

func (n *network) quorateSide() side { return func(host string) bool { return host != peerName } }
func (n *network) peerSide() side    { return func(host string) bool { return host == peerName } }

// isOnlyActive reports whether a side has been the only Active one since the given time. Only that
// side may have sent adverts or replied to probes, and its last advert must not have priority 0.
func (n *network) isOnlyActive(v virtualRouter, by side, since lab.Instant) bool {
	seen := n.wire.advertsBetween(v.vrid, since, lab.Now())
	own := slices.DeleteFunc(slices.Clone(seen), func(s vrrpPacket) bool { return !by(s.host) })
	if len(own) < len(seen) || len(own) == 0 {
		return false
	}
	if last := own[len(own)-1]; last.err != nil || last.advert.Priority == vrrpcompat.PriorityRelease {
		return false
	}
	probes := n.wire.probesBetween(v.addresses[0].Addr(), since, lab.Now())
	return len(probes) > 0 && !slices.ContainsFunc(probes, func(p probe) bool {
		return len(p.by) == 0 || slices.ContainsFunc(p.by, not(by))
	})
}

func not(s side) func(string) bool { return func(host string) bool { return !s(host) } }

// settleTime is how long a side must be the only Active one before await accepts it.
const settleTime = 300 * time.Millisecond

// await waits until a side is the only Active one in every row, and returns the time from since to
// its first reply in each. Rows that time out fail. limit is the time needed on an idle machine.
func (n *network) await(
	rows []*row, by side, what string, since lab.Instant, limit time.Duration,
) map[*row]time.Duration {
	n.t.Helper()
	took := map[*row]time.Duration{}
	left := slices.Clone(rows)
	deadline := since.Add(limit + eventually.Slack)
	for ; len(left) > 0 && lab.Now() < deadline; pause(20 * time.Millisecond) {
		n.wire.catchUp()
		left = slices.DeleteFunc(left, func(r *row) bool {
			window := lab.Now().Add(-max(settleTime, r.virtual.interval+settleTime))
			if window < since || !n.isOnlyActive(r.virtual, by, window) {
				return false
			}
			took[r] = n.firstReply(r.virtual, by, since).Sub(since)
			return true
		})
	}
	for _, r := range left {
		n.fail(r, "timed out after %v waiting until %s", limit+eventually.Slack, what)
	}
	return took
}

// firstReply returns the time of the first probe after since that a side replied to, or the current
// time if there is none.
func (n *network) firstReply(v virtualRouter, by side, since lab.Instant) lab.Instant {
	for _, p := range n.wire.probesBetween(v.addresses[0].Addr(), since, lab.Now()) {
		if slices.ContainsFunc(p.by, by) {
			return p.at
		}
	}
	return lab.Now()
}

// checkOverlap fails the test if two hosts have served the VIP of a row at once for longer than
// allowed since the given time. It returns the longest overlap of all rows.
func (n *network) checkOverlap(rows []*row, since lab.Instant, allowed func(*row) time.Duration) (worst time.Duration) {
	n.t.Helper()
	n.wire.catchUp()
	for _, r := range rows {
		overlap := longestOverlap(n.wire.probesBetween(r.virtual.addresses[0].Addr(), since, lab.Now()))
		if limit := allowed(r); overlap > limit+loadSlack {
			n.failUnsafe(r, "two hosts served the VIP at once for %v, want at most %v", overlap, limit)
		}
		worst = max(worst, overlap)
	}
	return worst
}

// loadSlack is the extra delay that routers are allowed on a busy machine.
const loadSlack = 500 * time.Millisecond

// oneInterval is the normal limit for an overlap, which the next advert ends.
func oneInterval(r *row) time.Duration { return r.virtual.interval }

// lateFirstAdvert reports whether the peer serves the VIP for an interval before its first advert.
// FRR does so with IPv6, because its interface has just come up and the first advert is lost.
func lateFirstAdvert(r *row) bool { return r.peer == frrKind && r.ip6 }

// peerTakeoverOverlap is the limit for an overlap when the peer takes over.
func peerTakeoverOverlap(r *row) time.Duration {
	if lateFirstAdvert(r) {
		return 2 * r.virtual.interval
	}
	return r.virtual.interval
}

// partitionOverlap is the limit for an overlap after a partition heals. With unicast, the kernel
// must first resolve its neighbour again, which it tries once a second.
func partitionOverlap(r *row) time.Duration {
	if r.unicast {
		return r.virtual.interval + time.Second
	}
	return r.virtual.interval
}

// checkPeerActive checks that only the peer was Active in [from, to].
func (n *network) checkPeerActive(rows []*row, from, to lab.Instant) {
	n.t.Helper()
	for _, r := range rows {
		n.checkStaysBackup(r, from, to)
	}
	n.checkOnlyActive(rows, n.peerSide(), from, to)
}

// checkQuorateActive checks that only quorate has been Active since the given time. A stall can
// explain a takeover by the peer, but quorate's next advert must end the overlap.
func (n *network) checkQuorateActive(since lab.Instant) {
	n.t.Helper()
	_, responsive := split(n.rows, func(r *row) bool { return n.routerStalled(r.virtual, since, lab.Now()) })
	n.checkOverlap(responsive, since, peerTakeoverOverlap)
	n.checkOnlyActive(n.rows, n.quorateSide(), since, lab.Now())
}

// checkOnlyActive fails the rows in which a host outside the side sent an advert or served the VIP
// in [from, to], or in which adverts paused long enough for a Backup to take over.
func (n *network) checkOnlyActive(rows []*row, by side, from, to lab.Instant) {
	n.t.Helper()
	n.wire.catchUp()
	for _, r := range rows {
		v := r.virtual
		seen := n.wire.advertsBetween(v.vrid, from, to)
		if i := slices.IndexFunc(seen, func(s vrrpPacket) bool { return !by(s.host) }); i >= 0 {
			n.fail(r, "%s sent an advert, want it to stay Backup", seen[i].host)
			continue
		}
		probes := n.wire.probesBetween(v.addresses[0].Addr(), from, to)
		for host := range repliesByHost(probes) {
			if !by(host) {
				n.fail(r, "%s served the VIP, want it to stay Backup", host)
			}
		}
		n.checkSteady(r, seen, probes, from, to)
	}
}

// checkSteady fails a row if there is a long gap in the adverts or in the replies to the probes.
func (n *network) checkSteady(r *row, adverts []vrrpPacket, probes []probe, from, to lab.Instant) {
	n.t.Helper()
	last := from
	const missed = 3 // a Backup takes over after this many missed adverts
	for _, s := range append(adverts, vrrpPacket{at: to}) {
		if gap := s.at.Sub(last); gap > missed*r.virtual.interval {
			n.fail(r, "no advert for %v, want a gap of at most %d intervals of %v", gap, missed, r.virtual.interval)
		}
		last = s.at
	}
	if gap := longestRun(probes, hasNoReply); gap > r.virtual.interval+loadSlack || len(probes) == 0 {
		n.fail(r, "the VIP was down for %v (%d probes sent), want at most %v and at least one probe",
			gap, len(probes), r.virtual.interval+loadSlack)
	}
}

// quorateProbes returns the probes for a VIP in [from, to], without the peer's replies.
func (n *network) quorateProbes(vip netip.Addr, from, to lab.Instant) []probe {
	probes := n.wire.probesBetween(vip, from, to)
	for i := range probes {
		probes[i].by = slices.DeleteFunc(probes[i].by, n.peerSide())
	}
	return probes
}

// advertisers returns the hosts of a side that sent adverts in [from, to].
func (n *network) advertisers(v virtualRouter, by side, from, to lab.Instant) (hosts []string) {
	for _, s := range n.wire.advertsBetween(v.vrid, from, to) {
		if by(s.host) && !slices.Contains(hosts, s.host) {
			hosts = append(hosts, s.host)
		}
	}
	return hosts
}
