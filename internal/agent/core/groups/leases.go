package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file is this host's side of the leases: what this node asks for, the answers, and which groups it has let go.

// voters are told which groups this host has let go.
type voterNotifier interface {
	Release([]election.GroupRelease)
	// Void makes all questions void that were asked until now.
	InvalidateRequests()
}

// States returns what the renewal says about the groups: those that this node asks for, and those that it cannot hold.
func (h *Groups) GroupReports() []election.GroupState {
	if h.SharedWitness { // nodes of earlier versions take no renewal of such a witness that names groups
		return nil
	}
	var out []election.GroupState
	if !h.AllGroupsIdle() { // otherwise there is seldom anything to say
		out = make([]election.GroupState, 0, len(h.byName))
	}
	for _, g := range h.all() {
		s := g.renewalState()
		if s.Phase != election.PhaseIdle || s.Unfit != 0 || s.Adjust != 0 {
			out = append(out, s)
		}
		if dark, ok := h.ownerNotServingState(g); ok {
			out = append(out, dark)
		}
	}
	return out
}

// StateOf returns what the renewal says about a group, and CauseOf tells people why this host cannot hold it.
func (h *Groups) GroupReport(name string) (s election.GroupState) {
	if g := h.byName[name]; g != nil {
		s = g.renewalState()
	}
	return s
}

func (h *Groups) IneligibleReason(name string) (cause string) {
	if g := h.byName[name]; g != nil {
		cause = g.ineligibleDetail()
	}
	return cause
}

func (g *groupView) renewalState() election.GroupState {
	s := election.GroupState{Group: g.name, Epoch: g.epoch, Phase: election.PhaseIdle, Since: g.Since(g.since)}
	s.Unfit, s.Adjust = g.eligibility()
	switch {
	case !g.needsLease(), g.phase == waiting && g.groups.isolated:
	case g.phase == active:
		s.Phase, s.Since = election.PhaseOpen, g.openDuration()
	case g.hasYielded():
		s.Phase = election.PhaseYielded
	default:
		s.Phase = election.PhaseWaiting
	}
	return s
}

// WatchIsolation suspends the lease requests of the groups that are not open while this node receives
// from no majority, and releases those groups. If only the inbound direction has failed, the voters
// would otherwise keep granting leases that this node cannot use, and the next owner would have to
// wait for a second lease to expire.
func (h *Groups) WatchIsolation() {
	isolated := h.Detector.Isolated(h.Now, h.VoterLog.Last)
	if isolated == h.isolated {
		return
	}
	h.isolated = isolated
	h.RenewSoon()
	if !isolated {
		h.WatchQuorum() // before a group reopens, so that its active hook runs only once
		return
	}
	for _, g := range h.all() {
		if nothingInstalled := g.phase == waiting && g.prestaged.gen == 0; nothingInstalled {
			g.releaseLease()
		}
	}
}

// heardDark reports a group whose owner is heard, but has not had the group open for a lease.
func (h *Groups) ownerNotServingState(g *group) (election.GroupState, bool) {
	owner := g.assignment().Owner
	reported := h.Peer(owner).Groups[g.name]
	since := reported.Since + h.Since(reported.ReceivedAt)
	notServing := reported.Phase == election.PhaseWaiting || reported.Phase == election.PhaseIdle && reported.Unfit != 0
	if !notServing || reported.Epoch != g.epoch || since < h.Lease || !h.ReceivesFrom(owner) {
		return election.GroupState{}, false
	}
	return election.GroupState{Group: g.name, Epoch: g.epoch, Phase: election.PhaseDark, Since: since}, true
}

// Answered takes the answer of a voter, which may be this node's own.
func (h *Groups) HandleReply(a election.Answer) {
	for _, ga := range a.Groups {
		if g := h.byName[ga.Group]; g != nil {
			if g.lease.isReplyRelevant(a, ga) || len(g.joining.addrs) > 0 {
				g.MarkDirty()
			}
			g.lease.onReply(a, ga)
		}
	}
}

// RepeatReleases sends each release again for one lease, with its own stamp. A datagram can be lost, and a voter that missed it
// would make others wait.
func (h *Groups) RepeatReleases() {
	for _, g := range h.all() {
		if g.lease.releasedAt != 0 && h.Now < g.lease.repeatUntil {
			h.pendingReleases = append(h.pendingReleases, &g.lease)
		}
	}
	h.flushReleases()
}

// tellFreed tells the voters which groups were let go.
func (h *Groups) flushReleases() {
	var releases []election.GroupRelease
	for _, g := range h.pendingReleases {
		releases = append(releases, election.GroupRelease{Group: g.name, At: g.releaseStamp()})
	}
	h.pendingReleases = nil
	if len(releases) > 0 && h.PreviousRun.MayRelease() {
		h.voters.Release(releases)
	}
}

// HeardOpen notes that another node has the group open. So its addresses need no probe.
func (h *Groups) OnPeerGroupOpen(s election.GroupState) {
	if g := h.byName[s.Group]; g != nil && s.HoldsAll() {
		g.resolved.conflictFree = true
	}
}

// HeardRelease makes this node ask again at once for the groups for which it waits, because the last answers still speak of the
// old owner.
func (h *Groups) OnPeerRelease(r election.Release) {
	for _, released := range r.Groups {
		if g := h.byName[released.Group]; g != nil && g.phase == waiting {
			h.RenewSoon()
		}
	}
	h.forEachMatching((*lifecycle).isPresent, func(g *group) { // an address that joins an open group may have been in another one
		if g.isOpen() && g.confirmedEpoch != g.epoch {
			h.RenewSoon()
		}
	})
}

// ToldUntil returns until when this node itself has to repeat the releases of the groups that it has let go since an instant.
func (h *Groups) RepeatReleasesUntil(since election.Instant, repeatFor time.Duration) (until election.Instant) {
	for _, g := range h.byName {
		if at := g.lease.releasedAt; at >= since {
			until = max(until, min(g.lease.repeatUntil, at.Add(repeatFor)))
		}
	}
	return until
}

// HeardOfGroup takes what another node says about a group, as far as it matters before the next tick. If that node knows a newer
// epoch, this one stops holding the group without proof.
func (h *Groups) OnPeerGroupState(s election.GroupState) {
	g := h.byName[s.Group]
	if g != nil && g.lease.unconfirmedSince != 0 && s.Epoch > g.epoch && g.markStale() {
		g.MarkDirty()
		g.LogForGroup(core.Warn, "another node knows a newer epoch of a group that is held without proof", "epoch", g.epoch, "newer", s.Epoch)
	}
}

// Proven reports whether everything that is open here has the confirmation of a majority. What an earlier process left open may
// have been held without it.
//
//quorate:rule held-on-over
func (h *Groups) AllConfirmed() bool {
	return h.PreviousRun.Done && h.PreviousRun.MayRelease() && !h.Now.Before(h.lastUnconfirmedDeadline.Add(h.GracePeriod()))
}

// StatedGrace returns what this node tells the voters: how long after its deadline the last frame can leave. The slowest device
// with groups decides.
//
//quorate:rule queue-stated
func (h *Groups) GracePeriod() time.Duration {
	maxDelay := election.GraceBPF
	for _, g := range h.groupTable.all() {
		if !g.lease.isQueueDelayTooLong() {
			maxDelay = max(maxDelay, g.lease.queueDelay.For)
		}
	}
	return h.graceFor(maxDelay)
}

// graceFor returns the grace for a wait in the queues. The fence's own grace contains election.GraceBPF for that, and a longer
// wait replaces this part.
func (h *Groups) graceFor(wait time.Duration) time.Duration {
	return h.Grace + max(0, wait-election.GraceBPF)
}
