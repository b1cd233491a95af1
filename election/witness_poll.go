package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// A shared witness (one process that votes in many clusters) uses a long lease, and the nodes
// rarely contact it while they can reach each other. As soon as another node becomes unreachable, a
// node polls the witness: it sends it every renewal, and the witness replies immediately. This file
// makes failure detection expect those prompt replies. Otherwise the witness's long lease would
// hide for several seconds that a node has stopped receiving.

// MarkWitnessReport marks the report just passed to RecordReport as coming from a witness that
// replies to every poll. Do not call it for a witness that renews only on its own schedule.
func (fd *FailureDetector) MarkWitnessReport(from fsm.InstanceID) {
	r := fd.reports[from]
	r.polled = true
	fd.reports[from] = r
	fd.sawPolled = true
}

// WitnessPollDelay returns how long another node must be silent before this node starts polling the
// witness. The delay is only slightly longer than a renewal interval: when the link between the
// leader and another host fails, that host must learn from the witness that the leader is still
// polling, before it starts an election.
func (fd *FailureDetector) WitnessPollDelay() time.Duration { return protocol.OverdueAfter(fd.renew) }

// Isolated reports whether this node has been listening for at least one lease period and does not
// receive from a majority of the voters. The other nodes conclude the same from this node's
// renewals, and consider it lost.
func (fd *FailureDetector) Isolated(now Instant, voters VoterSet) bool {
	responsive := func(v fsm.InstanceID) bool { return fd.IsResponsive(now, v) }
	return fd.CanDeclareLost(now) && !voters.IsZero() && !voters.MajorityMatches(responsive)
}

// IsResponsive reports whether a voter's renewals arrive as often as they should while this node
// needs its vote. Unlike Unreachable, it expects a shared witness to reply to every poll.
func (fd *FailureDetector) IsResponsive(now Instant, voter fsm.InstanceID) bool {
	return fd.receivesFrom(now, fd.self, voter, fd.maxSilence(voter))
}

// maxSilence returns how long a voter can be silent before it counts as unreachable for a node that
// needs it for a majority. Such a node is polling the witness, so for a witness the result is this
// node's lease, not the witness's own long one.
func (fd *FailureDetector) maxSilence(voter fsm.InstanceID) time.Duration {
	if fd.sawPolled && fd.reports[voter].polled {
		return fd.lease
	}
	return fd.SilenceTimeout(voter)
}

// pollDeadline returns the time at which a voter's continued silence takes effect. For an ordinary
// voter, that is when this node must start polling the witness. For the witness, it is when this
// node loses contact with a majority. It returns zero if there is no such time.
func (fd *FailureDetector) pollDeadline(now Instant, voter fsm.InstanceID, voters VoterSet) Instant {
	isPolled := func(v fsm.InstanceID) bool { return fd.reports[v].polled }
	switch {
	case !fd.sawPolled, !slices.ContainsFunc(voters.Voters, isPolled):
		return 0
	case !isPolled(voter):
		return fd.lastDatagram[voter].Add(fd.WitnessPollDelay())
	case fd.hasQuorumWithoutWitness(now, voters):
		return 0
	}
	return fd.lastRenewal[voter].Add(fd.maxSilence(voter))
}

// hasQuorumWithoutWitness reports whether this node receives messages from a majority of the
// voters, not counting a shared witness.
func (fd *FailureDetector) hasQuorumWithoutWitness(now Instant, voters VoterSet) bool {
	return voters.MajorityMatches(func(v fsm.InstanceID) bool { return !fd.reports[v].polled && !fd.Unreachable(now, v) })
}

// reportIsOutdated reports whether the witness's last reachability report is too old to say
// anything about the voters that are now silent. This node starts polling the witness when a voter
// falls silent, and only a reply to those polls is recent enough. Otherwise a node that has itself
// stopped receiving would take an old report as confirmation that the other nodes are down.
func (fd *FailureDetector) reportIsOutdated(now Instant, witness fsm.InstanceID, voters VoterSet) bool {
	r := fd.reports[witness]
	if !r.polled {
		return false
	}
	for _, v := range voters.Voters {
		if v == fd.self || v == witness || fd.reportIsRecent(now, v) {
			continue
		}
		last, known := fd.reports[v]
		beforePolling := known && r.received.Sub(last.received) < fd.WitnessPollDelay()
		if beforePolling || now.Sub(r.received) >= fd.lease {
			return true
		}
	}
	return false
}
