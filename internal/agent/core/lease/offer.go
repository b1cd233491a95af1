package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
)

// A host that is cut off from the other hosts beside a shared witness cannot give up a single group:
// the witness relays no reports, so the other host can only find the whole host lost. A host that serves
// only some of its groups, or fails a health check, therefore makes an offer. It withholds its renewals
// from the witness for one probe interval, in which the other host takes the groups for which it is
// eligible. The rest keep their assignments, and this host resumes them after the offer.
//
// The other host must lead and commit to take a group, and from then on the witness has entries that this
// host lacks. A group can therefore come back during the cut only if the witness keeps a backlog.
//
// The leader also makes an offer if the cut has kept an assignment from the other host. That host then
// takes over the leadership, and finds the assignment in the backlog.
//
// An offer interrupts the groups that are served, and this host does not learn its outcome. Each group
// therefore causes at most one offer until the hosts have been in contact again.

// An offerState tracks the offers since this host last had contact with another host.
type offerState struct {
	dueSince election.Instant // since when there is a reason for an offer; zero if there is none
	until    election.Instant // the end of the last offer
	groups   map[string]bool  // the groups that have caused an offer
	// This host has not led throughout, so the other host may know more than it last reported.
	wasFollower bool
}

// isOffering reports whether an offer is in progress.
func (m *Manager) isOffering() bool { return m.shared.Now < m.witness.offer.until }

// updateOffer starts an offer if one is due. groups are the states in the next renewal.
func (m *Manager) updateOffer(groups []election.GroupState) {
	o := &m.witness.offer
	if !m.isCutFromHosts() {
		*o = offerState{}
		return
	}
	o.wasFollower = o.wasFollower || !m.shared.Leader.Self
	reasons := append(m.groupsToOffer(groups), m.undeliveredGroups()...)
	if len(reasons) == 0 || m.isOffering() {
		o.dueSince = 0
		return
	}
	if o.dueSince == 0 {
		o.dueSince = m.shared.Now
	}
	if m.shared.Since(o.dueSince) < m.offerDelay() {
		return
	}
	o.until = m.shared.Now.Add(m.probeInterval())
	if o.groups == nil {
		o.groups = map[string]bool{}
	}
	for _, name := range reasons {
		o.groups[name] = true
	}
}

// leaderOfferLeases is the leader's offerDelay in leases: one for the other host's own delay, one
// for that host to look lost, and one to spare.
const leaderOfferLeases = 3

// offerDelay returns how long a reason for an offer must last. Simultaneous offers would cancel each
// other, so the leader waits until an offer of the other host would have made that host look lost.
func (m *Manager) offerDelay() time.Duration {
	if m.shared.Leader.Self {
		return leaderOfferLeases * m.shared.Lease
	}
	return m.shared.Lease
}

// groupsToOffer returns the groups of this host that another host would serve better, and that have
// caused no offer yet. It returns none if this host requests no lease, and so has nothing to lose by
// withholding its renewals for good; see isStranded.
func (m *Manager) groupsToOffer(groups []election.GroupState) (names []string) {
	if !slices.ContainsFunc(groups, election.GroupState.RequestsLease) || !m.sharedWitnessReachesAnotherHost() {
		return nil
	}
	for _, g := range groups {
		if m.witness.offer.groups[g.Group] || !m.isUnservable(g) && !failsHealthCheck(g) {
			continue
		}
		if m.shared.AnyOtherNode(func(n fsm.Node) bool { return m.couldTakeOver(n.ID) && m.wouldServeBetter(n.ID, g) }) {
			names = append(names, g.Group)
		}
	}
	return names
}

// undeliveredGroups returns the groups that this leader has assigned to a host that lacks the assignment and
// could take over, if they have caused no offer yet. Such a group stays there only if the leader cannot take
// it back, for example because the leader is drained.
func (m *Manager) undeliveredGroups() (names []string) {
	s := m.shared
	if m.witness.offer.wasFollower || !s.CanCatchUpFromWitness(s.Self.ID) {
		return nil
	}
	for _, g := range s.State.Document.Groups {
		a := s.State.Assignments[g.Name]
		isUndelivered := a.Owner != s.Self.ID && s.Peer(a.Owner).Applied < a.Epoch
		if isUndelivered && !m.witness.offer.groups[g.Name] && m.couldTakeOver(a.Owner) {
			names = append(names, g.Name)
		}
	}
	return names
}

// failsHealthCheck reports whether this host serves the group with the state g despite a failure that
// would justify a move.
func failsHealthCheck(g election.GroupState) bool {
	isFailing := g.Unfit == election.UnfitCheckFailed || g.Unfit == election.UnfitBackoff
	return g.Phase == election.PhaseServing && isFailing && g.Checks.Trend != election.TrendUnsettled
}

// couldTakeOver reports whether a host is alive, and could win the witness's vote as far as its last
// report shows. It cannot if this host, as the leader, has committed further entries that the witness
// does not keep for it.
func (m *Manager) couldTakeOver(id fsm.InstanceID) bool {
	s := m.shared
	peer := s.Peer(id)
	lacksEntries := s.Leader.Self && peer.Applied < s.State.Index && !s.CanCatchUpFromWitness(id)
	return peer.Health.VoterReady && !lacksEntries && s.ReachesMajority(s.Now, id)
}

// wouldServeBetter reports whether, by its last report, a host is a better owner for the group of which
// own is this host's state, and has not taken that group already.
func (m *Manager) wouldServeBetter(id fsm.InstanceID, own election.GroupState) bool {
	report := m.shared.Peer(id).Groups[own.Group]
	def := m.shared.Group(own.Group)
	isAllowed := def != nil && eligibility.IsAllowed(m.shared.State, m.shared.State.Nodes[id], def)
	if !isAllowed || report.Checks.OtherRole || report.Epoch > own.Epoch {
		return false
	}
	if own.Phase == election.PhaseServing {
		// This is stricter than placement, because the group may not come back during the cut.
		return !eligibility.Of(report.Unfit).MayPreventService() && report.Checks.Trend != election.TrendDoubtful
	}
	return report.Unfit.MayServe()
}
