package interop

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// A mismatch is a virtual router for which quorate must reject the packets of the peer.
type mismatch struct {
	row    *row
	router virtualRouter // the row's virtual router, or its twin
	reason string        // the rejection reason, as vrrpcompat names it
}

// minRejected is the number of packets that must be rejected in each row. keepalived 2.2 sends only
// one while it receives adverts that it rejects.
const minRejected = 1

// checkRejected waits until quorate's Active node has counted the peer's packets under the expected
// reason. It also fails the rows in which quorate's adverts or replies were disturbed after since.
func (n *network) checkRejected(all []mismatch, before map[*row]uint64, since lab.Instant, limit time.Duration) {
	n.t.Helper()
	left := slices.Clone(all)
	last := map[*row]string{}
	earliestEnd := since.Add(2*intervalV2 + timerSlack/4) // by then quorate must have sent adverts in every row
	deadline := since.Add(limit + eventually.Slack)
	for ; (len(left) > 0 || lab.Now() < earliestEnd) && lab.Now() < deadline; pause(100 * time.Millisecond) {
		routers := n.outsideRouters()
		n.wire.catchUp()
		left = slices.DeleteFunc(left, func(m mismatch) bool {
			count, reasons, err := n.rejectedByActive(routers, m.router)
			last[m.row] = fmt.Sprintf("%d rejected, last reasons %q, error %v", count-before[m.row], reasons, err)
			return err == nil && slices.Contains(reasons, m.reason) && count >= before[m.row]+minRejected
		})
	}
	for _, m := range left {
		n.fail(m.row, "timed out after %v waiting until quorate rejects %d packet with reason %s; got %s",
			limit+eventually.Slack, minRejected, m.reason, last[m.row])
	}
	n.wire.catchUp()
	for _, m := range all {
		n.checkUndisturbed(m.row, m.router, since)
	}
}

// checkUndisturbed fails a row unless exactly one quorate host has sent adverts and served the VIP
// without a gap since the given time. It ignores the peer.
func (n *network) checkUndisturbed(r *row, v virtualRouter, since lab.Instant) {
	n.t.Helper()
	now := lab.Now()
	if hosts := n.advertisers(v, n.quorateSide(), since, now); len(hosts) != 1 {
		n.fail(r, "quorate's adverts came from %v, want one host throughout", hosts)
	}
	isFromPeer := func(p vrrpPacket) bool { return p.host == peerName }
	adverts := slices.DeleteFunc(n.wire.advertsBetween(v.vrid, since, now), isFromPeer)
	probes := n.quorateProbes(v.addresses[0].Addr(), since, now)
	n.checkSteady(r, adverts, probes, since, now)
}

// outsideRouters returns the outside routers that each node has seen, by host name and VRID. It
// retries while a stalled node times out.
func (n *network) outsideRouters() map[string]map[uint8][]routerStatus {
	n.t.Helper()
	out := map[string]map[uint8][]routerStatus{}
	for _, node := range n.quorate.nodes {
		until(n.t, "the API of "+node.host.Name+" responds", 0, func() bool {
			routers, err := node.outsideRouters(n.t.Context())
			if err != nil && !node.proc.Running() {
				n.t.Fatalf("quorate on %s has exited unexpectedly: %v", node.host.Name, err)
			}
			if err != nil {
				eventually.RecordRetry(n.t, "%v", err)
			}
			out[node.host.Name] = routers
			return err == nil
		})
	}
	return out
}

// rejectedCounts returns the current number of rejected packets in each row, as the baseline for
// checkRejected.
func (n *network) rejectedCounts(all []mismatch) map[*row]uint64 {
	n.t.Helper()
	routers := n.outsideRouters()
	out := map[*row]uint64{}
	for _, m := range all {
		count, _, err := n.rejectedByActive(routers, m.router)
		if err != nil {
			n.fail(m.row, "count the rejected packets: %v", err)
		}
		out[m.row] = count
	}
	return out
}

// rejectedByActive returns the number of packets that quorate's advertising node has rejected, and
// the latest reason for each sender.
func (n *network) rejectedByActive(
	all map[string]map[uint8][]routerStatus, v virtualRouter,
) (count uint64, reasons []string, err error) {
	hosts := n.advertisers(v, n.quorateSide(), lab.Now().Add(-2*v.interval-replySlack), lab.Now())
	if len(hosts) != 1 {
		return 0, nil, fmt.Errorf("quorate's adverts come from %v, want exactly one host", hosts)
	}
	for _, h := range all[hosts[0]][v.vrid] {
		count += h.Refused
		if h.LastRefusal != nil {
			reasons = append(reasons, h.LastRefusal.Reason)
		}
	}
	return count, reasons, nil
}

func isV2(r *row) bool { return r.version == 2 }

// bothActiveNote explains why two hosts may serve a VIP while they reject each other's adverts.
const bothActiveNote = "each side rejects the other's adverts, as the RFC requires, so both are Active until " +
	"their configurations agree; quorate vrrp shows the difference"

func (n *network) wrongAuth() {
	n.begin(wrongAuth)
	twins := n.twins()
	rows, _ := split(n.rows, isV2)
	var all []mismatch
	for _, r := range rows {
		s := mismatch{r, r.virtual, "auth-data"}
		if v, ok := twins[r]; ok {
			s = mismatch{r, v, "auth-type"}
		} else if r.virtual.password == "" {
			s.reason = "auth-type"
		}
		all = append(all, s)
	}
	from := lab.Now()
	before := n.rejectedCounts(all)
	n.configurePeer(rows, wrongPriority, func(r *row, s *peerConfig) {
		if v, ok := twins[r]; ok {
			s.virtual = v
			s.vips = v.addresses
			return // FRR sends no password, and the twin requires one
		}
		s.password = "mistaken"
	})
	n.checkRejected(all, before, from, maxDownTimer+4*intervalV2+timerSlack)
	n.pass(rows, bothActiveNote)
	must.Do(n.t, n.peer.stop())
}

// wrongInterval gives the peer a different advert interval. VRRPv2 rejects its adverts. A VRRPv3
// Backup must adopt the interval, which exceeds quorate's own down timer, so a Backup that fails to
// adopt it takes over too early.
func (n *network) wrongInterval() {
	n.begin(wrongInterval)
	const peerInterval = 2 * time.Second
	v2, v3 := split(n.rows, isV2)
	var all []mismatch
	for _, r := range v2 {
		all = append(all, mismatch{r, r.virtual, "interval-mismatch"})
	}
	from := lab.Now()
	before := n.rejectedCounts(all)
	n.configurePeer(n.rows, wrongPriority, func(_ *row, s *peerConfig) { s.interval = peerInterval })
	var slow []*row // copies of the VRRPv3 rows, with the peer's interval
	for _, r := range v3 {
		s := *r
		s.virtual.interval = peerInterval
		slow = append(slow, &s)
	}
	n.await(slow, n.peerSide(), "the peer takes over with its longer interval", from,
		maxDownTimer+4*peerInterval+timerSlack)
	n.checkRejected(all, before, from, maxDownTimer+4*peerInterval+timerSlack)
	pause(peerInterval + intervalV2)
	now := lab.Now()
	for _, r := range slow {
		n.checkStaysBackup(r, n.firstPeerAdvert(r, from).Add(peerInterval), now)
	}
	for _, r := range v3 {
		yielded := n.firstPeerAdvert(r, from).Add(r.virtual.interval)
		if hosts := n.advertisers(r.virtual, n.quorateSide(), yielded, now); len(hosts) > 0 {
			n.fail(r, "%v sent adverts while the Active peer advertises every %v, want quorate to stay Backup",
				hosts, peerInterval)
		}
		n.checkDifference(r, "interval")
	}
	n.pass(v2, bothActiveNote)
	n.pass(v3, "valid in VRRPv3: as Backup, quorate adopts the Active router's interval and does not take over early")
	from = lab.Now()
	must.Do(n.t, n.peer.stop())
	n.await(n.rows, n.quorateSide(), "quorate is Active after the peer's shutdown", from,
		maxDownTimer+3*peerInterval+timerSlack)
}

// peerReleaseTime returns the time of the peer's first advert with priority 0 after since, or since
// if there is none.
func (n *network) peerReleaseTime(r *row, since lab.Instant) lab.Instant {
	for _, s := range n.wire.advertsBetween(r.virtual.vrid, since, lab.Now()) {
		if s.host == peerName && s.err == nil && s.advert.Priority == vrrpcompat.PriorityRelease {
			return s.at
		}
	}
	return since
}

// firstPeerAdvert returns the time of the peer's first advert after since, or the current time if
// there is none.
func (n *network) firstPeerAdvert(r *row, since lab.Instant) lab.Instant {
	for _, s := range n.wire.advertsBetween(r.virtual.vrid, since, lab.Now()) {
		if s.host == peerName {
			return s.at
		}
	}
	return lab.Now()
}

// wrongList gives the peer a different list of VIPs. VRRPv2 rejects a list with any foreign
// address. VRRPv3 rejects only a list without any of quorate's VIPs; it accepts an overlapping one,
// which the peer sends with a lower priority here.
func (n *network) wrongList() {
	n.begin(wrongList)
	v2, v3 := split(n.rows, isV2)
	disjoint, overlapping := split(v3, func(r *row) bool { return r.vmac })
	var all []mismatch
	for _, r := range v2 {
		all = append(all, mismatch{r, r.virtual, "address-list"})
	}
	for _, r := range disjoint {
		all = append(all, mismatch{r, r.virtual, "vrid-collision"})
	}
	from := lab.Now()
	before := n.rejectedCounts(all)
	n.configurePeer(n.rows, wrongPriority, func(r *row, s *peerConfig) {
		s.vips = []netip.Prefix{r.virtual.addresses[1], r.virtual.foreignAddr}
		switch {
		case slices.Contains(disjoint, r):
			s.vips = s.vips[1:]
		case slices.Contains(overlapping, r):
			s.priority = lowPriority
		}
	})
	n.checkRejected(all, before, from, maxDownTimer+4*intervalV2+timerSlack)
	for _, r := range overlapping {
		n.checkUndisturbed(r, r.virtual, from)
		if len(n.advertisers(r.virtual, n.peerSide(), from, lab.Now())) > 0 {
			n.checkDifference(r, "addresses")
		}
	}
	const accepted = "VRRPv3 accepts a different list (RFC 9568, section 7.1), here from a router with a lower " +
		"priority, so quorate stays Active. "
	rejectedNote := map[peerKind]string{
		keepalivedKind: bothActiveNote,
		frrKind: "FRR accepts quorate's list and takes over with its higher priority, but quorate rejects " +
			"FRR's list, so both are Active",
	}
	acceptedNote := map[peerKind]string{
		keepalivedKind: "keepalived 2.2 rejects quorate's list and is Active too",
		frrKind:        "FRR accepts it too and stays Backup",
	}
	for _, r := range v2 {
		n.pass([]*row{r}, rejectedNote[r.peer])
	}
	for _, r := range disjoint {
		n.pass([]*row{r}, "VRRPv3 also rejects a list without any of quorate's VIPs: "+rejectedNote[r.peer])
	}
	for _, r := range overlapping {
		n.pass([]*row{r}, accepted+acceptedNote[r.peer])
	}
	must.Do(n.t, n.peer.stop())
	pause(intervalV2)
}

// checkDifference fails a row unless a node reports that the peer differs in the given field.
func (n *network) checkDifference(r *row, field string) {
	var reported []string
	for _, node := range n.outsideRouters() {
		for _, h := range node[r.virtual.vrid] {
			for _, d := range h.Differences {
				reported = append(reported, d.Field)
			}
		}
	}
	if !slices.Contains(reported, field) {
		n.fail(r, "the nodes report that the peer differs in %q, want %q among them", reported, field)
	}
}

func (n *network) badChecksum() {
	n.begin(badChecksum)
	f := must.Get(newForger(n.peerHost))(n.t)
	defer f.close()
	var all []mismatch
	for _, r := range n.rows {
		all = append(all, mismatch{r, r.virtual, "checksum"})
	}
	from := lab.Now()
	before := n.rejectedCounts(all)
	const rounds = 5
	for range rounds {
		for _, r := range n.rows {
			n.forge(f, r)
		}
		pause(probeInterval)
	}
	n.checkRejected(all, before, from, 10*time.Second)
	n.pass(n.rows, "the test forges these packets, because no real router sends them")
}

// forge sends adverts with a wrong checksum from the peer's address.
func (n *network) forge(f *forger, r *row) {
	e := multicastEnvelope(n.peerSource(r), n.peerHost.MAC)
	if r.unicast {
		hosts := n.advertisers(r.virtual, n.quorateSide(), lab.Now().Add(-2*r.virtual.interval-replySlack), lab.Now())
		if len(hosts) != 1 {
			n.fail(r, "quorate's adverts come from %v, want exactly one host", hosts)
			return
		}
		h := n.quorate.node(hosts[0]).host
		e.to = hostAddress(h, r.virtual)
		e.dstMAC = h.MAC
	}
	all := must.Get(badChecksumAdverts(r.virtual, e))(n.t)
	for _, m := range all {
		must.Do(n.t, f.send(e.frame(m)))
	}
}

// peerSource returns the source address of the peer's adverts.
func (n *network) peerSource(r *row) netip.Addr {
	if r.virtual.is6() && !r.unicast {
		for _, s := range n.wire.advertsBetween(r.virtual.vrid, 0, lab.Now()) {
			if s.host == peerName {
				return s.src
			}
		}
	}
	return hostAddress(n.peerHost, r.virtual)
}
