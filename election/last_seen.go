package election

import (
	"time"

	"github.com/quorate/quorate/fsm"
)

// LastSeenByMajority returns the latest time at which a majority of the voters had received a
// renewal from node id, or zero if no such time is known. It combines this node's own observations
// with the latest report of each other voter. A node always counts as receiving from itself.
func (fd *FailureDetector) LastSeenByMajority(now Instant, id fsm.InstanceID, voters VoterSet) Instant {
	return MajorityValue(voters, func(v fsm.InstanceID) (Instant, bool) {
		r, reported := fd.reports[v]
		ago, listed := r.renewalAge[id]
		switch {
		case v == id:
			return now, true
		case v == fd.self:
			return fd.lastRenewal[id], true
		case reported && listed:
			return r.received.Add(-ago), true
		case reported && r.others.receivesFrom(id):
			return r.received, true
		case reported && r.others.Say != 0:
			return r.received.Add(-fd.SilenceTimeout(id)), true
		}
		return 0, false
	})
}

// ReportsReceiving is like Receives, but looks back for the given duration. If receiver is another node,
// its report must still be recent.
func (fd *FailureDetector) ReportsReceiving(now Instant, receiver, sender fsm.InstanceID, within time.Duration) bool {
	return fd.receivesFrom(now, receiver, sender, within)
}
