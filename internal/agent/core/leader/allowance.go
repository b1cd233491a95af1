package leader

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// openTimePerAddress is the time that an owner is given to probe and install one address.
const openTimePerAddress = time.Millisecond

// An openAllowance computes the time that owners get to bring up a group, beyond the usual timeout.
// The parts that visit all groups or peers are rarely needed, so they are computed once, on first use.
// They are never refreshed, so each call of Controller.Inputs creates a new openAllowance.
type openAllowance struct {
	controller *Controller
	openTimes  map[fsm.InstanceID]time.Duration // nil until computed
	maxGrace   time.Duration
	diskWait   time.Duration // how long an owner may still be storing a vote and earlier entries
}

func (c *Controller) newOpenAllowance() *openAllowance {
	return &openAllowance{controller: c, diskWait: protocol.VoteWait(c.shared.SlowestSync())}
}

// openTime returns the time that a node needs for the addresses of the groups that it owns but does
// not serve. The time is significant only with about a thousand addresses. Groups whose lease has
// expired count too: their owner is probably overloaded, and moving them would overload the next.
func (a *openAllowance) openTime(owner fsm.InstanceID) time.Duration {
	a.compute()
	return a.openTimes[owner]
}

// grace returns the longest grace period that any node has reported; see Controller.maxGrace.
func (a *openAllowance) grace() time.Duration {
	a.compute()
	return a.maxGrace
}

func (a *openAllowance) compute() {
	if a.openTimes != nil {
		return
	}
	c := a.controller
	a.maxGrace = c.maxGrace()
	a.openTimes = map[fsm.InstanceID]time.Duration{}
	for i := range c.shared.State.Document.Groups {
		def := &c.shared.State.Document.Groups[i]
		o := c.openings[def.Name]
		if o != nil && (o.openedAt == 0 || c.shared.Since(o.since) > c.shared.Lease) {
			a.openTimes[c.shared.GroupOwner(def.Name)] += time.Duration(len(def.Addresses)) * openTimePerAddress
		}
	}
}
