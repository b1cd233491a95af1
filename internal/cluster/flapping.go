package cluster

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A group flaps after flapFailovers failovers within flapWindow, until it has stayed on one node for
// flapSettleTime. Every node derives that from the replicated event history, so the result survives a
// restart and a change of leader.
const (
	flapFailovers  = 4
	flapWindow     = 5 * time.Minute
	flapSettleTime = 2 * time.Minute
)

// describeFlapping sets VIPStatus.Flapping for the groups that flap at the wall-clock time now.
func describeFlapping(st *fsm.State, s *nodestatus.Status, now time.Time) {
	// This runs for every status, and most of them have no group that has just moved.
	recent := map[string]*moveHistory{}
	for i := range s.VIPs {
		if v := &s.VIPs[i]; v.AssignedFor < flapSettleTime {
			recent[v.Name] = &moveHistory{}
		}
	}
	for _, e := range st.Events {
		if h := recent[e.Group]; h != nil {
			h.add(e)
		}
	}
	for i := range s.VIPs {
		v := &s.VIPs[i]
		if h := recent[v.Name]; h != nil && h.isFlapping() && !hasSettled(v, h.lastMove, now) {
			v.Flapping = h.describe(st)
		}
	}
}

// hasSettled reports whether a group's last move is at least flapSettleTime old, although this node
// applied the group's assignment more recently. The node may have replayed the move after a restart or
// a network partition, so only the wall clock can tell. The exception is the node that took the group
// over in that move. Its peers get the finding from it if their wall clocks differ from the leader's.
func hasSettled(v *nodestatus.VIPStatus, lastMove *fsm.Event, now time.Time) bool {
	if v.TakenOverHere && v.Epoch == lastMove.Index {
		return false
	}
	return now.Sub(lastMove.At).Abs() >= flapSettleTime
}

// A moveHistory follows the events of one group, oldest first.
type moveHistory struct {
	lastMove *fsm.Event // the latest change of owner
	// neverServed is true until the current owner has brought the group up. An owner whose assignment
	// has left the history is taken to have served.
	neverServed bool
	// failure is the move in which a serving owner lost the group, until a node gets the group. With
	// when_all_fail: release, a failover can pass through a time without an owner.
	failure      *fsm.Event
	lastFailover *fsm.Event // the failure behind the last entry of failovers

	elapsed   time.Duration   // from the first move to lastMove
	failovers []time.Duration // the value of elapsed at each failover; limited by fsm.HistoryLength
	// flapCount is the number of entries at the end of failovers that belong to the flapping that lasted
	// at lastMove, or zero.
	flapCount int
}

func (h *moveHistory) add(e *fsm.Event) {
	switch {
	case e.Kind == fsm.EventOwnerResumed:
		h.neverServed = false
	case e.Kind != fsm.EventOwnerChanged:
	case e.From == e.To: // the group's configuration has changed
		h.neverServed = h.neverServed && !e.Opened
	default:
		h.addMove(e)
	}
}

func (h *moveHistory) addMove(e *fsm.Event) {
	if h.lastMove != nil && h.lastMove.To != e.From { // the group was deleted and created again
		*h = moveHistory{}
	}
	if h.lastMove != nil {
		// The stay is negative if the wall clock was set back, or a new leader's clock is behind.
		stay := min(e.At.Sub(h.lastMove.At).Abs(), flapWindow)
		h.elapsed += stay
		if stay >= flapSettleTime {
			h.flapCount = 0
		}
	}
	if !e.From.IsZero() && !h.neverServed && isOwnerFailure(e) {
		h.failure = e
	}
	if h.failure != nil && !e.To.IsZero() {
		if e.To != h.failure.From {
			h.addFailover(h.failure)
		}
		h.failure = nil
	}
	h.lastMove = e
	h.neverServed = !e.Opened
}

func (h *moveHistory) addFailover(failure *fsm.Event) {
	h.lastFailover = failure
	h.failovers = append(h.failovers, h.elapsed)
	switch n := len(h.failovers); {
	case h.isFlapping():
		h.flapCount++
	case n >= flapFailovers && h.period(flapFailovers) < flapWindow:
		h.flapCount = flapFailovers
	}
}

func (h *moveHistory) isFlapping() bool { return h.flapCount > 0 }

// period returns the time that the last n failovers span.
func (h *moveHistory) period(n int) time.Duration {
	last := h.failovers[len(h.failovers)-n:]
	return last[n-1] - last[0]
}

func (h *moveHistory) describe(st *fsm.State) *nodestatus.Flapping {
	from := st.NameOf(h.lastFailover.From)
	return &nodestatus.Flapping{
		Failovers: h.flapCount,
		PeriodMS:  election.Millis(h.period(h.flapCount)),
		From:      from,
		Reason:    h.lastFailover.Reason.String(),
		Cause:     describeFailure(h.lastFailover, from),
	}
}

// isOwnerFailure reports whether a move was caused by a fault of the owner, and not by an operator, a
// preference or a failed start.
func isOwnerFailure(e *fsm.Event) bool {
	_, isFault := failurePhrases[e.Reason]
	return isFault && e.Released != election.UnfitReleasedByOperator.String()
}

// failurePhrases has the reasons that are faults of the owner. Each phrase follows the owner's name.
var failurePhrases = map[fsm.Reason]string{
	fsm.ReasonLost:            "was unreachable",
	fsm.ReasonTakeoverTimeout: "did not renew its lease in time",
	fsm.ReasonUnfit:           "became ineligible",
	fsm.ReasonCheck:           "failed a health check",
	fsm.ReasonNoHealthyNode:   "failed a health check",
	fsm.ReasonNoLAN:           "could not reach the clients' network",
}

// describeFailure says why the owner named from lost a group in the move e. It prefers the owner's own
// report, which arrives a second later, or when that node is back.
func describeFailure(e *fsm.Event, from string) string {
	switch {
	case e.Released != "":
		return from + " had released the group: " + cmp.Or(nodestatus.DescribeReason(e.Released), e.Released)
	case e.Cause.Kind != 0:
		return e.Cause.Describe(from)
	case e.Why == election.UnfitNoAdvertSource.String():
		return from + " lacked an address of its own"
	case e.Why != "":
		return e.Why + " failed on " + from
	}
	return from + " " + failurePhrases[e.Reason]
}
