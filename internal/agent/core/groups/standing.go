package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A phase is where one group stands on this host.
//
//	idle → waiting → (probing →) binding → active
//	  ↑       ↓                      ↓       ↓
//	  └──────────── closing ←────────┴───────┘
type phase uint8

const (
	_       phase = iota
	idle          // this node does not own the group, or cannot hold it
	waiting       // this node owns it and asks the voters; its addresses may be on the host already (early)
	probing       // this node has the lease, and asks the LAN whether the addresses are free
	binding       // the fence is open, and the addresses are on their way
	active        // the group is held
	closing       // the fence is shut, and the addresses are being removed or have just been
)

// A standing says where a group stands on this host. It is a part of its own because every step looks at this part of every
// group.
type lifecycle struct {
	phase phase
	// since is when the group became idle, wanted or active, or was let go.
	since election.Instant
	// deadline is what the fence was told. It is zero unless the group is open.
	deadline election.Instant
	// wrote is when that was, or zero if an earlier process did it.
	deadlineWrittenAt election.Instant
	// epoch is the last epoch that was applied here.
	epoch uint64
	// proof is the last epoch for which a majority let the group be open. It is behind epoch until answers for the new epoch have
	// come.
	confirmedEpoch uint64
	// stale is the last epoch that a voter called stale. Then there is a newer one that was not applied here yet, and this node
	// does not ask for the stale one again.
	staleEpoch uint64

	relay       relayState       // connections that go on here behind another owner
	deleted     bool             // the document no longer has the group
	dirty       bool             // the group has to be looked at before the step ends
	advanced    bool             // this step has looked at it, so hooks and the history may need to know
	dueAt       election.Instant // when to look at the group next; zero if nothing is due before an event comes
	routerDueAt election.Instant // when one of its virtual routers is due; zero if none is

	chunk *groupChunk // sums this up with other groups; nil if the roster does not have the group yet
}

// changed makes the block sum up its groups again.
func (s *lifecycle) invalidateChunk() {
	if s.chunk != nil {
		s.chunk.cacheValid = false
	}
}

// present reports whether anything of the group is on this host. That includes connections that go on behind another owner: what
// keeps others from hearing them is the fence, which goes when the process ends with nothing present.
//
//quorate:rule kept-gone-first
func (s *lifecycle) isPresent() bool { return s.phase != idle || len(s.relay.addrs) > 0 }

// open reports whether the fence may be open.
func (s *lifecycle) isOpen() bool { return s.phase == binding || s.phase == active }

// enter begins a phase and notes the time. become only changes the phase, because what goes on began earlier.
func (s *lifecycle) enterPhase(p phase, now election.Instant) {
	s.since = now
	s.setPhase(p)
}

func (s *lifecycle) setPhase(p phase) {
	s.phase = p
	s.invalidateChunk()
}

// begin opens the group until a deadline.
func (s *lifecycle) openUntil(deadline election.Instant) {
	s.deadline, s.deadlineWrittenAt = deadline, 0
	s.setPhase(binding)
}

// prove notes that a majority has confirmed the present epoch.
func (s *lifecycle) markConfirmed() { s.confirmedEpoch = s.epoch }

// callStale notes that a voter has called the present epoch stale, and reports whether that is new.
func (s *lifecycle) markStale() (changed bool) {
	changed, s.staleEpoch = s.staleEpoch != s.epoch, s.epoch
	return changed
}

// outdated reports whether a voter knows of a newer epoch than the one that was applied here.
//
//quorate:rule shut-when-stale
func (s *lifecycle) isStale() bool { return s.staleEpoch != 0 && s.staleEpoch == s.epoch }

// Touch makes the step look at the group before it ends.
func (s *lifecycle) MarkDirty() {
	s.dirty = true
	s.invalidateChunk()
}

// WakeAt makes a step look at the group at an instant. Zero means never.
func (s *lifecycle) WakeAt(at election.Instant) {
	s.dueAt = core.Earliest(s.dueAt, at)
	s.invalidateChunk()
}

// TickAt sets when one of the virtual routers is due.
func (s *lifecycle) ScheduleTick(at election.Instant) {
	s.routerDueAt = at
	s.invalidateChunk()
}

// look is called when a step begins to look at the group. It forgets when the group was due, because the one who looks finds out when it
// is due again.
func (s *lifecycle) beginAdvance() {
	s.dirty, s.dueAt, s.advanced = false, 0, true
	s.invalidateChunk()
}
