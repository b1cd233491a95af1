package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/pace"
)

// Some faults follow the VIP: a traffic flood overloads whichever host holds it. Replacing the
// owner then does not help, and each failover breaks all connections. The leader gives an owner time
// to regain its lease only if earlier owners had the same trouble:
//
//   - A recent owner was lost with heavy packet loss, and this one has had heavy loss since soon
//     afterwards. Each node reports its loss to the best majority, so one bad link does not count.
//   - Several owners in a row, and now this one, were lost right after they took over.
//
// Any other owner is replaced without delay.

const (
	// lossFollowWindow is how soon after a takeover the loss must have left the earlier owner and
	// reached the new one to be blamed on the VIP.
	lossFollowWindow = time.Minute
	// An owner that never served for briefTenure without interruption has served only briefly.
	briefTenure = time.Second
	// maxBriefTenures is the number of consecutive brief tenures after which failovers are delayed.
	maxBriefTenures = 3
	// deadAfter is the silence after which an owner may really have failed. It is then replaced
	// after flapBackoff.First at the latest.
	deadAfter = 3 * time.Second
)

// flapBackoff is how long consecutive delayed failovers wait.
var flapBackoff = pace.Backoff{First: 4 * time.Second, Max: 32 * time.Second}

// A flapState tracks the recent failovers of one group.
type flapState struct {
	owner        fsm.InstanceID
	servingSince election.Instant // the start of the current owner's latest uninterrupted service
	steady       bool             // the current owner has served for longer than briefTenure
	briefTenures int              // number of consecutive earlier owners that served only briefly
	delays       int              // number of consecutive failovers that were delayed
	delaying     bool             // the replacement of the current owner has been delayed
}

// recordOwnerChange updates a group's flapState for the new assignment a. It must run before o is
// reset.
func (c *Controller) recordOwnerChange(o *openProgress, a fsm.Assignment) {
	prev := o.flaps
	next := flapState{owner: a.Owner}
	if !prev.owner.IsZero() && placement.IsFailover(a.Reason) {
		if !prev.steady {
			next.briefTenures = prev.briefTenures
			if a.Reason == fsm.ReasonLost { // isOverdue has its own backoff for owners that cannot serve
				next.briefTenures++
			}
		}
		// Every node derives the count from the evidence, so that a new leader continues with it.
		if prev.isCircling() || c.lossHasFollowed(o) {
			next.delays = prev.delays + 1
		}
	}
	o.flaps = next
}

// recordServing records a report that the owner is serving the group. It must run before o.since is
// updated.
func (c *Controller) recordServing(o *openProgress) {
	f := &o.flaps
	if f.servingSince == 0 || c.shared.Since(o.since) >= c.shared.Lease {
		f.servingSince = c.shared.Now
	}
	f.steady = f.steady || c.shared.Since(f.servingSince) >= briefTenure
}

func (f *flapState) isCircling() bool { return f.briefTenures >= maxBriefTenures && !f.steady }

// lossHasFollowed reports whether heavy packet loss has moved with a group from a recent owner to the
// current one.
func (c *Controller) lossHasFollowed(o *openProgress) bool {
	f := &o.flaps
	windowEnd := o.assignedAt.Add(lossFollowWindow)
	if !c.hasHeavyLoss(f.owner) || c.troubles[f.owner].lossSince >= windowEnd {
		return false
	}
	for id, failure := range o.failed {
		isRecent := id != f.owner && o.assignedAt.Sub(failure.last) < lossFollowWindow
		if until := c.troubles[id].lossUntil; isRecent && until >= failure.last && until < windowEnd {
			return true
		}
	}
	return false
}

// failoverDelay returns the delay that applies to a failover of the group now, because the fault appears
// to follow the group from one owner to the next. It returns zero if there is none, or if it is over.
func (c *Controller) failoverDelay(o *openProgress) time.Duration {
	f := &o.flaps
	if !f.isCircling() && len(o.failed) == 0 {
		return 0
	}
	alive := c.shared.HadDatagramWithin(f.owner, deadAfter)
	if !f.isCircling() && !(alive && c.lossHasFollowed(o)) {
		return 0
	}
	delay := flapBackoff.First
	if alive {
		delay = flapBackoff.Delay(f.delays)
	}
	if c.shared.Since(o.since) >= delay {
		return 0
	}
	return delay
}

// logDelays logs each failover that is delayed, once for each owner.
func (c *Controller) logDelays(in *placement.Inputs, withheld []placement.Withheld) {
	for _, w := range withheld {
		if w.Objection != placement.FaultFollows {
			continue
		}
		if f := &c.openings[w.Group].flaps; !f.delaying {
			f.delaying = true
			c.shared.Log(core.Warn, "delaying failover: the fault moves with the VIP, as a traffic flood does",
				"group", w.Group, "owner", c.shared.NodeName(f.owner), "for", in.Delayed[w.Group])
		}
	}
}
