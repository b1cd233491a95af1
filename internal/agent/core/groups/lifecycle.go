package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A phase is the state of a group's state machine on this host. phases.go has the transitions.
type phase uint8

const (
	_         phase = iota
	idle            // this node does not own the group, or cannot hold it
	waiting         // this node owns the group and awaits the lease; VIPs can be installed in advance
	probing         // this node has the lease and probes the LAN for conflicts
	preparing       // this node has the lease and waits for the before_active hook; nothing is installed
	binding         // the VIPs' traffic is allowed, and the addresses are being installed
	active          // the group is served
	closing         // the VIPs are blocked, and the addresses are being, or were just, removed
)

// A lifecycle holds a group's phase, lease deadline, epochs and scheduling state. It is a separate
// type because every step of the node's state machine scans these fields of every group.
type lifecycle struct {
	phase   phase
	routine bool // see group.isRoutine
	// since is when the group entered the idle, waiting, active or closing phase.
	since election.Instant
	// closedAt is when the group last ceased to be open; zero if it never has.
	closedAt election.Instant
	// deadline is the lease deadline last written to the fence. It is zero unless the group is
	// open.
	deadline election.Instant
	// epoch is the Raft log index of the group's latest assignment that this node has applied.
	epoch uint64
	// confirmedEpoch is the latest epoch for which a majority confirmed this node's lease. It lags
	// behind the epoch field until replies for the new epoch arrive.
	confirmedEpoch uint64
	// staleEpoch is the latest epoch that a voter rejected as stale. A newer assignment then exists
	// that this node has not applied yet, and the node stops requesting a lease for the stale one.
	staleEpoch uint64

	isRelayed  bool // connections continue here after a move; only relay.setKept writes this
	deleted    bool // the group is no longer in the configuration
	dirty      bool // the group's state machine must run before the current step ends
	extendable bool // a reply may allow a later deadline; see group.extendRoutine
	// Its state machine ran for this event; hooks and timings may need an update.
	advanced bool
	// When to run the group's state machine next; zero if only on an event.
	dueAt       election.Instant
	leaseDueAt  election.Instant // the same for reasons that an extension of the lease makes obsolete
	routerDueAt election.Instant // when one of its virtual routers is due; zero if none is

	chunk *groupChunk // the groupTable chunk that contains this group; nil until assigned
}

// invalidateChunk discards the cached summary of the run of groups (groupChunk) that contains this
// group.
func (l *lifecycle) invalidateChunk() {
	if l.chunk != nil {
		l.chunk.cacheValid = false
	}
}

// isPresent reports whether this host still has any of the group's addresses or connections.
// Connections that continue here after the group has moved away count too: only the fence hides
// them from other hosts, and the process removes the fence on exit if no group is present.
//
//quorate:rule end-relay-before-exit
func (l *lifecycle) isPresent() bool { return l.phase != idle || l.isRelayed }

// isOpen reports whether the fence might be passing the group's traffic.
func (l *lifecycle) isOpen() bool {
	return l.phase == preparing || l.phase == binding || l.phase == active
}

// enterPhase switches to phase p and records the time. setPhase, by contrast, keeps the time, for
// phases that continue an operation begun earlier.
func (l *lifecycle) enterPhase(p phase, now election.Instant) {
	l.since = now
	l.setPhase(p)
}

func (l *lifecycle) setPhase(p phase) {
	l.phase = p
	l.routine = false
	l.invalidateChunk()
}

// openUntil sets the lease deadline and enters the binding phase, in which the VIPs' traffic is
// allowed and the addresses are being installed.
func (l *lifecycle) openUntil(deadline election.Instant) {
	l.deadline = deadline
	l.setPhase(binding)
}

// markConfirmed records that a majority has confirmed the lease for the group's current assignment.
func (l *lifecycle) markConfirmed() { l.confirmedEpoch = l.epoch }

// markStale records that a voter has rejected the group's current assignment as outdated. It
// returns false if that was already known.
func (l *lifecycle) markStale() (changed bool) {
	changed = l.staleEpoch != l.epoch
	l.staleEpoch = l.epoch
	return changed
}

// isStale reports whether a voter knows a newer assignment of the group than this node has applied.
//
//quorate:rule release-on-stale-reply
func (l *lifecycle) isStale() bool { return l.staleEpoch != 0 && l.staleEpoch == l.epoch }

func (l *lifecycle) markDirty() {
	l.dirty = true
	l.routine = false
	l.invalidateChunk()
}

func (l *lifecycle) wakeAt(at election.Instant) {
	l.dueAt = core.Earliest(l.dueAt, at)
	l.invalidateChunk()
}

func (l *lifecycle) markExtendable() {
	l.extendable = true
	l.invalidateChunk()
}

func (l *lifecycle) wakeForLeaseAt(at election.Instant) {
	l.leaseDueAt = core.Earliest(l.leaseDueAt, at)
	l.invalidateChunk()
}

// nextDueAt returns when the group's state machine must run next, or zero if only on an event.
func (l *lifecycle) nextDueAt() election.Instant { return core.Earliest(l.dueAt, l.leaseDueAt) }

func (l *lifecycle) scheduleRouterTick(at election.Instant) {
	l.routerDueAt = at
	l.invalidateChunk()
}

// beginAdvance is called before the group's state machine runs. It clears the dirty flag and the
// wake-up time, which that run computes again.
func (l *lifecycle) beginAdvance() {
	l.dirty = false
	l.extendable = false
	l.dueAt = 0
	l.leaseDueAt = 0
	l.advanced = true
	l.routine = false
	l.invalidateChunk()
}
