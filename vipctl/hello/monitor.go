// Package hello detects whether a host can reach the LAN on an interface. Carrier alone does not
// prove that, because a switch can keep the link up and forward nothing.
//
// The nodes of a cluster broadcast a [Hello] on each such interface once per second, listing the
// nodes that they receive hellos from. A node that finds itself listed in another node's hello
// knows that frames pass in both directions. A node that gets no such hello probes known hosts on
// the LAN, as any client would, and a reply proves the same.
//
// [LANMonitor] is the state machine for one interface. It performs no I/O; lan.HelloSocket sends
// and receives the frames. The package does not act on the result: a lack of replies at one node
// proves nothing, so the cluster decides by comparing the results of all nodes.
//
// This package exists for quorate's own use. It is not meant for other programs.
package hello

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/pace"
)

// Timing of hellos. The timeouts count from the last time the LAN was known to be reachable. If a
// whole LAN fails at once, every other node must become Unconfirmed before the group's owner
// becomes Lost. Otherwise the group would move needlessly to one of them. The timeouts allow for
// those nodes having received their last hello up to one Interval later than the owner.
const (
	// Interval is the interval between hellos.
	Interval = time.Second
	// MaxEarlySend is how far ahead of schedule Step may send a hello, to save a wakeup if the
	// process is already running.
	MaxEarlySend = Interval / 10
	// overdueAfter is how long after a peer's hello the next one is overdue. It allows for jitter.
	overdueAfter = Interval + Interval/20
	// peerListTTL is how long a peer stays listed in this node's hellos after its own last hello
	// arrived. It allows for an occasional lost hello.
	peerListTTL = 1600 * time.Millisecond
	// probeAfter is how long a port goes without proof of two-way traffic before it probes other
	// hosts. ReplyTimeout is the timeout for their replies.
	probeAfter       = 1300 * time.Millisecond
	ReplyTimeout     = 200 * time.Millisecond
	unconfirmedAfter = 2300 * time.Millisecond
	// LostAfter is how long a port goes without proof of two-way traffic before the LAN is
	// considered lost. Only the time in which the process ran counts.
	LostAfter = 4 * time.Second
	// maxHelloDelay is how late a hello can be before the peers cease to list its sender.
	maxHelloDelay = peerListTTL - Interval
)

// Flap damping. A port that recovers after being lost is not trusted for a hold-down time. That
// time doubles with each further loss, and is reset once the port has gone flapResetAfter without
// one. A flapping port thus causes one change of owner instead of one per flap.
var holdDown = pace.Backoff{First: 30 * time.Second, Max: 8 * time.Minute}

const flapResetAfter = 10 * time.Minute

// A State describes the reachability of the LAN on an interface.
type State uint8

const (
	_           State = iota
	Unconfirmed       // no proof of two-way traffic yet, or none recently
	Reachable         // frames pass in both directions
	// The LAN is reachable again, but in a hold-down period because it was lost recently.
	HoldDown
	Lost // no proof of two-way traffic for the time LostAfter, or since RecordLoss
)

// String returns the name of the state.
func (s State) String() string {
	return [...]string{"state(0)", "doubted", "reached", "rests", "lost"}[min(s, Lost)]
}

// A LANMonitor tracks whether the LAN is reachable on one interface that has carrier. Set the
// exported fields and call Begin. Then pass received hellos to Receive, and call Step at the times
// that it requests.
type LANMonitor struct {
	Cluster, Self ShortID
	// Nodes lists the cluster's nodes. Hellos from any other node are ignored.
	Nodes []ShortID
	// If Asks is set, the port probes other hosts when hellos do not prove that the LAN is
	// reachable. Set it if another node is on the LAN. Without one, no node could take over the
	// VIPs, so the result would change nothing.
	Asks bool
	// Silent lists the VIPs that are unreachable from this host even though it receives their
	// owners' hellos. This host reports them in its own hellos.
	Silent []netip.Addr

	carrierSince election.Instant // when the interface got carrier
	lastSeen     map[ShortID]election.Instant
	reports      map[ShortID]peerReport // each peer's last hello that listed this node
	// Since when other nodes' hellos have arrived without a gap.
	peersSince election.Instant
	// When frames last passed both to and from the LAN; zero if not since the call to Begin.
	confirmedAt election.Instant
	lostAt      election.Instant // time of the last RecordLoss; zero if none since the call to Begin
	// Since when Asks has been set at every Step; zero if it was not set at the last one.
	askingSince election.Instant
	// The start of the LostAfter timeout, as postponed by discountLateness.
	postponedTo election.Instant
	resumedAt   election.Instant // time of the last Step that reported a Pause
	nextStep    election.Instant // Actions.Next of the last Step
	nextHello   election.Instant
	nextProbe   election.Instant
	// Hellos were exchanged with a peer in both directions since the last call to Begin.
	paired     bool
	lastStatus Status

	recovering    bool             // the LAN was lost and has not been reached again yet
	lossCount     int              // number of recent losses
	countedAt     election.Instant // when the last of them was counted
	recoveredAt   election.Instant
	holdDownUntil election.Instant
}

// A peerReport records when a peer's hello arrived, and which VIPs it reported as unreachable.
type peerReport struct {
	receivedAt  election.Instant
	unreachable []netip.Addr
}

// Status reports whether an interface reaches its LAN. The zero State means unknown. Paired is true
// if this node has exchanged hellos in both directions with another node since the interface got
// carrier. Until then, missing hellos do not indicate a failure.
type Status struct {
	State  State
	Paired bool
}

// Actions lists the actions that the caller of Step must perform on the interface.
type Actions struct {
	Say  *Hello           // hello to broadcast, or nil
	Ask  bool             // probe other hosts, and call RecordReply if one replies
	News *Status          // new status, or nil if unchanged
	Next election.Instant // when to call Step again
	// Pause is how late the hello is, if the process was paused for so long that the peers have
	// ceased to list this node. Otherwise it is zero.
	Pause time.Duration
}

// Begin starts or restarts tracking whether the interface reaches its LAN. Call it whenever the
// interface gets carrier. The flap damping state is kept.
func (lm *LANMonitor) Begin(now election.Instant) {
	lm.carrierSince = now
	lm.nextStep = now
	lm.nextHello = now
	lm.nextProbe = now.Add(probeAfter)
	lm.reports = map[ShortID]peerReport{}
	lm.lastSeen = map[ShortID]election.Instant{}
	lm.peersSince = 0
	lm.confirmedAt = 0
	lm.lostAt = 0
	lm.paired = false
	lm.lastStatus = Status{}
}

// Receive processes a hello that arrived at the given time. It ignores this node's own hellos and
// those of other clusters or unknown nodes.
func (lm *LANMonitor) Receive(at election.Instant, h Hello) {
	if h.From == lm.Self || h.Cluster != lm.Cluster || !slices.Contains(lm.Nodes, h.From) {
		return
	}
	if !lm.hasReceivedSince(at.Add(-unconfirmedAfter)) {
		lm.peersSince = at
	}
	lm.lastSeen[h.From] = max(at, lm.lastSeen[h.From])
	if slices.Contains(h.Hears, lm.Self) {
		lm.paired = true
		lm.reports[h.From] = peerReport{at, h.Silent}
		// A peer goes on listing this node for a while after this node has ceased to reach it.
		if lm.lostAt == 0 || at.Sub(lm.lostAt) >= peerListTTL {
			lm.RecordReply(at)
		}
	}
}

// IsPaired reports whether this host and peer have recently received each other's hellos.
func (lm *LANMonitor) IsPaired(peer ShortID, now election.Instant) bool {
	r, ok := lm.reports[peer]
	return ok && now.Sub(r.receivedAt) < unconfirmedAfter
}

// UnreachableReports returns, for each VIP, the nodes that have recently reported it as
// unreachable.
func (lm *LANMonitor) UnreachableReports(now election.Instant) map[netip.Addr][]ShortID {
	out := map[netip.Addr][]ShortID{}
	for tag, r := range lm.reports {
		if lm.IsPaired(tag, now) {
			for _, a := range r.unreachable {
				out[a] = append(out[a], tag)
			}
		}
	}
	return out
}

// RecordReply records that frames passed in both directions at the given time, for example because
// a probe got a reply.
func (lm *LANMonitor) RecordReply(at election.Instant) { lm.confirmedAt = max(lm.confirmedAt, at) }

// RecordLoss records that another test has found this host cut off from the LAN. The state is Lost
// from the next Step until there is new proof of two-way traffic.
func (lm *LANMonitor) RecordLoss(now election.Instant) { lm.lostAt = now }

// RecordOverflow records that hellos may have been dropped because too many frames arrived. It
// restarts the LostAfter timeout, so that the gap is not mistaken for a loss of the LAN.
func (lm *LANMonitor) RecordOverflow(now election.Instant) { lm.peersSince = now }

func (lm *LANMonitor) hasReceivedSince(at election.Instant) bool {
	for _, last := range lm.lastSeen {
		if last > at {
			return true
		}
	}
	return false
}

// Step advances the state machine to now and returns the actions to perform. Every hello received
// so far must have been passed to Receive first.
func (lm *LANMonitor) Step(now election.Instant) (actions Actions) {
	lm.discountLateness(now)
	if late := now.Sub(lm.nextHello); late > maxHelloDelay {
		actions.Pause = late
		lm.resumedAt = now
	}
	if !lm.Asks {
		lm.askingSince = 0
	} else if lm.askingSince == 0 {
		lm.askingSince = now
	}
	if now >= lm.nextHello.Add(-MaxEarlySend) {
		actions.Say = lm.buildHello(now)
		lm.nextHello = now.Add(Interval)
	}
	actions.Next = lm.nextHello
	last := max(lm.confirmedAt, lm.carrierSince)
	elapsed := now.Sub(last)
	if lm.Asks && elapsed >= probeAfter && now >= lm.nextProbe {
		actions.Ask = true
		lm.nextProbe = now.Add(Interval)
	}
	if status := (Status{lm.updateState(now), lm.paired}); status != lm.lastStatus {
		lm.lastStatus = status
		actions.News = &status
	}
	// Schedule a wakeup for the timeouts only once the peers' hellos are overdue. Until then, the
	// next hello is expected before any timeout can expire.
	if elapsed > overdueAfter {
		timeouts := []election.Instant{
			last.Add(probeAfter),
			last.Add(unconfirmedAfter),
			lm.silentSince().Add(LostAfter),
		}
		for _, due := range timeouts {
			if due > now {
				actions.Next = min(actions.Next, due)
			}
		}
	}
	lm.nextStep = actions.Next
	return actions
}

// discountLateness stops the timeouts that lead to a loss for as long as this Step is late. A
// process that does not run sends no hellos and no probes, so it cannot expect replies. The
// timeouts are not restarted, or a process that is paused again and again would never notice a
// fault.
//
// Proof of two-way traffic does expire during a pause, because the LAN may have failed meanwhile.
func (lm *LANMonitor) discountLateness(now election.Instant) {
	late := now.Sub(lm.nextStep)
	if late <= 0 {
		return
	}
	lm.postponedTo = min(lm.silentSince().Add(late), now)
	if lm.askingSince != 0 {
		lm.askingSince = min(lm.askingSince.Add(late), now)
	}
}

// silentSince returns the start of the LostAfter timeout.
func (lm *LANMonitor) silentSince() election.Instant {
	return max(lm.carrierSince, lm.confirmedAt, lm.peersSince, lm.postponedTo)
}

// IsResuming reports whether the process was paused (see Actions.Pause) since the last proof of
// two-way traffic. The state Unconfirmed is then expected, as it is after Begin.
func (lm *LANMonitor) IsResuming() bool { return lm.resumedAt > lm.confirmedAt }

// updateState returns the state of the port at now and updates the flap damping state.
func (lm *LANMonitor) updateState(now election.Instant) State {
	cutOff := lm.lostAt != 0 && lm.lostAt >= lm.confirmedAt
	switch {
	case !cutOff && lm.confirmedAt != 0 && now.Sub(lm.confirmedAt) < unconfirmedAfter:
		if lm.recovering {
			lm.recovering = false
			lm.recoveredAt = now
			lm.holdDownUntil = now.Add(holdDown.Delay(lm.lossCount - 1))
		}
		if now < lm.holdDownUntil {
			return HoldDown
		}
		return Reachable
	case !cutOff && now.Sub(lm.silentSince()) < LostAfter:
		return Unconfirmed
	case cutOff || lm.Asks && now.Sub(lm.askingSince) >= LostAfter:
		lm.CountLoss(now)
	}
	return Lost
}

// CountLoss makes a hold-down period follow the current loss of the LAN. Step does so by itself after
// RecordLoss, and after probing in vain for the time LostAfter. Silence without probes does not count,
// because the other nodes may just be down. Call CountLoss if they turn out to have been sending.
func (lm *LANMonitor) CountLoss(now election.Instant) {
	if lm.confirmedAt == 0 || lm.recovering {
		return
	}
	lm.recovering = true
	if now.Sub(lm.recoveredAt) > flapResetAfter {
		lm.lossCount = 0
	}
	lm.lossCount++
	lm.countedAt = now
}

// WithdrawLoss undoes CountLoss for the current loss of the LAN, if it was counted after since.
// Call it if a peer turns out to have sent nothing from then on. A verdict of RecordLoss is kept.
func (lm *LANMonitor) WithdrawLoss(since election.Instant) {
	if lm.recovering && lm.countedAt > since && lm.lostAt < since {
		lm.recovering = false
		lm.lossCount--
	}
}

// buildHello returns this node's hello, which lists the nodes that it has recently received from.
// It also forgets nodes not seen for LostAfter.
func (lm *LANMonitor) buildHello(now election.Instant) *Hello {
	h := &Hello{Cluster: lm.Cluster, From: lm.Self, Silent: lm.Silent}
	for tag, at := range lm.lastSeen {
		switch {
		case now.Sub(at) < peerListTTL && len(h.Hears) < MaxPeers:
			h.Hears = append(h.Hears, tag)
		case now.Sub(at) > LostAfter:
			delete(lm.lastSeen, tag)
		}
	}
	slices.Sort(h.Hears)
	return h
}
