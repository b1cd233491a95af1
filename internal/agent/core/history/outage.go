package history

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// An outage lasts from the latest instant at which a node is known to have served the group until
// the new owner's first announcement. Every node tracks that instant on its own clock, from lease
// datagrams and regardless of how much of the log it has applied. A missed datagram can only make
// the result longer, so the result is an upper bound whatever the reason for the change of owner.

// maxUnexplainedLeases is by how many leases an outage without a reported start may exceed its
// phases. Beyond that, this node was probably out of contact with an owner that was still serving.
// The same limit applies to how long an owner may report PhaseYielded; see onUnexplainedYield.
const maxUnexplainedLeases = 3

// A serviceRecord is the latest evidence that a node served a group.
type serviceRecord struct {
	node  fsm.InstanceID
	at    election.Instant // on this node's clock; zero if there is no evidence
	epoch uint64           // the latest assignment that is known to have been served
	ended bool             // the node stated that it stopped then, and no owner has yielded for long since
}

// A yieldRecord describes the reports of PhaseYielded under one assignment, made while this node
// received no external adverts.
type yieldRecord struct {
	since  election.Instant // the first report, on this node's clock
	latest serviceRecord
}

// A ServiceEnd describes an active group at the instant at which this node closes it.
type ServiceEnd struct {
	Epoch uint64 // the latest for which a majority confirmed the lease
	// The lease deadline, and when it was last written to the fence.
	Deadline, DeadlineWrittenAt election.Instant
	// Until when the client LANs are known to have been reachable, and the addresses installed.
	ReachableUntil, InstalledUntil election.Instant
}

// OnPeerGroups records which groups a peer serves, from a renewal whose list of groups has been
// expanded.
//
// An owner reports PhaseYielded if a VRRP router outside the cluster serves the group, but also if
// no host does, such as while the owner listens for adverts after a restart. The phase therefore counts
// as service only if hasExternalActive is true for the group.
func (r *Recorder) OnPeerGroups(renewal election.Renewal, hasExternalActive func(group string) bool) {
	sentAt := r.localTime(renewal.From, renewal.Stamp)
	for _, s := range renewal.Groups {
		if s.Phase != election.PhaseServing && s.Phase != election.PhaseYielded {
			continue
		}
		g := r.groups[s.Group]
		report := serviceRecord{node: renewal.From, at: sentAt, epoch: s.Epoch}
		switch {
		case g == nil, sentAt <= g.lastServed.at:
		case s.Phase == election.PhaseServing, hasExternalActive(s.Group):
			g.lastServed = report
		default:
			g.onUnexplainedYield(report)
		}
	}
}

// onUnexplainedYield records a report of PhaseYielded for which this node knows of no external router.
// After a short time, the owner has probably just waited. After a long one, it may have yielded to a
// router whose unicast adverts do not reach this node, so the end of service is no longer certain.
func (g *Group) onUnexplainedYield(report serviceRecord) {
	y := &g.yield
	if report.at <= y.latest.at {
		return
	}
	if report.epoch != y.latest.epoch || y.latest.at < g.lastServed.at {
		y.since = report.at
	}
	y.latest = report
	if report.at.Sub(y.since) > maxUnexplainedLeases*g.shared.Lease {
		g.lastServed.ended = false
	}
}

// OnPeerRelease records when a peer stopped serving groups. That overrides the peer's own renewals,
// because a node notices only after some seconds that it has lost its LAN.
func (r *Recorder) OnPeerRelease(release election.Release) {
	for _, released := range release.Groups {
		g := r.groups[released.Group]
		if g == nil || released.ServedUntil == 0 {
			continue
		}
		until := r.localTime(release.From, election.Timestamp{Boot: release.Boot, At: released.ServedUntil})
		if g.lastServed.node == release.From || until > g.lastServed.at {
			g.lastServed = serviceRecord{node: release.From, at: until, epoch: g.lastServed.epoch, ended: true}
		}
	}
}

// OnTimeLost is called when a majority of the voters shows that this node's clock has stood still.
// Earlier instants are then useless for measuring an outage.
func (r *Recorder) OnTimeLost() { r.lostTimeAt = r.shared.Now }

// OnServiceEnded is called when this node closes an active group. It returns until when the group is
// known to have been served.
func (g *Group) OnServiceEnded(end ServiceEnd) election.Instant {
	// A node can get a group long after it has lost the LAN, and the previous owner served until then.
	reachableUntil := max(end.ReachableUntil, g.lastServed.at)
	until := min(g.shared.Now, g.earliestCutoff(end), reachableUntil, end.InstalledUntil)
	if g.timings.firstOpenPending { // nothing was announced, so the previous outage has not ended
		until = min(until, g.lastServed.at)
	}
	if until > g.lastServed.at {
		g.lastServed = serviceRecord{node: g.shared.Self.ID, at: until, epoch: end.Epoch, ended: true}
	}
	return until
}

// earliestCutoff returns the earliest time at which the kernel can stop serving the group by itself.
// The fence closes a tenth early to allow for clock slewing, and its clock can also run a tenth fast.
func (g *Group) earliestCutoff(end ServiceEnd) election.Instant {
	remaining := min(g.shared.Lease, end.Deadline.Sub(end.DeadlineWrittenAt))
	margin := max(0, remaining) / 5
	if g.shared.LifetimeFence {
		margin += time.Second // address lifetimes are whole seconds
	}
	return end.Deadline.Add(-margin)
}

// measureOutage returns an upper bound on the outage that this node's takeover has just ended. If this
// node has no useful one, it returns false and the part of the outage after an owner last yielded, if any.
func (g *Group) measureOutage() (time.Duration, bool) {
	outage, known := g.outageSince(g.lastServed)
	if !known && g.yield.latest.at > g.lastServed.at {
		outage, _ = g.outageSince(g.yield.latest)
	}
	return outage, known
}

// outageSince returns the time since the given record, or false if a node may have served the group later.
func (g *Group) outageSince(last serviceRecord) (time.Duration, bool) {
	if last.at == 0 || last.at < g.recorder.lostTimeAt { // no evidence, or the clock has stood still since
		return 0, false
	}
	outage := g.shared.Since(last.at)
	if last.ended && !g.wasServedBetween(last.epoch, g.timings.epoch) {
		return outage, true
	}
	e, ok := g.shared.State.OwnerChange(g.name, g.timings.epoch)
	if !ok || e.Reason == fsm.ReasonNoLAN { // the renewals of an owner without a LAN prove nothing
		return 0, false
	}
	phases := e.Before + e.Phases.Detected + e.Phases.Elected + g.shared.Since(g.timings.assignedAt)
	if outage > phases+maxUnexplainedLeases*g.shared.Lease {
		return 0, false
	}
	return outage, true
}

// OutageDuration returns for how long a group that is down has not been served, or zero if this node
// did not see the outage begin.
func (r *Recorder) OutageDuration(now election.Instant, group string) time.Duration {
	g := r.groups[group]
	if g == nil || !g.sawOutageBegin(now) {
		return 0
	}
	return max(0, now.Sub(g.lastServed.at))
}

// sawOutageBegin reports whether lastServed is the start of the current outage. It is not if the
// group was served later while this node was out of contact with the owner.
func (g *Group) sawOutageBegin(now election.Instant) bool {
	last := g.lastServed
	current := g.assignment()
	switch {
	case last.at == 0, last.at < g.recorder.lostTimeAt, g.wasServedBetween(last.epoch, current.Epoch+1):
		return false
	case last.ended:
		return true
	case last.epoch != current.Epoch:
		_, known := g.outageSince(last)
		return known
	}
	// The owner has fallen silent, or keeps reporting PhaseYielded.
	isSilent := now.Sub(last.at) >= g.shared.Lease
	lastSeen := g.shared.Detector.LastSeenByMajority(now, last.node, g.shared.VoterLog.Last)
	return isSilent && lastSeen.Sub(last.at) <= maxUnexplainedLeases*g.shared.Lease
}

// wasServedBetween reports whether the history shows that an owner brought the group up after the
// assignment with the given epoch, and before the one with the epoch end.
func (g *Group) wasServedBetween(epoch, end uint64) bool {
	for {
		e, ok := g.shared.State.NextOwnerChange(g.name, epoch)
		if !ok || e.Index >= end {
			return false
		}
		if e.Opened {
			return true
		}
		epoch = e.Index
	}
}
