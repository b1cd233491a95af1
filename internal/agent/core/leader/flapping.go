package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Some faults follow the VIP: a traffic flood overloads whichever host holds it. Replacing the
// owner then does not help, and each failover breaks all connections. The leader detects this in
// two ways, and then gives the owner time to regain its lease:
//
//   - The owner has had heavy packet loss since shortly after it replaced a lost owner.
//   - Several owners in a row, and now this one, were lost right after they took over.
//
// An owner that fails on a healthy network matches neither, and is replaced without delay.

const (
	// heavyLoss is the packet loss that makes an owner's link suspect. An owner keeps its lease at
	// much higher loss, but the estimate needs some seconds to rise.
	heavyLoss = 0.4
	// lossOnsetWindow is how soon after a takeover the loss must begin to be blamed on the VIP.
	lossOnsetWindow = time.Minute
	// An owner that never served for briefTenure without interruption has served only briefly.
	briefTenure = time.Second
	// maxBriefTenures is the number of consecutive brief tenures after which failovers are delayed.
	maxBriefTenures = 3
	// A delayed failover waits for flapDelay. The delay doubles with each further one, at most
	// maxFlapDoublings times.
	flapDelay        = 4 * time.Second
	maxFlapDoublings = 3
	// deadAfter is the silence after which an owner may really have failed. It is then replaced
	// after flapDelay at the latest.
	deadAfter = 3 * time.Second
)

// A flapState tracks the recent failovers of one group.
type flapState struct {
	assignedAt   election.Instant // when the current owner was assigned
	replacedLost bool             // the current owner replaced one that was lost or could not serve
	lossFollowed bool             // heavy loss began soon after that replacement
	servingSince election.Instant // the start of the current owner's latest uninterrupted service
	steady       bool             // the current owner has served for longer than briefTenure
	briefTenures int              // number of consecutive earlier owners that served only briefly
	delays       int              // number of consecutive failovers that were delayed
	delaying     bool             // the replacement of the current owner has been delayed
}

func isFailover(r fsm.Reason) bool { return r == fsm.ReasonLost || r == fsm.ReasonTakeoverTimeout }

// recordOwnerChange updates a group's flapState for a new assignment. It must run before o is
// reset.
func (c *Controller) recordOwnerChange(o *openProgress, reason fsm.Reason) {
	prev := o.flaps
	o.flaps = flapState{assignedAt: c.shared.Now, replacedLost: o.epoch != 0 && isFailover(reason)}
	if !o.flaps.replacedLost {
		return
	}
	if !prev.steady {
		o.flaps.briefTenures = prev.briefTenures
		if reason == fsm.ReasonLost { // isOverdue has its own backoff for owners that cannot serve
			o.flaps.briefTenures++
		}
	}
	// Every node derives the count from elapsed time, because only the leader knows of the delay.
	if c.shared.Since(o.since) >= deadAfter {
		o.flaps.delays = prev.delays + 1
	}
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

// observeOwnerLoss records whether heavy packet loss has followed a group to its owner.
func (c *Controller) observeOwnerLoss(f *flapState, owner fsm.InstanceID) {
	if f.replacedLost && !f.lossFollowed && c.shared.Since(f.assignedAt) < lossOnsetWindow {
		f.lossFollowed = c.hasHeavyLoss(owner)
	}
}

func (c *Controller) hasHeavyLoss(id fsm.InstanceID) bool {
	p := c.shared.Peers[id]
	return p != nil && p.Link.Loss() >= heavyLoss
}

// delaysFailover reports whether the leader should not propose a yet, because the fault appears to
// follow the group from one owner to the next.
func (c *Controller) delaysFailover(a fsm.Assign) bool {
	o := c.openings[a.Group]
	owner := c.shared.GroupOwner(a.Group)
	if o == nil || !isFailover(a.Reason) {
		return false
	}
	f := &o.flaps
	delay := flapDelay
	alive := c.shared.Detector.ReceivedWithin(c.shared.Now, owner, deadAfter)
	if alive {
		delay <<= min(f.delays, maxFlapDoublings)
	}
	if c.shared.Since(o.since) >= delay {
		return false
	}
	lossy := f.lossFollowed && c.hasHeavyLoss(owner) && alive
	circling := f.briefTenures >= maxBriefTenures && !f.steady
	if !lossy && !circling {
		return false
	}
	if !f.delaying {
		f.delaying = true
		c.shared.Log(core.Warn, "delaying failover: the fault moves with the VIP, as a traffic flood does",
			"group", a.Group, "owner", c.shared.NodeName(owner), "for", delay)
	}
	return true
}
