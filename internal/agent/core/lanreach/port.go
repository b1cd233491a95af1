package lanreach

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// This file assesses one port. docs/maintainers/detection.md gives an overview of a port's states.

// A port is an interface that has carrier and carries, or could carry, VIPs.
type port struct {
	core.HelloLink
	result   hello.Status
	resultAt election.Instant // when result arrived
	resuming bool             // see core.HelloResult

	history      history
	reachedSince election.Instant // zero while the LAN is not reached
	reachableAt  election.Instant // a time before the LAN last became unreachable; zero if unknown
	lostUntil    election.Instant // the last time at which connectivity was still lost; zero if it never was
	reachedIndex uint64           // the applied Raft log index when this node last reached the LAN, or began to try
	peersSince   election.Instant // since when another node has reached this LAN; zero if none has

	assessment

	sampleGroup      string           // one of the groups on this interface
	unmonitoredSince election.Instant // see trackUnmonitored; zero if the LAN is monitored
}

// An assessment is this node's conclusion about a port. Each field has one function that computes it
// from the port's other fields and the peers' reports, and none depends on an earlier assessment.
type assessment struct {
	connectivity     connectivity // see connectivityOf
	proof            proof        // see proofOf
	uninformed       bool         // see isUninformed
	awaitsFirstHello bool         // see isFirstHelloDue
}

// A connectivity compares a port with those of the other nodes on its LAN.
type connectivity uint8

const (
	normal  connectivity = iota // the port reaches the LAN, or no live node does
	suspect                     // another node reaches the LAN, and this one does not, or not reliably
	lost                        // like suspect, and that has lasted long enough to move the groups away
)

func (a assessment) isPartitioned() bool { return a.connectivity != normal }

// isInDoubt reports whether the port can make this node ineligible for some group.
func (a assessment) isInDoubt() bool {
	return a.isPartitioned() || a.proof != sufficient || a.uninformed
}

// updatePort advances the port's timers and its history to the current time, and assesses the port.
func (m *Monitor) updatePort(p *port) {
	state := m.effectiveState(p)
	hasPeers := m.hasPeerOnLAN(p, 0)
	if !hasPeers {
		p.peersSince = 0
	} else if p.peersSince == 0 || state == hello.Lost && m.arePeersPaused(p) {
		p.peersSince = m.shared.Now
	}
	if p.connectivity == lost {
		p.lostUntil = m.shared.Now
	}
	m.updateHistory(p, state)
	p.assessment = assessment{
		connectivity:     m.connectivityOf(p, state, hasPeers),
		proof:            m.proofOf(p, state),
		uninformed:       m.isUninformed(p, state),
		awaitsFirstHello: m.isFirstHelloDue(p, state),
	}
	p.HasPeers = hasPeers || m.hasHiddenPeer(p)
	m.trackUnmonitored(p)
}

// effectiveState returns the state of the port's hellos, or hello.Reachable if a majority of the voters
// is reached through the port instead.
func (m *Monitor) effectiveState(p *port) hello.State {
	if !core.IsLANReached(p.result.State) && m.reachesMajority(p) {
		return hello.Reachable
	}
	return p.result.State
}

// connectivityOf returns the connectivity of a port in the given state. Missing hellos count against the port
// only while a peer reaches the LAN. They move the groups only if that peer has had time to exchange
// hellos with this node, and was alive when they went missing.
func (m *Monitor) connectivityOf(p *port, state hello.State, hasPeers bool) connectivity {
	if !hasPeers {
		return normal
	}
	switch state {
	case hello.Unconfirmed, hello.HoldDown:
		return suspect
	case hello.Lost:
		if m.shared.Since(p.peersSince) >= hello.LostAfter && m.hasPeerOnLAN(p, p.resultAt.Add(-peerAliveMargin)) {
			return lost
		}
		return suspect
	}
	return normal
}

// sharesLAN reports whether this node lists the port's LAN in its renewals. A node that starts while
// its only peer is cut off gets no hellos, but its neighbours reply.
func (m *Monitor) sharesLAN(p *port) bool {
	return p.result.Paired || core.IsLANReached(p.result.State) && m.hasPeerOnLAN(p, 0)
}

// wasJustLost reports whether the port is lost, or has recovered so recently that the resulting move
// may still be under way.
func (m *Monitor) wasJustLost(p *port) bool {
	return p.connectivity == lost || p.lostUntil != 0 && m.shared.Since(p.lostUntil) < hello.LostAfter
}

// peerAliveMargin is a margin for deciding that a peer's hellos are being lost. The peer must have
// been alive for long enough after its last hello to send another, because silence from a peer that
// has just died proves nothing about the LAN.
const peerAliveMargin = hello.LostAfter - 5*hello.Interval/2

// hasPeerOnLAN reports whether another node has reached the port's LAN and has sent a lease
// datagram since the given instant.
func (m *Monitor) hasPeerOnLAN(p *port, since election.Instant) bool {
	return m.shared.AnyOtherNode(func(n fsm.Node) bool {
		_, reaches := slices.BinarySearch(m.shared.Peer(n.ID).SharedLANs, p.LAN)
		return reaches && m.shared.ReceivesFrom(n.ID) &&
			m.shared.HadDatagramWithin(n.ID, m.shared.Since(since))
	})
}

// arePeersPaused reports whether all other nodes on the port's LAN have fallen silent on the
// cluster network together with their hellos. With a long lease they still count as reachable then.
// When they resume, their renewals can arrive before their hellos are read.
func (m *Monitor) arePeersPaused(p *port) bool {
	isRenewing := func(n fsm.Node) bool {
		_, reaches := slices.BinarySearch(m.shared.Peer(n.ID).SharedLANs, p.LAN)
		return reaches && m.shared.HadDatagramWithin(n.ID, m.shared.LosingContactAfter(n.ID))
	}
	return !m.hasPeerOnLAN(p, p.resultAt.Add(-peerAliveMargin)) && !m.shared.AnyOtherNode(isRenewing)
}
