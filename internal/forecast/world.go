package forecast

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A world is everything on which the forecasts depend. It omits what changes in a settled cluster, such
// as remaining lease times, so equal worlds are common.
type world struct {
	// in is free of the delays and limits that only postpone a move.
	in      placement.Inputs
	members []member // the nodes, sorted by name, followed by the outgoing voters
	// blind is the outcome for all groups if this node knows too little; otherwise it is zero.
	blind   nodestatus.Outcome
	down    map[string]bool // the groups that are known to be down
	delayed map[string]bool // the groups whose failover would be delayed
	// affinityRoots is the result of fsm.Document.AffinityRoots.
	affinityRoots []int
	checkWeights  map[string]int // the result of fsm.Document.CheckWeights
}

// A member is one node of a world.
type member struct {
	node fsm.Node // zero for a removed node that still has its vote
	// status has only the fields that decide whether the node's vote counts.
	status nodestatus.MemberStatus
	diagnose.Caveats
	// unreported means that the node is running, but this node has no current report from it.
	unreported         bool
	reportsAfterStarts map[string]placement.Report // see afterFailedStarts
}

// hasFailingDisk reports whether the member cannot write to its disk. A full disk may still have room for
// the few writes of a failover, so the member's part in one is unknown.
func (m member) hasFailingDisk() bool { return m.status.UnableCode == nodestatus.CodeDiskFailed }

// cannotStart reports whether the member is known to be unable to run the before_active hook of a group.
func (m member) cannotStart(group string) bool {
	_, found := slices.BinarySearch(m.Unstartable, group)
	return found
}

func newWorld(s *nodestatus.Status, in *placement.Inputs) *world {
	w := &world{in: *in, blind: whyBlind(s, in), affinityRoots: in.State.Document.AffinityRoots()}
	w.checkWeights = in.State.Document.CheckWeights()
	w.in.Nodes = maps.Clone(in.Nodes)
	w.in.ConfigPending = false
	w.in.PeerAhead = false
	w.in.AwaitsChecks = nil
	w.in.Delayed = nil
	w.in.Proposed = nil
	w.in.Opening = nil
	w.in.Limits = placement.NoLimits
	for group := range in.Delayed {
		mapsx.Set(&w.delayed, group, true)
	}
	for _, m := range s.Members {
		node, _ := in.State.NodeByName(m.Name)
		w.addMember(s, node, m)
	}
	for _, m := range s.OutgoingVoters {
		w.addMember(s, fsm.Node{}, m)
	}
	if w.blind.Result == "" {
		w.blind = w.whyErratic()
	}
	for i := range s.VIPs {
		if v := &s.VIPs[i]; s.IsDown(v) {
			mapsx.Set(&w.down, v.Name, true)
		}
	}
	return w
}

func (w *world) addMember(s *nodestatus.Status, node fsm.Node, m nodestatus.MemberStatus) {
	n, isCurrent := w.in.Nodes[node.ID]
	added := member{
		node: node,
		status: nodestatus.MemberStatus{
			Name:              m.Name,
			Role:              m.Role,
			Voter:             m.Voter,
			Alive:             m.Alive && !n.Stopping,
			Ready:             m.Ready,
			Lagging:           m.LacksEntries(),
			UnableReason:      m.UnableReason,
			UnableCode:        m.UnableCode,
			UnreachableVoters: m.UnreachableVoters,
			CutVoters:         m.CutVoters,
		},
		Caveats:    diagnose.CaveatsOf(s, m),
		unreported: isCurrent && m.Alive && !n.Stopping && m.UnableReason == "" && (!n.Recent || n.LacksConfig),
	}
	added.Lossy = added.Lossy || n.HeavyLoss
	added.reportsAfterStarts = afterFailedStarts(n.Reports, added)
	if added.unreported {
		n.Outdated = true
		w.in.Nodes[node.ID] = n
	}
	w.members = append(w.members, added)
}

// afterFailedStarts returns the reports of m as they will be once it has tried to start the groups whose
// before_active hook it cannot run. The decision that counts is the one after those attempts.
func afterFailedStarts(reports map[string]placement.Report, m member) map[string]placement.Report {
	if len(m.Unstartable) > 0 {
		reports = maps.Clone(reports)
	}
	for _, group := range m.Unstartable {
		if r := reports[group]; eligibility.Of(r.Unfit).Effect < eligibility.Failing {
			r.Unfit = election.UnfitBackoff
			mapsx.Set(&reports, group, r)
		}
	}
	return reports
}

// whyBlind returns an unknown outcome if this node cannot make any forecast, and otherwise zero.
func whyBlind(s *nodestatus.Status, in *placement.Inputs) nodestatus.Outcome {
	if !s.Quorum {
		return unknown(nodestatus.CodeLacksReports, s.Node+" has no quorum")
	}
	if in.Uninformed {
		return unknown(nodestatus.CodeSettling, s.Node+" has yet to learn which nodes are alive")
	}
	for _, m := range s.Members {
		node, _ := in.State.NodeByName(m.Name)
		switch {
		case in.Nodes[node.ID].SeenElsewhere:
			return unknown(nodestatus.CodeLacksReports, "the reports of "+m.Name+" do not reach "+s.Node)
		case in.Nodes[node.ID].RecentlyCut:
			return unknown(nodestatus.CodeSettling, m.Name+" has just lost contact with "+humanize.JoinTruncated(m.CutVoters))
		case m.Name == s.Node && m.Lagging:
			return unknown(nodestatus.CodeSettling, s.Node+" has not caught up with the Raft log")
		}
	}
	return nodestatus.Outcome{}
}

// whyErratic returns an unknown outcome if some nodes seem to be out of contact while others measure packet
// loss. Contact over a lossy path comes and goes, so the present state says little.
func (w *world) whyErratic() nodestatus.Outcome {
	lossy, hasLoss := slicesx.Find(w.members, func(m member) bool { return m.Lossy && m.status.Alive })
	lacksContact := func(m member) bool {
		return !m.status.Alive || len(m.status.CutVoters) > 0 || m.status.UnableReason != ""
	}
	if hasLoss && slices.ContainsFunc(w.members, lacksContact) {
		return describeLoss(lossy)
	}
	return nodestatus.Outcome{}
}

func unknown(code nodestatus.Code, reason string) nodestatus.Outcome {
	return nodestatus.Outcome{Result: nodestatus.ResultUnknown, Code: code, Reason: reason}
}

// countHosts returns the number of nodes that are not witnesses.
func (w *world) countHosts() (hosts int) {
	for _, m := range w.members {
		if m.node.Role == fsm.Member {
			hosts++
		}
	}
	return hosts
}
