package leader

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/pace"
)

// Decide visits every group. While hundreds of groups come up or move, nearly every event is a
// reason to call it, and the event loop would have no time left to renew leases. Such events call
// DecidePaced, which limits the share of the loop's time that decisions take. The reaction to a lost
// node is never delayed.

// decisionBurst is the number of decisions that may follow each other at once after an idle period.
// A change of owner takes three.
const decisionBurst = 4

// A decisionPacer is the rate limiter of DecidePaced.
type decisionPacer struct {
	limiter pace.Limiter[election.Instant]
	dueAt   election.Instant // when the postponed decision is due; zero if there is none
	// The nodes that were lost at the time of the last decision. It is recorded only while the rate
	// limit applies.
	lost []fsm.InstanceID
}

// decisionCost returns the time that one decision is charged.
func (c *Controller) decisionCost() time.Duration {
	return c.shared.PassCost(len(c.shared.State.Document.Groups))
}

// chargeDecision records that a decision is being made, which also replaces a postponed one.
func (c *Controller) chargeDecision() {
	c.pacer.dueAt = 0
	cost := c.decisionCost()
	if cost == 0 {
		c.pacer.limiter = pace.Limiter[election.Instant]{}
		return
	}
	c.pacer.limiter.Charge(c.shared.Now, cost)
	maxDebt := 2 * decisionBurst * cost // decisions that bypass the limit must not block others for long
	c.pacer.limiter.CapDebt(c.shared.Now, maxDebt)
	c.pacer.lost = c.lostNodes()
}

// lostNodes returns the nodes whose groups this node would reassign now if it were the leader.
func (c *Controller) lostNodes() (lost []fsm.InstanceID) {
	if !c.shared.CanDetectFailures(c.shared.Now) {
		return nil
	}
	for _, n := range c.shared.Nodes() {
		if !c.shared.IsAlive(n.ID) {
			lost = append(lost, n.ID)
		}
	}
	return lost
}

// DecideSoon is like DecidePaced, for an event that may make room for groups that are waiting to fail
// over. The rate limit does not apply while there are such groups and the event loop has time.
func (c *Controller) DecideSoon() {
	if c.shared.Leader.Self && c.Admission.failoverWaiting && !c.shared.IsSaturated() {
		c.Decide()
		return
	}
	c.DecidePaced()
}

// DecidePaced calls Decide as soon as the rate limit allows, which is usually at once, and no later
// than the next tick. The limit does not apply if a node has been lost since the last decision.
func (c *Controller) DecidePaced() {
	allowedAt := c.pacer.limiter.AllowedAt(decisionBurst, c.decisionCost())
	if c.shared.Now < allowedAt && slices.Equal(c.pacer.lost, c.lostNodes()) {
		c.pacer.dueAt = allowedAt
		return
	}
	c.Decide()
}

// NextDecisionAt returns when the caller must call Decide because DecidePaced has postponed a
// decision, or zero if it has not.
func (c *Controller) NextDecisionAt() election.Instant { return c.pacer.dueAt }
