package forecast

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/votes"
)

// A quorum is the state of the votes after one node has gone. The lists are parallel to world.members.
// Some votes are in doubt, such as that of a node that has just started, so there are two lists. A
// failover is promised only if it works in the worst case, and ruled out only if it fails in the best.
type quorum struct {
	best, worst []nodestatus.MemberStatus
	doubt       nodestatus.Outcome // why the lists differ; zero if they do not
}

func (w *world) quorumWithout(gone fsm.InstanceID) quorum {
	var q quorum
	for _, m := range w.members {
		worst := m.status
		worst.Alive = worst.Alive && m.node.ID != gone
		worst.Ready = worst.Ready && !m.Lossy
		// Of the voters in a majority, one has all committed entries. That is enough unless it cannot lead.
		worst.Lagging = worst.Lagging && w.in.HasSharedWitness
		best := worst
		best.Ready = true
		best.Lagging = false
		isOutdated := m.status.UnableCode == nodestatus.CodeWitnessOutdated
		if w.in.Nodes[m.node.ID].VoterReady && !isOutdated || m.hasFailingDisk() {
			best.UnableReason = "" // a node that only reaches no majority still votes for the nodes that it reaches
		}
		best.UnreachableVoters = nil // established connections may still work
		if q.doubt.Result == "" && diagnose.IsWorkingVoter(best) {
			q.doubt = describeDoubt(m, worst)
		}
		q.best = append(q.best, best)
		q.worst = append(q.worst, worst)
	}
	for i, m := range q.best {
		// A voter that cannot win an election refuses its vote if it happens to have the longest log.
		if diagnose.IsWorkingVoter(m) && diagnose.SpareVotes(m, q.best) < 0 {
			q.worst[i].Ready = false
			if q.doubt.Result == "" {
				q.doubt = unknown(nodestatus.CodeUnreliable, m.Name+" would reach no majority of the voters")
			}
		}
	}
	return q
}

// describeDoubt returns why the vote of m, whose worst case is worst, may not count. The result is zero if
// the vote is certain.
func describeDoubt(m member, worst nodestatus.MemberStatus) nodestatus.Outcome {
	switch {
	case m.Lossy:
		return describeLoss(m)
	case len(worst.UnreachableVoters) > 0:
		return unknown(nodestatus.CodeUnreliable,
			worst.Name+" cannot connect to "+humanize.JoinTruncated(worst.UnreachableVoters)+" over TCP")
	case m.hasFailingDisk():
		return describeDisk(m)
	case worst.UnableReason != "":
		return unknown(nodestatus.CodeUnreliable, worst.Name+" reaches no majority of the voters")
	case !worst.Ready:
		return unknown(nodestatus.CodeSettling, "the vote of "+worst.Name+" does not count yet")
	case worst.Lagging:
		return unknown(nodestatus.CodeSettling, worst.Name+" has not caught up with the Raft log")
	}
	return nodestatus.Outcome{}
}

func describeDisk(m member) nodestatus.Outcome {
	return unknown(nodestatus.CodeUnreliable, m.status.Name+" is not operational: "+m.status.UnableReason)
}

func describeLoss(m member) nodestatus.Outcome {
	return unknown(nodestatus.CodeUnreliable, m.status.Name+" has packet loss to other nodes")
}

// possibleLeaders returns the indexes of the members that could lead if the votes are as in all.
func (w *world) possibleLeaders(all []nodestatus.MemberStatus) (leaders []int) {
	for i, m := range all {
		n, isCurrent := w.in.Nodes[w.members[i].node.ID]
		if isCurrent && !n.NeverLeads && diagnose.IsWorkingVoter(m) && !m.Lagging && diagnose.SpareVotes(m, all) >= 0 {
			leaders = append(leaders, i)
		}
	}
	return leaders
}

// reachesAll reports whether the member with the index i has contact with every node that is left.
func (q *quorum) reachesAll(i int) bool {
	return !slices.ContainsFunc(q.worst, func(m nodestatus.MemberStatus) bool {
		return m.Alive && !diagnose.Reaches(q.worst[i], m)
	})
}

// isTooSmall reports whether the cluster has too few voters to tolerate any failure.
func (q *quorum) isTooSmall() bool { return q.countVoters() < votes.MinTolerant }

func (q *quorum) countVoters() (n int) {
	for _, m := range q.best {
		if m.Voter {
			n++
		}
	}
	return n
}

// describeLoss says why no quorum is left without the node named gone.
func (q *quorum) describeLoss(gone string) string {
	const lost = "the cluster loses its quorum, because "
	if q.isTooSmall() {
		return lost + "it has only " + humanize.Count(q.countVoters(), "voter")
	}
	var working, missing []string
	for _, m := range q.best {
		switch {
		case diagnose.IsWorkingVoter(m):
			working = append(working, m.Name)
		case m.Voter && m.Name != gone:
			missing = append(missing, m.Name)
		}
	}
	if len(working) > q.countVoters()/2 {
		return fmt.Sprintf("%sthe other voters (%s) do not reach each other", lost, humanize.JoinTruncated(working))
	}
	return lost + "it already lacks the vote of " + humanize.JoinTruncated(missing)
}
