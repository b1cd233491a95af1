package sim

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// This file checks the differential property: for the same faults, a cluster with a second network is
// never down longer than the same cluster without it.

// secondNetworkMargin is how much longer a group may be down with a second network than without.
const secondNetworkMargin = 3 * time.Second

// An episode is one set of faults, which may include their repair. It begins in a settled state.
type episode []phase

// A phase is a state of the world, and how long it lasts.
type phase struct {
	faults   faultSet
	duration time.Duration // or one of the following
}

const (
	// untilJudged lets the state settle, and checks all properties.
	untilJudged time.Duration = -1 - iota
	// untilUp ends the last phase of a run when the VIPs are up. The phase must have no faults.
	untilUp
)

// A downtime is how long the client got no reply from a VIP.
type downtime struct {
	total  time.Duration
	exempt time.Duration // the part of total that the differential property does not count
	// inevitable is the part of total in which the client reached no host, with any number of networks.
	inevitable time.Duration
}

// A groupResult records how a group got through an episode.
type groupResult struct {
	downtime
	start startingPoint
}

// A startingPoint is the state in which a group began an episode. Two runs are compared only if it is equal.
type startingPoint struct {
	leader, holder int            // host indexes, or -1 if there was none
	owner          fsm.InstanceID // even if it did not hold the VIP
	// stuck holds the voters whose disk hung before the assignment, so that they cannot confirm its lease.
	stuck raftmodel.Set
}

func (o *availabilityOracle) startingPointOf(g *watchedGroup) startingPoint {
	a := o.newestState().Assignments[g.name]
	p := startingPoint{leader: slices.Index(o.hosts, o.leader()), holder: slices.Index(o.hosts, o.Holder(g.addr)), owner: a.Owner}
	for _, h := range o.hosts {
		if h.hungDisk != nil && o.state(h).Index < a.Epoch {
			p.stuck = p.stuck.With(h.i)
		}
	}
	return p
}

// exceedsMargin reports whether the group was down for so long that one network could do better.
func (r groupResult) exceedsMargin() bool { return r.total-r.exempt-r.inevitable > secondNetworkMargin }

// An episodeResult records how a cluster got through an episode.
type episodeResult struct {
	played episode // with the real durations
	groups [numGroups]groupResult
}

func (r episodeResult) exceedsMargin() bool {
	return slices.ContainsFunc(r.groups[:], groupResult.exceedsMargin)
}

// play applies the oracle to an episode.
func (o *availabilityOracle) play(e episode) (result episodeResult) {
	for i, g := range o.groups {
		result.groups[i].start = o.startingPointOf(g)
		g.episodeHolder = o.Holder(g.addr)
		g.downtime = downtime{}
	}
	for _, p := range e {
		began := o.now
		switch p.duration {
		case untilJudged:
			o.judge(p.faults)
		case untilUp:
			o.repair()
		default:
			o.pass(p.faults, p.duration)
		}
		result.played = append(result.played, phase{p.faults, o.now - began})
	}
	for i, g := range o.groups {
		result.groups[i].downtime = g.downtime
	}
	return result
}

// trackDowntime counts a step in which the VIP is down.
func (o *availabilityOracle) trackDowntime(g *watchedGroup) {
	g.downtime.total += lockstep
	reachesClient := func(h *host) bool { return o.reachesRouter(g.link, ipLayer, h) }
	switch {
	case !slices.ContainsFunc(o.members(), reachesClient):
		g.downtime.inevitable += lockstep
	case o.isExempt(g):
		g.downtime.exempt += lockstep
	}
}

// isExempt reports whether the differential property ignores the current outage.
func (o *availabilityOracle) isExempt(g *watchedGroup) bool {
	// A drained host has the group only if it got or kept the group before the drain took effect, and the
	// leader knew in time that no other host could take the group.
	isDrained := func(h *host) bool { return o.faults.hosts[h.i].drained }
	if len(o.servers(g)) == 0 && slices.ContainsFunc(o.members(), isDrained) {
		return true
	}
	holder := o.Holder(g.addr)
	if holder == nil {
		return false
	}
	isFirstNetwork := o.env.Networks.segmentOf(g.link) == firstNetwork
	if o.cutOffHolder(g) == nil {
		// Whether an announcement happens to follow an unnoticed repair is a matter of chance.
		return !isFirstNetwork && !o.canNoticeRepair(g.link, holder)
	}
	// With one network this holder loses its lease, which ends an outage on another LAN by accident.
	g.mayEndByAccident = g.mayEndByAccident || !isFirstNetwork && !o.hasMajorityOn(pathstate.First, holder)
	if g.mayEndByAccident {
		return true
	}
	// One network has no more evidence about another LAN. Unless the cluster has chosen to leave another
	// holder, only chance decides which of the two has this outage. A preferred host that returns ends it
	// up to 30 s later with two networks, because that host is avoided after it was cut off.
	hadNoChoice := holder == g.episodeHolder || o.newestState().Assignments[g.name].Reason == fsm.ReasonLost
	if !isFirstNetwork && hadNoChoice && o.isCutOffUnknowingly(g.link, holder) {
		return true
	}
	// If only the neighbors on the wrong side of a split reply, any cluster moves the group there. The
	// burst test merely does that sooner.
	isMisled := o.hasLocalNeighbor(g.link, holder.i) && !o.lanOf(g.link).hasNeighbor
	if isMisled && !o.anyMajorityShowsCutOff(g.link, holder) {
		return true
	}
	// A failing owner stays if no healthy host can prove its LAN. Just after a start, such a host can get
	// the group by chance in either cluster.
	isProven := func(h *host) bool { return !o.seemsCutOff(g.link, h) }
	if !isFirstNetwork && o.failsCheck(holder) && !slices.ContainsFunc(o.servers(g), isProven) {
		return true
	}
	// A health check of the gateway is how an operator tells the nodes where the clients are.
	return !o.failsCheck(holder) && !slices.ContainsFunc(o.servers(g), o.isHealthy)
}

// runAndCompare applies the oracle to the episodes, and checks the differential property. It also
// returns the groups with an outage that it could not compare, because the two clusters began the
// episode at different starting points, or without a leader.
func (s availabilitySetup) runAndCompare(t *testing.T, seed uint64, trace bool, episodes []episode) (*Chaos, []string) {
	var with []episodeResult
	c := s.run(t, seed, trace, func(o *availabilityOracle) {
		for _, e := range episodes {
			with = append(with, o.play(e))
		}
	})
	for len(with) > 0 && !with[len(with)-1].exceedsMargin() {
		with = with[:len(with)-1] // the property holds whatever one network does
	}
	if c.violation() != "" || len(with) == 0 {
		return c, nil
	}

	layout := s.networks
	s.networks.Second = 0
	var skipped []string
	twin := s.run(t, seed, trace, func(o *availabilityOracle) {
		for _, two := range with {
			one := o.play(two.played)
			skipped = append(skipped, o.compare(layout, one, two)...)
		}
	})
	twin.monitor.trace = slices.Concat(c.Trace(), []string{"THE SAME CLUSTER WITHOUT THE SECOND NETWORK"}, twin.Trace())
	twin.monitor.firstMiss = cmp.Or(c.monitor.firstMiss, twin.monitor.firstMiss)
	return twin, skipped
}

// compare checks the differential property for an episode, with one network and with the given two. It
// returns the groups that it had to skip. An exceeded margin is only a miss, because property 1 has
// already judged whether the nodes could have ended the outage.
func (o *availabilityOracle) compare(layout NetworkLayout, one, two episodeResult) (skipped []string) {
	for i, g := range o.groups {
		without, with := one.groups[i], two.groups[i]
		switch got := with.total - with.exempt; {
		case !with.exceedsMargin() || o.hasFailed():
		case with.start.leader < 0 || with.start != without.start:
			skipped = append(skipped, g.name)
		case got > without.total+secondNetworkMargin:
			o.missf("%s: down for %v with %v after [%v], want at most %v more than the %v with one network; lease %v",
				o.describeGroup(g), got, layout, &two.played[0].faults, secondNetworkMargin, without.total, o.env.Leases[0])
		}
	}
	return skipped
}
