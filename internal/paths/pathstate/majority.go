package pathstate

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// With one network, a node that reaches no majority of the voters loses its leases. With two it keeps
// them, so it has to find out for itself that it is cut off from one network. Silence is not enough,
// because the network may have failed for all nodes. Each Report therefore says when its sender last
// reached a majority on each network. A peer is ahead of this node if that time is later than a
// datagram that this node has missed, and this node is cut off once a peer has stayed ahead.

const (
	// confirmTime is how long a peer must stay ahead. It exceeds TickInterval, so that this node has
	// had another chance to receive, and so that the peer has noticed if it can only receive.
	confirmTime = TickInterval * 5 / 4
	// arpRetryInterval is how often the kernel asks for an unresolved neighbour. When a network
	// returns, the nodes find each other up to that long apart.
	arpRetryInterval = time.Second
	// slowConfirmTime replaces confirmTime if the peer had lost its majority too, or if this node was
	// cut off within relapseWindow. A flood that follows the VIP would otherwise keep the VIP moving.
	slowConfirmTime = arpRetryInterval + 2*TickInterval
	relapseWindow   = time.Minute
	// peerRetention is how long the records of a silent peer are kept.
	peerRetention = time.Minute
)

// A Reach describes how well this node reaches the voters on one network.
type Reach struct {
	// MajorityAt is when this node last exchanged datagrams with a majority of the voters, or zero. It is
	// kept up to date only while Degraded is true.
	MajorityAt election.Instant
	// HasMajority is true if the network is degraded, but this node still reaches a majority well after it
	// has lost the other peers. The fault is then not at this node.
	HasMajority bool
	// Ahead lists, sorted, the peers that keep reaching a majority while this node does not. CutOff is
	// true once that justifies a move, which can take longer; see slowConfirmTime.
	Ahead  []fsm.InstanceID
	CutOff bool
	// CanBeOutvoted is true if the other voters that this node has reached on the network within the
	// last minute are a majority. Only then can a peer get ahead.
	CanBeOutvoted bool
	// Degraded is true while the path to some peer is down.
	Degraded bool
	// NeedsPolling is true while the network is degraded and has a voter without a second network. The
	// node must then renew to that voter, such as a shared witness, at least once per TickInterval.
	NeedsPolling bool
	// Recovered is true if the path to some peer has come up since the last Reach.
	Recovered bool
}

// Networks combines the paths to all peers into the Reach of each network. Its methods take the time
// on this node's lease clock.
type Networks struct {
	self  fsm.InstanceID
	renew time.Duration
	// interval is the longest time between two datagrams of a voter while a path works.
	interval time.Duration
	leases   map[fsm.InstanceID]time.Duration // as each voter last requested
	voters   election.VoterSet
	networks [2]network
	// deafUntil holds the peers with two paths that receive from this node on neither.
	deafUntil map[fsm.InstanceID]election.Instant
}

// A network is the part of Networks that concerns one network.
type network struct {
	contactAt  map[fsm.InstanceID]election.Instant // when datagrams last passed in both directions
	leads      map[fsm.InstanceID]lead
	majorityAt election.Instant
	// watchedSince is when this node first observed a peer with two paths. Earlier silence means nothing.
	watchedSince  election.Instant
	downAt        election.Instant // when a path was last seen to be down
	downContactAt election.Instant // the latest contactAt of a peer whose path was down
	singlePathAt  election.Instant // when a voter with only this network last renewed
	cutOffAt      election.Instant // when this node was last cut off
	recovered     bool
	last          Reach // the last result
}

func (net *network) isDegraded(now election.Instant) bool {
	return net.downAt != 0 && now.Sub(net.downAt) < tickObservationTTL
}

// A lead is a period in which a peer kept reaching a majority, and this node did not.
type lead struct {
	first, latest majoritySample
	needed        time.Duration // the length from which the lead is confirmed
}

// A majoritySample is a time at which a peer reached a majority.
type majoritySample struct {
	peerClock election.Instant
	notBefore election.Instant // a lower bound on this node's clock
}

func (l lead) length() time.Duration { return l.latest.peerClock.Sub(l.first.peerClock) }

func (l lead) isConfirmed() bool { return l.length() >= l.needed }

// NewNetworks returns the state of a node that renews its leases at the given interval.
func NewNetworks(self fsm.InstanceID, renew time.Duration) *Networks {
	n := &Networks{
		self:      self,
		renew:     renew,
		leases:    map[fsm.InstanceID]time.Duration{},
		deafUntil: map[fsm.InstanceID]election.Instant{},
	}
	n.updateInterval()
	for _, path := range Both {
		n.networks[path].contactAt = map[fsm.InstanceID]election.Instant{}
		n.networks[path].leads = map[fsm.InstanceID]lead{}
	}
	return n
}

// Observe must be called after each event of a Peer, with the resulting actions. It completes their
// report, and returns the Reach of both networks if there is news that should not wait for Tick.
func (n *Networks) Observe(now election.Instant, id fsm.InstanceID, p *Peer, a Actions) *[2]Reach {
	mayHaveNews := a.Recovered != [2]bool{}
	for _, path := range Both {
		net := &n.networks[path]
		if net.watchedSince == 0 {
			net.watchedSince = now
		}
		if p.State(now, path) == Down {
			net.downAt = now
			net.downContactAt = max(net.downContactAt, p.contactAt[path])
		}
		net.recovered = net.recovered || a.Recovered[path]
		if !n.isDeaf(now, id, p) {
			n.recordContact(net, id, p.contactAt[path])
		}
		hasNewLead := n.recordSample(net, id, p.majority[path])
		mayHaveNews = mayHaveNews || hasNewLead || net.isDegraded(now)
		if a.Send != nil {
			a.Send.MajorityAt[path] = net.majorityAt
		}
	}
	if !mayHaveNews {
		return nil
	}
	return n.update(now, false)
}

// OnRenewal must be called for each renewal, before the sender's Peer gets it. A renewal says when its
// sender last received from each voter. Nothing else shows that for a sender that receives on neither
// path, or that has only the first network, as a shared witness does.
func (n *Networks) OnRenewal(now election.Instant, r election.Renewal, hasTwoPaths bool) {
	n.leases[r.From] = r.Lease
	age := r.ContactAge(n.self)
	isUnlisted := age < 0 && n.voters.Has(n.self)
	switch {
	case hasTwoPaths && (isUnlisted || age > n.maxGap()):
		n.deafUntil[r.From] = now.Add(n.maxGap())
	case hasTwoPaths:
		n.endDeafness(now, r.From)
	case n.voters.Has(r.From):
		n.networks[First].singlePathAt = now
		if !isUnlisted {
			n.recordContact(&n.networks[First], r.From, now.Add(-max(age, 0)))
		}
	}
}

// isDeaf reports whether a peer receives from this node on neither path. A renewal from around a
// pause of either node says so too, and the next one can be a long way off. A report that echoes a
// recent datagram therefore overrides it. Otherwise the peer would get ahead on a network that
// works.
func (n *Networks) isDeaf(now election.Instant, id fsm.InstanceID, p *Peer) bool {
	hasRecentEcho := p.echoedAt != 0 && now.Sub(p.echoedAt) < tickObservationTTL
	return now < n.deafUntil[id] && !hasRecentEcho
}

// endDeafness records that a peer receives from this node. If it did not before, it had no datagrams to
// compare, so either path may have failed and recovered without a report.
func (n *Networks) endDeafness(now election.Instant, id fsm.InstanceID) {
	if now < n.deafUntil[id] {
		n.networks[First].recovered = true
		n.networks[Second].recovered = true
	}
	delete(n.deafUntil, id)
}

// Tick must be called once per TickInterval. It returns the Reach of both networks if one has changed
// or is degraded, and otherwise nil.
func (n *Networks) Tick(now election.Instant, voters election.VoterSet) *[2]Reach {
	n.voters = voters
	maps.DeleteFunc(n.leases, func(id fsm.InstanceID, _ time.Duration) bool { return !voters.Has(id) })
	n.updateInterval()
	isOld := func(_ fsm.InstanceID, at election.Instant) bool { return now.Sub(at) > peerRetention }
	maps.DeleteFunc(n.deafUntil, isOld)
	for _, path := range Both {
		net := &n.networks[path]
		maps.DeleteFunc(net.contactAt, isOld)
		n.updateMajority(net)
	}
	return n.update(now, true)
}

// updateInterval allows for voters with a longer lease than this node's, as during a rolling change. They
// fill the gaps between their renewals only for other voters; see IsSparse.
func (n *Networks) updateInterval() {
	const renewalsPerLease = 4 // the default
	n.interval = max(n.renew, TickInterval)
	if n.voters.Has(n.self) {
		return
	}
	for _, lease := range n.leases {
		n.interval = max(n.interval, lease/renewalsPerLease)
	}
}

func (n *Networks) recordContact(net *network, id fsm.InstanceID, at election.Instant) {
	if at > net.contactAt[id] {
		net.contactAt[id] = at
		n.updateMajority(net)
	}
}

// updateMajority advances majorityAt, and ends the leads that this node has caught up with. A single
// voter never has a majority here, because being its own majority says nothing about a network.
func (n *Networks) updateMajority(net *network) {
	needed := n.voters.Majority()
	if n.voters.Has(n.self) {
		needed--
	}
	contacts := make([]election.Instant, 0, election.MaxVoters)
	for _, id := range n.voters.Voters {
		if id != n.self {
			contacts = append(contacts, net.contactAt[id])
		}
	}
	if needed < 1 || needed > len(contacts) {
		return
	}
	slices.Sort(contacts)
	net.majorityAt = max(net.majorityAt, contacts[len(contacts)-needed])
	missedAt := n.missedAt(net)
	maps.DeleteFunc(net.leads, func(_ fsm.InstanceID, l lead) bool { return l.first.notBefore <= missedAt })
}

// missedAt returns the time by which this node would have reached a majority again on a working network.
func (n *Networks) missedAt(net *network) election.Instant {
	return max(net.majorityAt, net.watchedSince).Add(protocol.OverdueAfter(n.interval))
}

// maxGap returns the longest time between two samples of a node that keeps its majority. It allows for
// one lost datagram.
func (n *Networks) maxGap() time.Duration { return n.interval * 5 / 2 }

// recordSample starts or extends the lead of a peer, and reports whether it did.
func (n *Networks) recordSample(net *network, id fsm.InstanceID, s majoritySample) bool {
	missedAt := n.missedAt(net)
	l, exists := net.leads[id]
	if s.notBefore <= missedAt || exists && s.peerClock <= l.latest.peerClock {
		return false
	}
	isInterrupted := s.peerClock.Sub(l.latest.peerClock) > n.maxGap() && !l.isConfirmed()
	if !exists || isInterrupted {
		l = lead{first: s, needed: confirmTime}
		isSudden := net.majorityAt != 0 && s.notBefore.Sub(missedAt) < arpRetryInterval
		isRelapse := net.cutOffAt != 0 && s.notBefore.Sub(net.cutOffAt) < relapseWindow
		if !isSudden || isRelapse {
			l.needed = slowConfirmTime
		}
	}
	l.latest = s
	net.leads[id] = l
	return true
}

// update returns the Reach of both networks if one has changed, or if repeat is set and one is degraded.
func (n *Networks) update(now election.Instant, repeat bool) *[2]Reach {
	var result [2]Reach
	isNews := false
	for _, path := range Both {
		net := &n.networks[path]
		r := n.reach(now, net, &n.networks[path.Other()])
		isNews = isNews || r.differsFrom(net.last) || repeat && r.Degraded
		if r.CutOff {
			net.cutOffAt = now
		}
		net.recovered = false
		net.last = r
		result[path] = r
	}
	if !isNews {
		return nil
	}
	return &result
}

// reach ends the leads of peers that have lost their majority too, and describes the network.
func (n *Networks) reach(now election.Instant, net, other *network) Reach {
	maps.DeleteFunc(net.leads, func(_ fsm.InstanceID, l lead) bool {
		return now.Sub(l.latest.notBefore) > n.maxGap()+reportTTL
	})
	r := Reach{
		MajorityAt: net.majorityAt,
		Degraded:   net.isDegraded(now),
		Recovered:  net.recovered,
	}
	// If this node's own port has failed, its last contacts with all voters lie within one renewal or tick.
	// After a start, the peers need as long to report that they do not receive from it.
	outlastedBy := net.majorityAt.Sub(max(net.downContactAt, net.watchedSince))
	contactSpread := min(protocol.OverdueAfter(n.renew), confirmTime)
	r.HasMajority = r.Degraded && now.Sub(net.majorityAt) < n.maxGap() && outlastedBy > contactSpread
	r.NeedsPolling = r.Degraded && net.singlePathAt != 0 && now.Sub(net.singlePathAt) < peerRetention
	r.CanBeOutvoted = n.voters.MajorityMatches(func(id fsm.InstanceID) bool { return net.contactAt[id] != 0 })
	if !r.Degraded && other.majorityAt <= n.missedAt(net) {
		// This network is no worse than the other. The node lacks a majority for another reason, for
		// example because it sends no renewals before it has the cluster's state.
		clear(net.leads)
	}
	for id, l := range net.leads {
		if l.length() >= confirmTime {
			r.Ahead = append(r.Ahead, id)
		}
		r.CutOff = r.CutOff || l.isConfirmed()
	}
	slices.SortFunc(r.Ahead, fsm.InstanceID.Compare)
	return r
}

// differsFrom reports whether r has news other than the passing of time.
func (r Reach) differsFrom(last Reach) bool {
	sameFlags := r.CutOff == last.CutOff && r.CanBeOutvoted == last.CanBeOutvoted && r.Degraded == last.Degraded
	return r.Recovered || r.HasMajority != last.HasMajority || !sameFlags || !slices.Equal(r.Ahead, last.Ahead)
}
