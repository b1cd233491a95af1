package election

import (
	"slices"

	"github.com/quorate/quorate/fsm"
)

// LastHeard returns the latest time at which a majority of the voters had received a renewal from
// node id, or zero if no such time is known. It combines this node's own observations with the
// latest report of each other voter. A node always counts as receiving from itself.
func (h *Hearing) LastHeard(now Instant, id fsm.InstanceID, voters VoterSet) Instant {
	var times []Instant
	for _, v := range voters.Voters {
		r, reported := h.reports[v]
		ago, listed := r.renewalAge[id]
		switch {
		case v == id:
			times = append(times, now)
		case v == h.self:
			times = append(times, h.lastRenewal[id])
		case reported && listed:
			times = append(times, r.received.Add(-ago))
		case reported && r.others.receivesFrom(id):
			times = append(times, r.received)
		case reported && r.others.Say != 0:
			times = append(times, r.received.Add(-h.LeaseOf(id)))
		}
	}
	if n := voters.Majority(); n >= 1 && len(times) >= n {
		slices.Sort(times)
		return times[len(times)-n]
	}
	return 0
}
