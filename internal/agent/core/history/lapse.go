package history

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Reasons for which a group is closed without a fault of this host.
const (
	ReasonLeaseExpired = "lease-expired"
	ReasonStale        = "stale" // a voter knows a newer assignment
)

// A lapse records that the leader took a group from this node because the node was lost, until the
// node has reported the cause to the event history.
type lapse struct {
	epoch     uint64           // the assignment of the next owner; zero if nothing is to be reported
	deadline  election.Instant // the last deadline of this node's lease
	learnedAt election.Instant
}

// NeedsUpdate reports whether Update must be called again even if nothing happens to the group.
func (g *Group) NeedsUpdate() bool { return g.lapse.epoch != 0 }

// recordLapse is called when the group has left this node, before its timings are reset.
func (g *Group) recordLapse() {
	if g.timings.deadline == 0 { // this process never served the group under that assignment
		return
	}
	if e, ok := g.shared.State.NextOwnerChange(g.name, g.timings.epoch); ok && e.Reason == fsm.ReasonLost {
		g.lapse = lapse{epoch: e.Index, deadline: g.timings.deadline, learnedAt: g.shared.Now}
	}
}

// explainLapse reports the cause of a recorded lapse, once. It first waits until the node has been
// back in contact for some renewals, because only then is the length of the interruption known.
func (g *Group) explainLapse() {
	l := g.lapse
	if l.epoch == 0 || g.shared.Since(l.learnedAt) < g.shared.Lease || !g.shared.HasQuorum() {
		return
	}
	g.lapse = lapse{}
	cause := g.recorder.causeOfExpiry(l.deadline)
	if cause.Kind == 0 {
		return
	}
	g.shared.Log(core.Warn, "the group failed over because "+cause.Describe("this node"),
		"group", g.name, "epoch", l.epoch, "cause", cause.Kind.String())
	g.recorder.AddTimings(fsm.Report{Lapsed: []fsm.LeaseLapse{{Group: g.name, Epoch: l.epoch, Cause: cause}}})
}
