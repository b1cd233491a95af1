package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// IsWorkingVoter reports whether m is a fully functional voter: it is reachable, can write to disk,
// receives from the other nodes, and confirms leases. A voter confirms no leases for a while after
// it starts. Any new condition for counting a vote belongs here.
func IsWorkingVoter(m nodestatus.MemberStatus) bool {
	return m.Voter && m.Alive && m.Ready && m.UnableReason == ""
}

// AreCut reports whether UDP between two nodes is known to fail in at least one direction. The status
// records this only for pairs that include a voter.
func AreCut(a, b nodestatus.MemberStatus) bool {
	return slices.Contains(a.CutVoters, b.Name) || slices.Contains(b.CutVoters, a.Name)
}

// Reaches reports whether, as far as is known, the node from can exchange datagrams with the node to, and
// connect to it.
func Reaches(from, to nodestatus.MemberStatus) bool {
	return !AreCut(from, to) && !slices.Contains(from.UnreachableVoters, to.Name)
}

// SpareVotes returns how many more working voters the node m reaches than a majority requires. If the
// result is negative, m can neither lead nor get a lease.
func SpareVotes(m nodestatus.MemberStatus, members []nodestatus.MemberStatus) int {
	voters := 0
	reached := 0
	for _, o := range members {
		if o.Voter {
			voters++
		}
		if IsWorkingVoter(o) && Reaches(m, o) {
			reached++
		}
	}
	return reached - (voters/2 + 1)
}

// FaultTolerance returns the number of arbitrary voters that can fail while the rest can still
// assign owners. The result is negative if the cluster cannot assign owners now.
//
// Owners are assigned by the leader, and a node can become leader only if it reaches a majority of
// the voters. A node that reaches n voters still reaches a majority after k failures if n-k is a
// majority. Because any k nodes may fail, k+1 such candidates are needed. A node that lacks
// committed log entries is not a candidate, because it cannot win an election, unless a shared witness
// has those entries. Nor is a witness: it holds no VIPs, and a shared witness never leads.
func FaultTolerance(members []nodestatus.MemberStatus) int {
	var margins []int // the spare votes of each node that could become leader
	for _, m := range members {
		if IsWorkingVoter(m) && !m.LacksEntries() && !isWitness(m) {
			margins = append(margins, SpareVotes(m, members))
		}
	}
	slices.SortFunc(margins, func(a, b int) int { return b - a })
	for k, margin := range slices.Backward(margins) {
		if margin >= k {
			return k
		}
	}
	return -1
}

// DescribeTolerance completes a sentence about a cluster, given a positive result of FaultTolerance.
func DescribeTolerance(failures int) string {
	return "tolerates " + humanize.Count(failures, "failure")
}

// withFailed returns a copy of members in which the named node is down.
func withFailed(members []nodestatus.MemberStatus, node string) []nodestatus.MemberStatus {
	return slicesx.Map(members, func(m nodestatus.MemberStatus) nodestatus.MemberStatus {
		m.Alive = m.Alive && m.Name != node
		return m
	})
}
