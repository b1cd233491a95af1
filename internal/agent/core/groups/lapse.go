package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// reasonLeaseExpired is the reason reported when a group is closed because its lease has expired.
const reasonLeaseExpired = "lease-expired"

// A lapse records that the leader took a group from this node because the node was lost, until the
// node has reported the cause to the event history.
type lapse struct {
	epoch     uint64           // the assignment of the next owner; zero if nothing is to be reported
	deadline  election.Instant // the last deadline of this node's lease
	learnedAt election.Instant
}

// recordLapse is called when the group has left this node, before its timings are reset.
func (g *group) recordLapse() {
	if g.timings.deadline == 0 { // this process never served the group under that assignment
		return
	}
	if e, ok := g.shared.State.NextOwnerChange(g.name, g.timings.epoch); ok && e.Reason == fsm.ReasonLost {
		g.lapse = lapse{epoch: e.Index, deadline: g.timings.deadline, learnedAt: g.shared.Now}
	}
}

// explainLapse returns the cause of a recorded lapse, once. It first waits until the node has been
// back in contact for some renewals, because only then is the length of the interruption known.
func (g *group) explainLapse() (fsm.LeaseLapse, bool) {
	l := g.lapse
	if l.epoch == 0 || g.shared.Since(l.learnedAt) < g.shared.Lease || !g.shared.HasQuorum() {
		return fsm.LeaseLapse{}, false
	}
	g.lapse = lapse{}
	cause := g.groups.voters.CauseOfExpiry(l.deadline)
	if cause.Kind == 0 {
		return fsm.LeaseLapse{}, false
	}
	g.LogForGroup(core.Warn, "the group failed over because "+cause.Describe("this node"),
		"epoch", l.epoch, "cause", cause.Kind.String())
	return fsm.LeaseLapse{Group: g.name, Epoch: l.epoch, Cause: cause}, true
}
