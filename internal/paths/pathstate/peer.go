// Package pathstate decides which of two networks a node uses to reach a peer.
//
// Nodes send every datagram on both networks, so only TCP connections need a choice. A [Peer] makes
// that choice by comparing the two copies of each lease renewal, and from the [Report]s in which the
// peer shares its own comparison. [Networks] combines all peers, and finds a node that is cut off from
// a network on which others still reach a majority. No decision in this package affects safety.
package pathstate

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A Path is the way to a peer over one of the two networks.
type Path uint8

const (
	First  Path = iota // the network of the node addresses
	Second             // second_network
)

// Both lists the two paths.
var Both = [2]Path{First, Second}

// Other returns the path that is not p.
func (p Path) Other() Path { return 1 - p }

// String returns the name of the path in logs, metrics and JSON.
func (p Path) String() string { return [...]string{"first", "second"}[p] }

// A State describes one path to a peer.
type State string

const (
	Up       State = "up"
	Down     State = "down"     // datagrams are lost or late in at least one direction
	Unstable State = "unstable" // up, but down within the last UnstableFor
	NoTCP    State = "no-tcp"   // datagrams arrive, but no connection can be opened
	Unknown  State = "unknown"  // the peer has sent nothing recently on either path
)

const (
	// TickInterval is how often Peer.Tick must be called.
	TickInterval = 250 * time.Millisecond
	// UnstableFor is how long a path counts as unstable after a failure, so that a flapping or
	// lossy path causes one steady warning.
	UnstableFor = 10 * time.Second
	// HeadStart is how long a connection attempt on the preferred path runs alone.
	HeadStart = 20 * time.Millisecond

	// lastResortDelay replaces HeadStart if the other path is not known to be up.
	lastResortDelay = 250 * time.Millisecond
	// reportTTL is how long a peer's report of a failure holds. The peer repeats it on every tick.
	reportTTL = 4 * TickInterval
	// tickObservationTTL is how long an observation holds that is repeated on every tick. It
	// outlasts one late tick.
	tickObservationTTL = 2 * TickInterval
	// maxLagLease limits the lease from which the tolerated lag of a path is derived. Raft's
	// timeouts stop growing with the lease, so the tolerated lag must stop too.
	maxLagLease = 4 * TickInterval
	// silentAfter is how long a datagram counts as evidence that its sender is running.
	silentAfter = 3 * time.Second
	// ticksPerSilentQuery reduces the rate of queries to a peer that is not running.
	ticksPerSilentQuery = 8
	// probesUntilNoTCP is the number of consecutive failed TCP probes that make a path NoTCP.
	probesUntilNoTCP = 2
)

// Actions tells the caller what to do after an event.
type Actions struct {
	// Send, if not nil, is to be sent to the peer on both paths.
	Send *Report
	// Failed marks the paths that have just gone down.
	Failed [2]bool
	// Recovered marks the paths that have just come up, including the second path at its first datagram.
	Recovered [2]bool
	// Reset marks the paths on which the connections to and from the peer are to be reset.
	Reset [2]bool
	// ExpireAfter, if not zero, is the delay after which Peer.Expire must be called.
	ExpireAfter time.Duration
}

// A Peer is the state of both paths to one node that has a second address. Its methods take the
// time on this node's lease clock.
type Peer struct {
	boot  election.BootID // of this node
	lease time.Duration   // of this node

	inbound monitor
	// outboundDownUntil is when the peer's report that a path has failed towards it expires.
	outboundDownUntil [2]election.Instant
	lastReport        election.Timestamp // of the report that set outboundDownUntil
	failedProbes      [2]int
	heardUntil        election.Instant
	ticks             int

	// The evidence for Networks.
	receivedAt [2]election.Instant // when a datagram last arrived in time
	contactAt  [2]election.Instant // when datagrams last passed in both directions
	majority   [2]majoritySample   // from the peer's last report
	echoedAt   election.Instant    // when this node sent the datagram that the last report echoes
	// unheardUntil is when the peer's report expires that it has never received on a path. After a
	// restart, the peer does not report the second path as failed until it has worked once.
	unheardUntil [2]election.Instant
	// sparse is the argument of the last Tick. Until exactUntil, the peer's reports are frequent enough to
	// be the only evidence of contact. Sparse renewals would show too late that the peer receives nothing.
	sparse     bool
	exactUntil election.Instant

	// The conclusions, which only conclude updates.
	down          [2]bool
	abandoned     [2]bool // the path is unusable, and the other one is usable
	unstableUntil [2]election.Instant
	preferred     Path
}

// NewPeer returns the state for a peer from which nothing has arrived yet. boot and lease are those
// of this node.
func NewPeer(boot election.BootID, lease time.Duration) *Peer {
	return &Peer{boot: boot, lease: lease}
}

// OnRenewal records that a lease renewal of the peer has arrived on a path.
func (p *Peer) OnRenewal(now election.Instant, on Path, stamp election.Timestamp) Actions {
	a := p.receive(now, on, stamp)
	p.recordContact(now, on)
	return a
}

// receive records that a datagram of the peer has arrived on a path.
func (p *Peer) receive(now election.Instant, on Path, stamp election.Timestamp) Actions {
	if p.inbound.isNew(stamp) {
		p.heardUntil = now.Add(silentAfter)
	}
	wasConfirmed := p.inbound.confirmed
	delay := p.inbound.observe(now, on, stamp, min(p.lease, maxLagLease))
	a := p.conclude(now)
	a.ExpireAfter = delay
	a.Recovered[Second] = a.Recovered[Second] || !wasConfirmed && p.inbound.confirmed
	if !p.isBehind(on) {
		p.receivedAt[on] = now
	}
	return a
}

// recordContact counts a datagram that has just arrived as contact in both directions, unless the peer
// has reported that it does not receive on that path, or reports exactly what it receives.
func (p *Peer) recordContact(now election.Instant, on Path) {
	if !p.isBehind(on) && now >= max(p.outboundDownUntil[on], p.unheardUntil[on], p.exactUntil) {
		p.contactAt[on] = now
	}
}

// OnReport records that a report of the peer has arrived on a path.
func (p *Peer) OnReport(now election.Instant, on Path, r Report) Actions {
	p.recordReport(now, r)
	needsReply := r.Query && p.inbound.isNew(r.Stamp)
	a := p.receive(now, on, r.Stamp)
	if p.sparse && r.Received != [2]election.Instant{} { // released nodes do not report it
		p.exactUntil = now.Add(tickObservationTTL)
	}
	if p.hasRecentEcho(now, r) {
		p.recordContact(now, on)
	}
	if needsReply {
		a.Send = p.report(now, false)
	}
	return a
}

// hasRecentEcho reports whether a report echoes a recent datagram of this node. If not, the report is
// delayed or replayed, or the peer receives from this node on neither path.
func (p *Peer) hasRecentEcho(now election.Instant, r Report) bool {
	return r.Echo.Boot == p.boot && r.Echo.At > now.Add(-reportTTL)
}

// recordReport replaces the peer's previous report, unless r is outdated. A path that has just
// recovered is thus usable at once if the other one fails.
func (p *Peer) recordReport(now election.Instant, r Report) {
	isSuperseded := r.Stamp.Boot == p.lastReport.Boot && r.Stamp.At < p.lastReport.At
	if !p.hasRecentEcho(now, r) || isSuperseded {
		return
	}
	sentAfter := min(r.Echo.At, now) // the echo dates the report by this node's clock
	expiresAt := sentAfter.Add(reportTTL)
	p.lastReport = r.Stamp
	p.echoedAt = sentAfter
	for _, path := range Both {
		p.outboundDownUntil[path] = 0
		if r.Failed[path] {
			p.outboundDownUntil[path] = expiresAt
		}
		p.unheardUntil[path] = 0
		if r.Received[path] == 0 && r.Received[path.Other()] != 0 { // released nodes report neither
			p.unheardUntil[path] = expiresAt
		}
		// A lossy path is down, but still carries some datagrams.
		p.contactAt[path] = max(p.contactAt[path], min(p.receivedAt[path], r.Received[path]))
		if at := r.MajorityAt[path]; at != 0 && at <= r.Stamp.At {
			p.majority[path] = majoritySample{peerClock: at, notBefore: sentAfter.Add(-r.Stamp.At.Sub(at))}
		}
	}
}

// Expire fails a path that has not caught up with the other in time.
func (p *Peer) Expire(now election.Instant) Actions {
	failed := p.inbound.expire(now)
	a := p.conclude(now)
	if failed {
		a.Send = p.report(now, true)
	}
	return a
}

// OnCarrierLost fails a path without waiting for missed renewals.
func (p *Peer) OnCarrierLost(now election.Instant, path Path) Actions {
	if !p.inbound.confirmed || p.inbound.paths[path].failed {
		return Actions{}
	}
	p.inbound.fail(now, path)
	a := p.conclude(now)
	a.Send = p.report(now, true)
	return a
}

// OnProbe records on which paths a test connection could be opened.
func (p *Peer) OnProbe(now election.Instant, connected [2]bool) Actions {
	for _, path := range Both {
		// The failure says nothing about TCP if the daemon was not running or the path was down.
		if !connected[path] && connected[path.Other()] && now >= p.unstableUntil[path] {
			p.failedProbes[path]++
		} else {
			p.failedProbes[path] = 0
		}
	}
	return p.conclude(now)
}

// IsSparse reports whether two nodes depend on their connections, because both are voters, and renew
// less often than they tick.
func IsSparse(renew time.Duration, voters election.VoterSet, self, peer fsm.InstanceID) bool {
	return renew > TickInterval && voters.Has(self) && voters.Has(peer)
}

// Tick queries the peer while its second address is unconfirmed or a path has failed. If sparse, the
// result of IsSparse, is true, Reports also fill the gaps between the renewals.
func (p *Peer) Tick(now election.Instant, sparse bool) Actions {
	p.sparse = sparse
	a := p.Expire(now) // in case the caller's timer has fired early by the lease clock
	// A peer stops reporting when a path has recovered, so only a query shows that without delay.
	inDoubt := !p.inbound.confirmed || p.down != [2]bool{}
	due := now < p.heardUntil || p.ticks%ticksPerSilentQuery == 0
	p.ticks++
	if due && (inDoubt || sparse) {
		a.Send = p.report(now, inDoubt)
	}
	return a
}

func (p *Peer) report(now election.Instant, query bool) *Report {
	return &Report{
		Stamp:    election.Timestamp{Boot: p.boot, At: now},
		Echo:     p.inbound.newest(),
		Failed:   p.inbound.failedPaths(),
		Query:    query,
		Received: [2]election.Instant{p.inbound.paths[First].newest, p.inbound.paths[Second].newest},
	}
}

// conclude applies the one rule for connections: they leave a path when it is unusable and the other
// is usable. They do not move back when the path recovers, so flapping costs only one switch.
func (p *Peer) conclude(now election.Instant) (a Actions) {
	for _, path := range Both {
		down := p.inbound.paths[path].failed || now < p.outboundDownUntil[path]
		a.Failed[path] = down && !p.down[path]
		a.Recovered[path] = !down && p.down[path]
		p.down[path] = down
		if down {
			p.unstableUntil[path] = now.Add(UnstableFor)
		}
	}
	for _, path := range Both {
		abandoned := p.inbound.confirmed && !p.IsUsable(path) && p.IsUsable(path.Other())
		a.Reset[path] = abandoned && !p.abandoned[path]
		p.abandoned[path] = abandoned
		if abandoned {
			p.preferred = path.Other()
		}
	}
	return a
}

// IsLateCopy reports whether a lease message that has arrived on a path is to be dropped, because the
// path is behind the other. The queue of a congested network would otherwise make a dead peer look
// alive. A renewal must be passed to OnRenewal first, because it may show that the path has caught up.
func (p *Peer) IsLateCopy(on Path, message any) bool {
	if _, isRelease := message.(election.Release); isRelease {
		return false // no sign of life, and useful at any time
	}
	return p.isBehind(on)
}

// isBehind reports whether a path delivers only what the other path has delivered long ago.
func (p *Peer) isBehind(on Path) bool {
	isLate := p.inbound.paths[on].failed || p.inbound.late[on]
	return isLate && !p.inbound.paths[on.Other()].failed
}

// IsConfirmed reports whether a datagram of the peer has arrived from its second address. Until
// then the address may be outdated, and may belong to another host.
func (p *Peer) IsConfirmed() bool { return p.inbound.confirmed }

// IsUsable reports whether connections are expected to work on a path.
func (p *Peer) IsUsable(path Path) bool {
	return (path == First || p.inbound.confirmed) && !p.down[path] && p.failedProbes[path] < probesUntilNoTCP
}

// ShouldDial reports whether a path is to be tried for a connection that has been pending for the
// given time. otherFailed says that the attempt on the other path has ended with an error.
func (p *Peer) ShouldDial(now election.Instant, path Path, pending time.Duration, otherFailed bool) bool {
	switch {
	case path == p.preferred:
		return true
	case !p.inbound.confirmed:
		return false
	case otherFailed:
		return true
	case p.State(now, path) == Up:
		return pending >= HeadStart
	}
	return pending >= lastResortDelay
}

// State returns the state of a path.
func (p *Peer) State(now election.Instant, path Path) State {
	switch {
	case now >= p.heardUntil:
		return Unknown
	case p.down[path], path == Second && !p.inbound.confirmed:
		return Down
	case now < p.unstableUntil[path]:
		return Unstable
	case p.failedProbes[path] >= probesUntilNoTCP:
		return NoTCP
	}
	return Up
}
