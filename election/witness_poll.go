package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// A shared witness states a long lease, and the nodes rarely contact it while they can reach each
// other. As soon as another node becomes unreachable, a node polls the witness with every renewal,
// and the witness replies immediately. This file applies that behaviour to failure detection.
// Otherwise the witness's long lease would hide for several seconds that a node has stopped
// receiving.

// ReportedByWitness marks the last report of a node as coming from a witness that reports promptly
// only when polled. Call it after Reported.
func (h *Hearing) ReportedByWitness(from fsm.InstanceID) {
	r := h.reports[from]
	r.polled = true
	h.reports[from] = r
}

// PollAfter returns how long another node must be silent before this node polls the witness. When
// the link between two hosts fails, the leader's first poll must be reported to the other host
// before that host campaigns, so the delay is only slightly longer than a renewal interval.
func (h *Hearing) PollAfter() time.Duration { return h.renew * 5 / 4 }

// Isolated reports whether this node has been listening for a lease and receives from no majority
// of the voters. The other nodes conclude the same from this node's renewals, and consider it lost.
func (h *Hearing) Isolated(now Instant, voters VoterSet) bool {
	receives := func(v fsm.InstanceID) bool { return h.receivesFrom(now, h.self, v, h.maxSilence(v)) }
	return h.MayJudge(now) && !voters.IsZero() && !voters.Most(receives)
}

// maxSilence returns how long a voter may be silent towards a node that needs it for a majority.
// Such a node is polling the witness, so the witness's own long lease does not apply.
func (h *Hearing) maxSilence(voter fsm.InstanceID) time.Duration {
	if h.reports[voter].polled {
		return h.lease
	}
	return h.LeaseOf(voter)
}

// pollDeadline returns when the silence of a voter next matters for polling: for a host, when this
// node has to start polling the witness, and for the witness, when this node becomes isolated. It
// returns zero if there is no such instant.
func (h *Hearing) pollDeadline(now Instant, voter fsm.InstanceID, voters VoterSet) Instant {
	isPolled := func(v fsm.InstanceID) bool { return h.reports[v].polled }
	switch {
	case !slices.ContainsFunc(voters.Voters, isPolled):
		return 0
	case !isPolled(voter):
		return h.lastDatagram[voter].Add(h.PollAfter())
	case h.hasQuorumWithoutWitness(now, voters):
		return 0
	}
	return h.lastRenewal[voter].Add(h.maxSilence(voter))
}

// hasQuorumWithoutWitness reports whether this node receives from a majority of the voters without
// counting any polled witness.
func (h *Hearing) hasQuorumWithoutWitness(now Instant, voters VoterSet) bool {
	return voters.Most(func(v fsm.InstanceID) bool { return !h.reports[v].polled && !h.Silent(now, v) })
}

// reportIsOutdated reports whether a witness's last report carries no information about the voters
// that are now silent, because it is not a reply to the polling that their silence triggered. To a
// node that has stopped receiving, such a report would seem to confirm that the other nodes are
// down.
func (h *Hearing) reportIsOutdated(now Instant, witness fsm.InstanceID, voters VoterSet) bool {
	r := h.reports[witness]
	if !r.polled {
		return false
	}
	for _, v := range voters.Voters {
		if v == h.self || v == witness || h.reportIsRecent(now, v) {
			continue
		}
		last, known := h.reports[v]
		beforePolling := known && r.received.Sub(last.received) < h.PollAfter()
		if beforePolling || now.Sub(r.received) >= h.lease {
			return true
		}
	}
	return false
}
