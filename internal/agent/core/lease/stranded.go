package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/eligibility"
)

// A host that is cut off from the other hosts is known to them only through the witness, and a shared
// witness reports nothing but the age of the host's last renewal. If such a host cannot serve, its
// renewals only keep the others from replacing it. The host is then stranded, and withholds its
// renewals from the witness, apart from a periodic probe. To the voters that is the same as lost
// datagrams, so it has no effect on safety.

// probeMargin is the time allowed for an election and an assignment between two probes.
const probeMargin = 500 * time.Millisecond

// probeInterval returns the interval between the probes of a stranded host. The host looks alive for a
// lease after each probe, and the others poll the witness only once per renewal interval. A longer
// interval would delay recovery: a shared witness that has restarted cannot send to a host until it has
// received from it.
func (m *Manager) probeInterval() time.Duration { return m.shared.Lease*3/2 + probeMargin }

// withholdsFromWitness reports whether the renewal with the given groups must not be sent to a witness.
func (m *Manager) withholdsFromWitness(groups []election.GroupState) bool {
	w := &m.witness
	m.updateOffer(groups)
	m.shared.Stranded = m.isStranded(groups)
	switch {
	case !m.shared.Stranded:
		w.strandedSince = 0
	case w.strandedSince == 0:
		w.strandedSince = m.shared.Now
	}
	return m.isOffering() || m.hasBeenStranded() && m.shared.Since(w.lastSent) < m.probeInterval()
}

// hasBeenStranded reports whether this host has been stranded for a whole lease.
func (m *Manager) hasBeenStranded() bool {
	return m.witness.strandedSince != 0 && m.shared.Since(m.witness.strandedSince) >= m.shared.Lease
}

// isStranded reports whether this host's renewals only keep another host from replacing it. That
// requires a cut from all other hosts, and one of two conditions. Either this host receives nothing
// from the witness, and so gets no lease. Or it is ineligible for the groups that it owns, and the
// witness still reaches a host that could take them.
func (m *Manager) isStranded(groups []election.GroupState) bool {
	s := m.shared
	if !m.isCutFromHosts() {
		return false
	}
	if !s.AnyOtherNode(func(n fsm.Node) bool { return isWitness(n) && s.Detector.IsResponsive(s.Now, n.ID) }) {
		return true
	}
	return m.ownsOnlyUnservableGroups(groups) && m.sharedWitnessReachesAnotherHost()
}

func isWitness(n fsm.Node) bool { return n.Role == fsm.Witness }

// isCutFromHosts reports whether this node is a host of a cluster with a witness, and has no mutual
// contact with another host.
func (m *Manager) isCutFromHosts() bool {
	s := m.shared
	isHostInContact := func(n fsm.Node) bool { return !isWitness(n) && s.HasMutualContact(n.ID) }
	return !isWitness(s.Self) && s.AnyOtherNode(isWitness) && !s.AnyOtherNode(isHostInContact)
}

// ownsOnlyUnservableGroups reports whether this host is ineligible for a group that it owns, and
// requests no lease for any other. If it does request one, see offer.go.
func (m *Manager) ownsOnlyUnservableGroups(groups []election.GroupState) bool {
	return slices.ContainsFunc(groups, m.isUnservable) && !slices.ContainsFunc(groups, election.GroupState.RequestsLease)
}

// isUnservable reports whether this host owns the group with the state g, and is ineligible for it.
func (m *Manager) isUnservable(g election.GroupState) bool {
	return eligibility.IsUnableToServe(g) && m.shared.GroupOwner(g.Group) == m.shared.Self.ID
}

// sharedWitnessReachesAnotherHost reports whether a shared witness receives from another host. A
// dedicated witness needs no such help, because it can lead and read this host's reports itself.
func (m *Manager) sharedWitnessReachesAnotherHost() bool {
	s := m.shared
	return s.AnyOtherNode(func(witness fsm.Node) bool {
		return s.Peer(witness.ID).NeverLeads && s.AnyOtherNode(func(host fsm.Node) bool {
			return host.Role == fsm.Member && s.Contact(witness.ID, host.ID) != core.NoContact
		})
	})
}
