// Package leader does the leader's work for its cluster. It names an owner for each group, lets nodes join, vote and
// leave, and checks what an operator asks for. Every node keeps watch as if it were the leader, so that a new leader
// can decide at once.
package leader

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Duties has what a node needs for the leader's work. Every node collects it, so that a new leader does not have to
// begin by waiting.
type Controller struct {
	*core.NodeState
	Local     LocalHost // this node's own host
	Members   membership
	Admission admission

	lastNoop     noopPlacement               // the last time that everything was well where it was
	proposed     map[string]election.Instant // by group, since when an Assign is on its way
	openings     map[string]*openProgress
	lastHandOver election.Instant // when another node was last asked to lead

	lastCampaign election.Instant
	CampaignAt   election.Instant

	readySince election.Instant // since when a majority of the voters confirms leases; zero if none does

	documentIndex     uint64           // the index at which the present document was applied
	DocumentAppliedAt election.Instant // when the present document was applied
	newChecks         bool             // the present document has a new check
	peerAheadSince    election.Instant // since when another node has applied more than the leader; zero if none has

	// broken has, for each node and group, when the node was last seen to be unfit for the group. Every node keeps
	// that, so that as a new leader it can say for how long another node has been fit.
	lastIneligible map[eligibilityKey]election.Instant

	timings         pendingTimings                      // what is to be reported to the history
	releaseProposed map[fsm.InstanceID]election.Instant // by node, since when a LetGo is on its way
}

// opening says how far the present owner of a group is with opening it.
type openProgress struct {
	epoch    uint64
	since    election.Instant // the owner's time to open the group counts from here
	openedAt election.Instant // since when it has been seen to be open in this epoch; zero if it has not
	attempts int              // how many owners in a row did not open it
	failed   map[fsm.InstanceID]openFailure
}

// A failure counts how often a node was named owner without opening the group, and says when that last happened.
type openFailure struct {
	count int
	last  election.Instant
}

// counts reports whether the node is still passed over because of its failures. It is for two seconds after the first
// one, and twice as long after each further one. So a node that was repaired gets its group back.
func (f openFailure) isBackingOff(now election.Instant) bool {
	return f.count > 0 && now.Sub(f.last) < time.Second<<min(f.count, 9)
}

// forgiven is the number of leases for which a node must hold a group before its failures are forgotten. Without that,
// a node that holds the group for a moment and then fails would get it back again and again.
const failureResetLeases = 10

const (
	// proposalPatience is the time after which an Assign that was not answered is proposed again. Doing it twice does
	// no harm, because an Assign only applies to the epoch that it names.
	proposalTimeout = 2 * time.Second
	// proposalRetry is the time after which an Assign that failed is proposed again.
	proposalRetryDelay = 250 * time.Millisecond
)

// Own is this node's own host. It tells the leader what renewals tell about the other nodes.
type LocalHost interface {
	// StateOf returns what the renewal says about a group.
	GroupReport(group string) election.GroupState
	// CauseOf tells people why this host cannot hold a group, or should not be chosen. It is empty if there is nothing.
	IneligibleReason(group string) string
	GracePeriod() time.Duration
	// Proven reports whether everything that is open here has the confirmation of a majority.
	AllConfirmed() bool
}

// New returns the duties of a node that has not heard of a leader yet.
func New(s *core.NodeState) *Controller {
	return &Controller{
		NodeState:       s,
		proposed:        map[string]election.Instant{},
		openings:        map[string]*openProgress{},
		Admission:       newAdmission(s),
		lastIneligible:  map[eligibilityKey]election.Instant{},
		timings:         pendingTimings{proposed: map[string]proposal{}},
		Members:         membership{NodeState: s, nonvoter: map[fsm.InstanceID]bool{}, removed: map[fsm.InstanceID]bool{}},
		releaseProposed: map[fsm.InstanceID]election.Instant{},
	}
}

// Opened notes that the owner holds the group, or would if there were no better router outside.
func (lc *Controller) OnGroupOpened(group string, epoch uint64) {
	o := lc.openings[group]
	if o == nil || o.epoch != epoch {
		return
	}
	o.since, o.attempts = lc.Now, 0
	if o.openedAt == 0 {
		o.openedAt = lc.Now
		lc.Admission.recordOpened(lc.GroupOwner(group))
	}
	if len(o.failed) > 0 && lc.Since(o.openedAt) >= failureResetLeases*lc.Lease {
		delete(o.failed, lc.GroupOwner(group))
	}
}

// passedOn notes that a group has a new owner. If the last owner was never seen to have it open, that counts as a
// failure.
func (lc *Controller) onOwnerChanged(o *openProgress, group string, a fsm.Assignment) {
	failedToOpen := a.Reason == fsm.ReasonNotOpen || a.Reason == fsm.ReasonUnfit && o.epoch != 0 && o.openedAt == 0
	if e, known := lc.State.Change(group, a.Epoch); known && failedToOpen {
		o.failed[e.From] = openFailure{o.failed[e.From].count + 1, lc.Now}
	}
	if a.Reason == fsm.ReasonNotOpen {
		o.attempts++
	}
	o.epoch, o.since, o.openedAt = a.Epoch, lc.Now, 0
}

// NewLeader takes from Raft which node leads. If there is none, the last leader is remembered, because its loss is the
// reason to campaign.
func (lc *Controller) OnLeaderChanged(ev core.LeaderChanged) {
	if ev.ID.IsZero() {
		lc.Leader.Self = false
		return
	}
	if ev.ID != lc.Leader.ID || ev.Term != lc.Leader.Term {
		lc.Log(core.Info, "raft leader", "leader", lc.NodeName(ev.ID), "term", ev.Term, "self", ev.Self)
		lc.peerAheadSince = 0
		clear(lc.proposed)
		clear(lc.releaseProposed)           // which was proposed in the last term
		lc.Admission.window = initialWindow // a new leader does not know yet what the nodes can do
		lc.Members.resetTerm()
	}
	lc.Leader = ev
	lc.Members.RecordTermCommit()
	lc.Decide()
}

// Decide does the leader's work. It is called when anything has changed, and at each tick.
func (lc *Controller) Decide() {
	lc.observeOpenings()
	if !lc.Leader.Self || !lc.State.Formed() || !lc.CanDetectFailures(lc.Now) {
		return // a node that hears no majority may itself be the one that was away
	}
	if !lc.Detector.Audible(lc.Now, lc.VoterLog.Last) {
		return // a lost owner would be no worse off than this node, so the groups would only go from one to the other and back
	}
	v, configPending, tooEarly := lc.View(), lc.isConfigPending(), lc.areChecksPending() || lc.isPeerAhead()
	for id, n := range v.Nodes { // that can be over by the next tick
		if !n.Alive {
			lc.MarkIneligible(id)
		}
	}
	if configPending {
		clearCheckResults(&v)
	}
	v.Pending = v.Pending || tooEarly
	for name := range lc.proposed {
		v.Pending = v.Pending || lc.isAssignInFlight(name)
	}
	moves := slices.DeleteFunc(lc.place(v), func(a fsm.Assign) bool { // these can wait; made now, a second move might soon follow
		return (configPending || tooEarly) && a.Reason.Serves() || configPending && lc.GroupOwner(a.Group).IsZero()
	})
	for _, a := range lc.admit(moves) {
		lc.proposed[a.Group] = lc.Now
		lc.Log(core.Info, "assigning", "group", a.Group, "from", lc.NodeName(lc.GroupOwner(a.Group)),
			"to", lc.NodeName(a.Owner), "reason", a.Reason.String())
		lc.recordDecisionTimes(&a)
		lc.Emit(core.Propose{Command: fsm.Command{Assign: &a}})
	}
	lc.proposeReleased()
	lc.Members.changeMembers()
}

// underWay reports whether an Assign for the group was proposed and has no answer yet.
func (lc *Controller) isAssignInFlight(group string) bool {
	at, ok := lc.proposed[group]
	return ok && lc.Since(at) < proposalTimeout
}

// observeOpenings keeps track of how long each owner has had to open its group.
func (lc *Controller) observeOpenings() {
	switch {
	case !lc.hasReadyQuorum():
		lc.readySince = 0
	case lc.readySince == 0:
		lc.readySince = lc.Now
	}
	if !lc.Detector.MayJudge(lc.Now) {
		lc.Admission.responsiveSince = lc.Now
	}
	for name, a := range lc.State.Assignments {
		o := lc.openings[name]
		if o == nil {
			o = &openProgress{failed: map[fsm.InstanceID]openFailure{}}
			lc.openings[name] = o
		}
		if o.epoch != a.Epoch {
			lc.onOwnerChanged(o, name, a)
			delete(lc.proposed, name)
		}
		if lc.isBlockedByHolder(name) {
			o.since = lc.Now
		}
		if a.Owner == lc.Self.ID {
			if s := lc.Local.GroupReport(name); s.Phase == election.PhaseOpen || s.Phase == election.PhaseYielded {
				lc.OnGroupOpened(name, a.Epoch)
			}
		}
	}
	if len(lc.openings) > len(lc.State.Assignments) {
		maps.DeleteFunc(lc.openings, func(name string, _ *openProgress) bool {
			_, still := lc.State.Assignments[name]
			return !still
		})
	}
}

// votersReady reports whether a majority of the voters says that it confirms leases.
func (lc *Controller) hasReadyQuorum() bool {
	return lc.VoterLog.Last.Most(func(id fsm.InstanceID) bool {
		if id == lc.Self.ID {
			return lc.Voter.Ready(lc.Now)
		}
		return lc.Peer(id).Health.VoterReady && lc.ReceivesFrom(id)
	})
}

// overdue reports whether the owner should have opened the group by now. It has three leases and openTime for that.
// After each failure in a row the three leases double. As long as the owner opens one group after the other, each of them only
// waits for its turn. And while this node was too late to judge others, it cannot have heard what they have opened.
//
// This finds an owner whose questions arrive while the answers do not reach it. The time doubles so that the group does
// not go round when no node reaches a majority. If only this node does not hear the owner, the group may well be open,
// and then the word of those nodes counts that hear it.
func (lc *Controller) isOverdue(group string, owner fsm.InstanceID, o *openProgress, openTime time.Duration) bool {
	if lc.readySince == 0 {
		return false
	}
	waited := lc.Since(max(o.since, lc.readySince, lc.Admission.responsiveSince, lc.Admission.lastOpened[owner]))
	if !lc.ReceivesFrom(owner) {
		waited = lc.reportedDowntime(group, o.epoch)
	}
	lease := lc.Detector.LeaseOf(owner)
	timeout := election.NotOpenLeases * lease << min(o.attempts, 6)
	return waited > timeout && waited > timeout+openTime+max(0, lc.maxGrace()-lease)
}

// toldDark returns for how long the group has not been open, as the nodes say that hear its owner. It is zero if none
// says so.
func (lc *Controller) reportedDowntime(group string, epoch uint64) (longest time.Duration) {
	for id, p := range lc.Peers {
		if report, ok := p.NotServing[group]; ok && report.Epoch == epoch && lc.ReceivesFrom(id) {
			longest = max(longest, report.Since)
		}
	}
	return longest
}

// Committed takes the result of a proposal.
func (lc *Controller) OnProposed(ev core.Proposed) {
	if e := ev.Command.Enrol; e != nil && ev.Err != nil {
		lc.Log(core.Warn, "the node's entry was not committed; it is tried again", "node", e.Node.Name, "error", ev.Err)
	}
	if r := ev.Command.Report; r != nil {
		lc.onReportProposed(r, ev.Err)
	}
	if l := ev.Command.LetGo; l != nil {
		lc.onReleaseProposed(l, ev.Err)
	}
	a := ev.Command.Assign
	if a == nil || ev.Err == nil {
		return // an Assign is under way until its state is applied here: see observeOpenings
	}
	delete(lc.proposed, a.Group)
	if !errors.Is(ev.Err, fsm.ErrStale) {
		lc.proposed[a.Group] = lc.Now.Add(proposalRetryDelay - proposalTimeout)
		lc.Log(core.Warn, "the assignment was not committed", "group", a.Group, "to", lc.NodeName(a.Owner), "error", ev.Err)
	}
}

// Move checks a move by hand and returns the command for it.
func (lc *Controller) Move(group, node string) (none fsm.Command, _ error) {
	if _, ok := lc.State.Document.Group(group); !ok {
		return none, fsm.UnknownGroup(lc.State.Document, group)
	}
	n, err := lc.nodeByName(node)
	if err != nil {
		return none, err
	}
	v := lc.nodeView(n.ID)
	a := lc.State.Assignments[group]
	switch {
	case n.Role != fsm.Member:
		return none, fmt.Errorf("node %s is a %s and never holds a VIP", node, n.Role)
	case a.Owner == n.ID:
		return none, fmt.Errorf("group %s is on %s already", group, node)
	case !v.Alive && !lc.ReceivesFrom(n.ID):
		return none, fmt.Errorf("node %s is not heard by a majority", node)
	case !v.Alive: // by this node it is, and the others may hear it in a moment
		return none, transientError{fmt.Errorf("node %s is not heard by a majority", node)}
	case v.Stopping:
		return none, fmt.Errorf("node %s is stopping", node)
	case lc.UnableReason(lc.Now, n.ID) != "":
		return none, transientError{fmt.Errorf("node %s could not do its part: %s", node, lc.UnableReason(lc.Now, n.ID))}
	case lc.State.Drained[n.ID]:
		return none, fmt.Errorf("node %s is drained: `quorate undrain %s` first", node, node)
	case fsm.Score(lc.State, fsm.View{}, group, n.ID) == 0:
		return none, fmt.Errorf("node %s has priority 0 for group %s: it is never to hold it", node, group)
	case v.Unfit[group], v.Failing[group]:
		return none, transientError{fmt.Errorf("node %s cannot hold group %s: %s; `quorate explain %[2]s` says more", node, group, lc.LastReport(n.ID, group).Unfit)}
	}
	return fsm.Command{Assign: &fsm.Assign{Group: group, Owner: n.ID, Seen: a.Epoch, Reason: fsm.ReasonMove}}, nil
}

// Says returns what a node has said last about a group.
func (lc *Controller) LastReport(id fsm.InstanceID, group string) core.GroupReport {
	if id == lc.Self.ID {
		return core.GroupReport{GroupState: lc.Local.GroupReport(group), ReceivedAt: lc.Now}
	}
	return lc.Peer(id).Groups[group]
}

// Campaign makes this node stand for election when the leader is lost and it is this node's turn.
func (lc *Controller) MaybeCampaign() {
	lc.CampaignAt = 0
	at, ok := lc.Detector.CampaignTurn(lc.Now, lc.Leader.ID, lc.VoterLog.Last, lc.IsWitness, lc.lastCampaign)
	if !ok || lc.Stopping || lc.IsSelfRemoved() {
		return
	}
	if lc.Now < at {
		lc.CampaignAt = at
		return
	}
	lc.lastCampaign = lc.Now
	lc.Log(core.Info, "campaigning: no majority hears the leader", "leader", lc.NodeName(lc.Leader.ID))
	lc.Emit(core.Campaign{})
}

// DiskFailed notes whether Raft's disk takes writes. A leader whose disk hangs would stay the leader for ever and
// commit nothing (hashicorp/raft #503), so it hands over the leadership.
func (lc *Controller) OnDiskHealthChanged(ev core.DiskHealthChanged) {
	lc.DiskErr = ev.Err
	lc.RenewSoon() // the others are to know
	lc.SetProblem("the disk under data_dir does not take writes", ev.Err)
	if ev.Err != nil {
		lc.MaybeHandOver()
	}
}

// longestGrace returns the longest grace that any node has stated. The next owner may have to wait for it. Up to the
// length of a lease, the usual patience with an owner covers it.
func (lc *Controller) maxGrace() time.Duration {
	longest := lc.Local.GracePeriod()
	for _, p := range lc.Peers {
		longest = max(longest, p.Grace)
	}
	return longest
}
