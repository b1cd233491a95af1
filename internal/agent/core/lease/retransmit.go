package lease

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A lease covers only four regular renewals, which is too few on a lossy network. A node therefore
// sends extra renewals to individual peers in three cases:
//
//   - Unconfirmed: it requests leases, and no majority has confirmed its last renewal in time.
//   - Missed by the peer: the peer's renewal shows that the peer has missed one of this node's,
//     or that its clock has stood still.
//   - Missed by this node: a voter's renewal is overdue. The extra renewal shows that to the voter,
//     which responds under the previous rule.
//
// The first rule keeps the lease. The other two keep the owner from reporting that it receives from
// no majority, for which the leader would replace it.
//
// An extra renewal is an ordinary one with a new stamp. To the peers that are left out it is
// equivalent to a lost datagram, so retransmission has no effect on safety. Extra renewals go only
// to peers that have received from this node within two leases, and so end soon after a failure.

// maxRetransmits is the maximum number of extra renewals per renewal interval that one rule sends
// to one peer. At the default lease that is one every 5 ms.
const maxRetransmits = 12

// A peerPath holds this node's knowledge of the network path to one peer.
type peerPath struct {
	meter election.LinkMeter
	jumps jumpMeter
	// The peer seems to have been paused with its clock stopped, and was sent no renewal since.
	needsStamp bool
	// replyTime is the smoothed time that the peer takes to reply to a renewal, or zero if unknown.
	replyTime time.Duration
	lastSent  election.Instant
	// lastDelivered is the latest time at which the peer is known to have received a renewal.
	lastDelivered election.Instant
	lastConfirmed election.Instant // the stamp of the newest renewal that the peer confirmed
	// The peer's last reply confirmed no group, so repeating the request would not help.
	refused bool
}

// lastMutualContact returns the latest time at which renewals are known to have passed both ways.
func (p *peerPath) lastMutualContact() election.Instant {
	return min(p.meter.LastReceived(), p.lastDelivered)
}

// A retransmitter tracks which peers need an extra renewal.
type retransmitter struct {
	paths map[fsm.InstanceID]*peerPath
	// missedBy holds the peers that have reported a missed renewal and were sent none since.
	missedBy map[fsm.InstanceID]bool
	// requestedSince is when this node first requested leases for its current list of groups, or
	// zero if it requests none.
	requestedSince election.Instant
	dueAt          election.Instant // when the next extra renewal is due; zero if none is planned
}

func (m *Manager) pathTo(id fsm.InstanceID) *peerPath {
	p := m.retransmit.paths[id]
	if p == nil {
		p = &peerPath{}
		m.retransmit.paths[id] = p
	}
	return p
}

// ForgetRemovedPeers drops the path state of nodes that have left the cluster and have no vote.
func (m *Manager) ForgetRemovedPeers() {
	maps.DeleteFunc(m.retransmit.paths, func(id fsm.InstanceID, _ *peerPath) bool {
		_, isMember := m.shared.State.Nodes[id]
		return !isMember && !m.shared.VoterLog.MayVote(id)
	})
}

// recordRequest records whether the renewal that is about to be sent requests leases, and whether
// its list of groups differs from the previous one.
func (r *retransmitter) recordRequest(now election.Instant, wantsLease, newList bool) {
	switch {
	case !wantsLease:
		r.requestedSince = 0
	case newList, r.requestedSince == 0:
		r.requestedSince = now
	}
}

// recordSent records that a renewal is being sent to a peer.
func (m *Manager) recordSent(id fsm.InstanceID) {
	p := m.pathTo(id)
	p.lastSent = m.shared.Now
	p.needsStamp = false
	p.meter.OnSent()
	delete(m.retransmit.missedBy, id)
}

// recordReply updates the path to a voter from its expanded reply.
func (m *Manager) recordReply(a election.Answer) {
	if a.Echo.Boot != m.shared.Boot || a.Echo.At > m.shared.Now {
		return
	}
	p := m.pathTo(a.From)
	p.lastDelivered = max(p.lastDelivered, a.Echo.At)
	confirms := slices.ContainsFunc(a.Groups, func(g election.GroupAnswer) bool {
		return g.Verdict == election.VerdictConfirmed
	})
	p.refused = len(a.Groups) > 0 && !confirms
	if confirms && a.Echo.At > p.lastConfirmed {
		p.lastConfirmed = a.Echo.At
		p.replyTime = election.SmoothRTT(p.replyTime, m.shared.Since(a.Echo.At))
		p.jumps.recordRoundTrip(m.shared.Since(a.Echo.At))
	}
}

// OnOutdatedRenewal updates the path to a peer from a renewal that AcceptRenewal has not accepted.
func (m *Manager) OnOutdatedRenewal(r election.Renewal) {
	m.pathTo(r.From).meter.OnOutdated(r, m.shared.Self.ID)
}

// OnPeerRenewal updates the path to a peer from a renewal that AcceptRenewal has accepted.
func (m *Manager) OnPeerRenewal(r election.Renewal) {
	p := m.pathTo(r.From)
	p.meter.OnReceived(m.shared.Now, r, m.shared.Self.ID, m.shared.Detector.SilenceTimeout(r.From))
	age := r.ContactAge(m.shared.Self.ID)
	if age < 0 {
		return
	}
	p.lastDelivered = max(p.lastDelivered, m.shared.Now.Add(-age))
	if age > m.shared.RenewalOverdue() || p.needsStamp {
		m.retransmit.missedBy[r.From] = true
	} else {
		delete(m.retransmit.missedBy, r.From)
	}
}

// LinkQuality returns the packet loss and round-trip time between this node and a peer, for
// display. Only voters have measurements.
func (m *Manager) LinkQuality(id fsm.InstanceID) (election.LinkQuality, bool) {
	if p := m.retransmit.paths[id]; p != nil {
		return p.meter.SustainedQuality()
	}
	return election.LinkQuality{}, false
}

// linkCounters returns the counters from which the voters measure their links to this node.
func (m *Manager) linkCounters() (counters []election.LinkCounters) {
	for _, id := range m.shared.VoterLog.Last.Voters {
		if p := m.retransmit.paths[id]; p != nil && p.meter.LastReceived() != 0 {
			counters = append(counters, p.meter.Counters(m.shared.Now, id))
		}
	}
	return counters
}

// Retransmit sends the extra renewals that are due, and reports whether it sent any. It must run at
// the end of every step, because it also updates NextRetransmitAt.
func (m *Manager) Retransmit() bool {
	due := m.planRetransmits()
	if len(due) == 0 {
		return false
	}
	m.renew(due)
	m.planRetransmits()
	return true
}

// NextRetransmitAt returns when the next extra renewal is due, or zero if none is planned.
func (m *Manager) NextRetransmitAt() election.Instant { return m.retransmit.dueAt }

// planRetransmits returns the peers that need an extra renewal now, and schedules the next one.
func (m *Manager) planRetransmits() (due []fsm.InstanceID) {
	r := &m.retransmit
	r.dueAt = 0
	// A shared witness never retransmits. The members poll it, and it answers with a renewal of its own; see
	// EchoRenewal.
	if !m.shared.State.Formed() || m.isPolled() {
		return nil
	}
	unconfirmed := m.firstUnconfirmed()
	// Building a renewal takes time for each group, so the limit applies to all peers together.
	earliest := m.limiter.nextRetransmit(m.lastStamp)
	plan := func(id fsm.InstanceID) {
		at := m.retransmitTime(id, unconfirmed)
		switch {
		case at == 0:
		case max(at, earliest) <= m.shared.Now:
			due = append(due, id)
		default:
			r.dueAt = core.Earliest(r.dueAt, max(at, earliest))
		}
	}
	for _, id := range m.shared.VoterLog.Last.Voters {
		plan(id)
	}
	for id := range r.missedBy {
		if !m.shared.VoterLog.Last.Has(id) {
			plan(id)
		}
	}
	return due
}

// retransmitPace returns the time between two extra renewals to a peer, and how long to wait for a
// reply before sending the first. Both grow with the peer's usual reply time. A distant peer thus
// gets at most two extra renewals per round trip, and a reply may take one and a half times as long
// as usual before it causes any.
func (m *Manager) retransmitPace(p *peerPath, isPolled bool) (interval, replyTimeout time.Duration) {
	minInterval := max(m.shared.RenewInterval/maxRetransmits, time.Millisecond)
	interval = max(minInterval, p.replyTime/2)
	replyTimeout = 2*minInterval + p.replyTime*3/2
	if isPolled { // it serves many clusters, and is needed only if the other voters fail
		minPolled := m.shared.RenewInterval / 2
		return max(interval, minPolled), max(replyTimeout, minPolled)
	}
	return interval, replyTimeout
}

// voterOverdue returns how long a voter may be silent before this node sends it an extra renewal.
// This node knows the voter's lease, but not its renewal interval. It assumes the default, a
// quarter of the lease, and waits for one and a half such intervals.
func (m *Manager) voterOverdue(id fsm.InstanceID) time.Duration {
	return m.shared.Detector.SilenceTimeout(id) * 3 / 8
}

// retransmitTime returns when a peer needs an extra renewal, or zero if it needs none. unconfirmed
// is the result of firstUnconfirmed.
func (m *Manager) retransmitTime(id fsm.InstanceID, unconfirmed election.Instant) (at election.Instant) {
	p := m.retransmit.paths[id]
	node, isMember := m.shared.State.Nodes[id]
	if p == nil || !isMember || isWitness(node) && (m.hasBeenStranded() || m.isOffering()) {
		return 0
	}
	isVoter := m.shared.VoterLog.Last.Has(id)
	isPolled := m.wantsFewRenewals(node)
	interval, replyTimeout := m.retransmitPace(p, isPolled)
	if isVoter && unconfirmed != 0 && !p.refused && p.lastConfirmed < unconfirmed {
		at = max(unconfirmed.Add(replyTimeout), p.lastSent.Add(interval))
	}
	if !isPolled && m.retransmit.missedBy[id] {
		// Half the interval lets this node respond to each extra renewal of the peer.
		at = core.Earliest(at, p.lastSent.Add(interval/2))
	}
	if !isPolled && isVoter && m.shared.IsVoterOrOwner(m.shared.Self.ID) {
		overdueAt := p.meter.LastReceived().Add(m.voterOverdue(id))
		at = core.Earliest(at, max(overdueAt, p.lastSent.Add(2*interval)))
	}
	if p.lastDelivered == 0 || max(at, m.shared.Now).Sub(p.lastDelivered) > m.shared.LongSilence(id) {
		return 0
	}
	return at
}

// firstUnconfirmed returns the time from which this node waits for a majority to confirm a lease
// request. That is when it sent the oldest request that is still unconfirmed. If all are confirmed,
// it is when the next regular renewal is due. The result is zero if this node requests no lease.
func (m *Manager) firstUnconfirmed() election.Instant {
	since := m.retransmit.requestedSince
	if since == 0 {
		return 0
	}
	confirmed := m.majorityTime(func(p *peerPath) election.Instant { return p.lastConfirmed })
	if confirmed < since {
		return since
	}
	return confirmed.Add(m.shared.RenewInterval)
}

// LastDelivered returns the latest time at which a majority of the voters is known to have received
// a renewal from this node.
func (m *Manager) LastDelivered() election.Instant {
	return m.majorityTime(func(p *peerPath) election.Instant { return p.lastDelivered })
}

// majorityTime returns the latest instant that a majority of the voters has reached or passed,
// according to timeOf. This node counts with the current time.
func (m *Manager) majorityTime(timeOf func(*peerPath) election.Instant) election.Instant {
	return election.MajorityValue(m.shared.VoterLog.Last, func(id fsm.InstanceID) (election.Instant, bool) {
		if id == m.shared.Self.ID {
			return m.shared.Now, true
		}
		if p := m.retransmit.paths[id]; p != nil {
			return timeOf(p), true
		}
		return 0, true
	})
}
