package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
)

// In a cluster with a shared witness, a host that is cut off from the other hosts cannot hand over just one
// of its groups. The witness relays no reports, so the other host sees this host only as alive or as lost. A
// host that serves only some of its groups, or fails a health check, therefore makes an offer. It withholds
// its renewals from the witness for one probe interval, in which the other host takes the groups for which
// it is eligible. The rest keep their assignments, and this host resumes them after the offer.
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
	// This host has been a follower at some time since the last contact. The other host may then
	// have more log entries than it last reported.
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

// offerDelay returns how long this host waits before it makes an offer. Both hosts can have a
// reason for one, and two offers at the same time would cancel each other. The follower therefore
// goes first. The leader waits until an offer of the follower would have made the follower look
// lost.
func (m *Manager) offerDelay() time.Duration {
	if m.shared.Leader.Self {
		return leaderOfferLeases * m.shared.Lease
	}
	return m.shared.Lease
}

// groupsToOffer returns the groups of this host that another host would serve better. It omits the
// groups that have caused an offer already.
//
// A host that requests no lease at all makes no offer. It has nothing to lose, and so withholds its
// renewals for good; see isStranded.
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

// undeliveredGroups returns the groups whose assignment the cut has kept from their new owner. This
// node, the leader, has committed the assignment with the witness, and the owner can get it only by
// becoming the leader. Usually the leader takes such a group back instead, but it cannot if it is
// drained, for example. The result omits the groups that have caused an offer already.
func (m *Manager) undeliveredGroups() (names []string) {
	s := m.shared
	if m.witness.offer.wasFollower || !s.WitnessHasBacklog {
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

// failsHealthCheck reports whether this host has the group with the state g despite a failure that would
// justify a move. It serves the group, or waits for the health check to pass before it does.
func failsHealthCheck(g election.GroupState) bool {
	isFailing := g.Unfit == election.UnfitCheckFailed || g.Unfit == election.UnfitBackoff
	if g.Phase == election.PhaseYielded {
		return (isFailing || g.Unfit == election.UnfitRoleCheckFailed) && !g.Checks.Pending
	}
	return g.Phase == election.PhaseServing && isFailing && g.Checks.Trend != election.TrendUnsettled
}

// couldTakeOver reports whether another host could become the leader during an offer. The host must
// be alive, and able to win the witness's vote. The witness refuses its vote if this leader has
// committed entries that the host lacks and cannot fetch from the backlog.
func (m *Manager) couldTakeOver(id fsm.InstanceID) bool {
	s := m.shared
	peer := s.Peer(id)
	lacksEntries := s.Leader.Self && peer.Applied < s.State.Index && !s.WitnessHasBacklog
	return peer.Health.VoterReady && !lacksEntries && s.ReachesMajority(s.Now, id)
}

// wouldServeBetter reports whether it is worth offering a group to another host, according to that
// host's last report. own is this host's state of the group. The result is false if the other host
// has taken the group already.
func (m *Manager) wouldServeBetter(id fsm.InstanceID, own election.GroupState) bool {
	report := m.shared.Peer(id).Groups[own.Group]
	def := m.shared.Group(own.Group)
	isAllowed := def != nil && eligibility.IsAllowed(m.shared.State, m.shared.State.Nodes[id], def)
	if !isAllowed || report.Checks.OtherRole || report.Epoch > own.Epoch {
		return false
	}
	if failsHealthCheck(own) {
		// This is stricter than placement, because the group may not come back during the cut.
		hasFault := eligibility.Of(report.Unfit).MayPreventService() || report.NoAdverts
		return !hasFault && report.Checks.Trend != election.TrendDoubtful
	}
	return report.Unfit.MayServe()
}
