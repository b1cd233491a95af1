package lan

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// minReturnInterval is the time within which the returns of a port count as one. After one repair the
// peers' hellos arrive over a whole interval, and an event for each would use up the core's allowance of
// repeated announcements. It is the shortest time between two hellos, so a delayed event needs no wakeup.
const minReturnInterval = hello.Interval - hello.MaxEarlySend

// A returnTracker notices when a LAN, or a path on it, becomes reachable. The port's state alone does
// not show that: a port stays reachable on a LAN that has split, as long as any host replies.
type returnTracker struct {
	pending    bool // a return has not been reported yet
	reportedAt election.Instant
}

// recordPairing records that two-way hellos with a peer have begun, or have resumed after a gap.
func (r *returnTracker) recordPairing() { r.pending = true }

func (r *returnTracker) recordStateChange(from, to hello.State) {
	if !core.IsLANReached(from) && core.IsLANReached(to) {
		r.pending = true
	}
}

// takeEvent reports whether an event is due, and if so, considers it posted.
func (r *returnTracker) takeEvent(now election.Instant) bool {
	tooSoon := r.reportedAt != 0 && now.Sub(r.reportedAt) < minReturnInterval
	if !r.pending || tooSoon {
		return false
	}
	r.pending = false
	r.reportedAt = now
	return true
}
