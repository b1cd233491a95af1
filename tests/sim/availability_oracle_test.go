package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/protocol/rafttiming"
	"github.com/quorate/quorate/vipctl/hello"
)

// An availabilityOracle judges a cluster by the real state of the world, while the faults continue.
// It never reads what a node believes, except to check the node's verdict. The properties and their
// terms are defined in docs/maintainers/availability.md.
type availabilityOracle struct {
	*checkedCluster
	faults faultSet
	// began is when the current state began.
	began time.Duration
	// healthy means that the last state has settled, and has no faults but packet loss that leaves
	// every host a loss-free majority.
	healthy bool
	// ordinary means that the current state added a single fault to a healthy one.
	ordinary bool
	// mayLookLikeFlood means that packet loss has hit one owner after another, or left no host that
	// could keep the group. The leader may then delay failovers by design.
	mayLookLikeFlood bool
	// lossyOwner is the last host that held the VIP under packet loss without a loss-free majority.
	lossyOwner *host
	// The latest assignment that each host has applied, and when.
	epochs     [numVoters]uint64
	assignedAt [numVoters]time.Duration
	// detectionTime is how long the nodes may need to notice the changes since the last settled state.
	detectionTime time.Duration
	downFor       time.Duration // the length of the current outage
	avoidableFor  time.Duration // how long a host could have served during that outage
}

const (
	// checkDetectionTime is enough for a health check of these runs to fail or recover, and for the
	// standbys to verify that.
	checkDetectionTime = 4 * time.Second
	// lanDetectionTime is enough for the hellos alone to show that a host cannot send on the clients'
	// LAN. Its peers keep listing the host for up to two intervals.
	lanDetectionTime = hello.LostAfter + 2*hello.Interval
	// recoveryTime is how long a node may still be avoided after heavy packet loss has ended, or after
	// its hellos on the client LAN are answered again.
	recoveryTime = 40 * time.Second
	// maxRecoveryDoublings is how often that time doubles if the node has lost the LAN repeatedly.
	maxRecoveryDoublings = 4
	// watchTime is how long a state is judged after it has settled.
	watchTime = 8 * time.Second
	// maxFailoverDelay is the longest delay of a failover for a group that circles.
	maxFailoverDelay = 32 * time.Second
	// verdictInterval is how often the nodes are asked for their verdict while the VIP is down.
	verdictInterval = 330 * time.Millisecond
)

// outageLimit returns the longest that the VIP may be down while a host could serve it.
func (o *availabilityOracle) outageLimit() time.Duration {
	lease := o.env.Leases[0]
	if o.ordinary {
		return config.WorstFailover(lease, election.GraceWithBPFFence)
	}
	limit := timing.CompoundFailover(lease, election.GraceWithBPFFence)
	if o.mayLookLikeFlood {
		limit += maxFailoverDelay
	}
	return limit
}

// pass injects f, and lets the next state follow after d, before the cluster has settled.
func (o *availabilityOracle) pass(f faultSet, d time.Duration) {
	o.begin(f)
	for end := o.now + d; o.now < end && !o.hasFailed(); {
		o.step()
	}
}

// judge injects f, and checks all properties while f lasts.
func (o *availabilityOracle) judge(f faultSet) {
	o.begin(f)
	for settled := o.now + o.detectionTime + o.outageLimit(); o.now < settled && !o.hasFailed(); {
		o.step()
	}
	o.detectionTime = 0
	o.watch()
	o.healthy = o.faults == faultSet{loss: o.faults.loss} && len(o.servers()) == len(o.members())
	o.mayLookLikeFlood = o.mayLookLikeFlood && !o.hasMajority(o.Holder(0))
}

// repair ends all faults, and checks that the VIP is up in time.
func (o *availabilityOracle) repair() {
	o.begin(faultSet{})
	for o.step(); o.downFor > 0 && !o.hasFailed(); {
		o.step()
	}
}

func (o *availabilityOracle) begin(injected faultSet) {
	f := o.equivalentFaults(injected)
	for path, n := range injected.networks {
		if o.env.Networks.HasClients[path] && n != o.net.faults[path] {
			o.detectionTime = max(o.detectionTime, lanDetectionTime)
		}
	}
	for i, h := range f.hosts {
		if h.failingCheck != o.faults.hosts[i].failingCheck {
			o.detectionTime = max(o.detectionTime, checkDetectionTime)
		}
		lossEnds := o.faults.hasLoss() && !o.faults.hasLossFreePath(i) && f.hasLossFreePath(i)
		carrierReturns := o.faults.hosts[i].noCarrier && !h.noCarrier
		if lossEnds || carrierReturns {
			o.detectionTime = max(o.detectionTime, recoveryTime)
		}
		if losses := o.hosts[i].lanLosses(device); carrierReturns && losses > 1 && o.env.Networks.HasClients != [2]bool{} {
			o.detectionTime = max(o.detectionTime, recoveryTime<<min(losses-1, maxRecoveryDoublings))
		}
		if h.hungDisk && h != o.faults.hosts[i] {
			o.detectionTime = max(o.detectionTime, diskProbeInterval+rafttiming.DiskStall)
		}
	}
	o.ordinary = o.healthy && f.loss == o.faults.loss && f.isSingleFault()
	o.healthy = false
	o.began = o.now
	o.faults = f
	o.avoidableFor = 0
	o.inject(&injected)
}

func (o *availabilityOracle) hasFailed() bool { return len(o.monitor.violations) > 0 }

func (o *availabilityOracle) reportf(format string, args ...any) {
	if o.env.Networks != (NetworkLayout{}) {
		format += "; %v; networks %v"
		args = append(args, o.env.Networks, o.net.faults)
	}
	o.violatef(format+"; lease %v; faults: %v", append(args, o.env.Leases[0], &o.faults)...)
}

// step advances the world, and checks property 1: the VIP is up whenever a host could serve it.
func (o *availabilityOracle) step() {
	o.run(lockstep)
	o.trackAssignments()
	servers := o.servers()
	o.trackFlood(servers)
	o.downFor += lockstep
	o.avoidableFor += lockstep
	if o.Holder(0) != nil {
		o.downFor = 0
	}
	if o.downFor == 0 || len(servers) == 0 {
		o.avoidableFor = 0
		return
	}
	if sinceFault := o.now - o.began; o.downFor == lockstep && sinceFault <= o.env.Leases[0] {
		o.avoidableFor = sinceFault // the failover time includes the rest of the old owner's lease
	}
	if limit := o.outageLimit(); o.avoidableFor > limit {
		o.reportf("the VIP is down for more than %v, want n%d to serve it", limit, servers[0].i+1)
	}
}

// trackAssignments updates assignedAt.
func (o *availabilityOracle) trackAssignments() {
	for i, h := range o.hosts {
		if epoch := o.state(h).Assignments["web"].Epoch; epoch != o.epochs[i] {
			o.epochs[i] = epoch
			o.assignedAt[i] = o.now
		}
	}
}

// trackFlood updates mayLookLikeFlood.
func (o *availabilityOracle) trackFlood(servers []*host) {
	if !o.faults.hasLoss() {
		return
	}
	if holder := o.Holder(0); holder != nil && !o.faults.hasLossFreePath(holder.i) {
		o.mayLookLikeFlood = o.mayLookLikeFlood || o.lossyOwner != nil && o.lossyOwner != holder
		o.lossyOwner = holder
	}
	o.mayLookLikeFlood = o.mayLookLikeFlood || len(servers) == 0
}

// watch checks a settled state for watchTime.
func (o *availabilityOracle) watch() {
	assignment := o.newestState().Assignments["web"]
	lossyTurns := 0
	for start := o.now; o.now-start < watchTime && !o.hasFailed(); {
		holder := o.Holder(0)
		o.step()
		if next := o.newestState().Assignments["web"]; next.Epoch != assignment.Epoch {
			o.checkMove(assignment, next, &lossyTurns)
			assignment = next
		}
		if o.Holder(0) == nil && lossyTurns == 0 && slices.Contains(o.servers(), holder) {
			o.reportf("the VIP went down on n%d after the cluster had settled, want it to stay up", holder.i+1)
		}
		if o.downFor > 0 && o.downFor%verdictInterval == 0 {
			o.checkVerdicts()
		}
	}
	o.checkOwner()
}

// checkMove checks half of property 2: a settled group stops moving. Packet loss can cost an owner its
// lease at any time, and nobody can know that beforehand, so a host with loss may have one turn.
func (o *availabilityOracle) checkMove(from, to fsm.Assignment, lossyTurns *int) {
	isNoWorse := len(o.servers()) == 0 || !o.hasErraticLAN(o.hostByID(to.Owner))
	if o.hasErraticLAN(o.hostByID(from.Owner)) && isNoWorse {
		return // the hellos can fail at any time, like a lease
	}
	if o.hasErraticLAN(o.hostByID(to.Owner)) && *lossyTurns == 0 {
		*lossyTurns++
		return
	}
	if o.faults.hasLoss() {
		if len(o.servers()) == 0 {
			return
		}
		if !o.hasMajority(o.hostByID(to.Owner)) {
			*lossyTurns++
			if *lossyTurns == 1 {
				return
			}
		} else if !o.hasMajority(o.hostByID(from.Owner)) {
			return
		}
	}
	st := o.newestState()
	o.reportf("the group moved from %s to %s (%v) after the cluster had settled, want it to stay",
		st.NameOf(from.Owner), st.NameOf(to.Owner), to.Reason)
}

// checkOwner checks the other half of property 2: no host that could serve is better than the owner.
func (o *availabilityOracle) checkOwner() {
	owner := o.Holder(0)
	if owner == nil || o.isHealthy(owner) {
		return
	}
	// A shared witness relays nothing, so hosts that are cut from each other cannot compare their health.
	if o.env.SharedWitness && !o.faults.isLossFree(0, 1) {
		return
	}
	if i := slices.IndexFunc(o.servers(), o.isHealthy); i >= 0 {
		o.reportf("n%d holds the VIP although it is drained or fails its check, want n%d", owner.i+1, o.servers()[i].i+1)
	}
}

// checkVerdicts checks property 3: no node claims that a VIP is up while it is down. A node learns of
// an outage within two leases. When it learns of a planned move, it expects the VIP for one more.
func (o *availabilityOracle) checkVerdicts() {
	if o.now-o.monitor.servedUntil <= 2*o.env.Leases[0]+o.longestDelay() {
		return
	}
	for _, h := range o.hosts {
		justMoved := o.now-o.assignedAt[h.i] <= o.env.Leases[0]
		if !h.isRunning() || h.isSharedWitness() || justMoved {
			continue
		}
		found := diagnose.Findings(h.agent.Core().Status(h.clock()))
		admitsDoubt := slices.ContainsFunc(found, func(f diagnose.Finding) bool {
			return strings.Contains(f.Message, "cannot tell whether")
		})
		if verdict := diagnose.WorstGrade(found); verdict < diagnose.Outage && !admitsDoubt {
			o.reportf("n%d's verdict is %v while the VIP is down, want an outage or a finding that it cannot tell: %+v",
				h.i+1, verdict, found)
		}
	}
}

// isHealthy reports whether placement has no penalty for the host.
func (o *availabilityOracle) isHealthy(h *host) bool {
	return !o.faults.hosts[h.i].failingCheck && !o.newestState().Drained[h.node.ID]
}

// servers returns the hosts that could serve the VIP: eligible members that have a loss-free majority,
// and can win an election or receive the log from a voter that can. A failing health check only makes
// a host the last resort.
func (o *availabilityOracle) servers() (servers []*host) {
	for _, h := range o.members() {
		eligible := !o.faults.hosts[h.i].noCarrier && !o.newestState().Drained[h.node.ID]
		hasLeader := slices.ContainsFunc(o.hosts, func(l *host) bool {
			return o.isWorkingPair(h, l) && (o.canWinVote(h, l) || o.canWinVote(l, h))
		})
		if eligible && hasLeader {
			servers = append(servers, h)
		}
	}
	return servers
}

// members returns the hosts that are not witnesses.
func (o *availabilityOracle) members() []*host {
	if o.hosts[numVoters-1].node.Role == fsm.Witness {
		return o.hosts[:numVoters-1]
	}
	return o.hosts
}

// hasMajority reports whether h, which may be nil, has loss-free two-way paths to a majority with
// working disks.
func (o *availabilityOracle) hasMajority(h *host) bool {
	return h != nil && slices.ContainsFunc(o.hosts, func(v *host) bool { return o.isWorkingPair(h, v) })
}

// isWorkingPair reports whether two hosts, which are a majority, have working disks and a loss-free
// two-way path.
func (o *availabilityOracle) isWorkingPair(a, b *host) bool {
	return a != b && o.faults.isLossFree(a.i, b.i) && a.hungDisk == nil && b.hungDisk == nil
}

// canWinVote reports whether the candidate may lead, and its log is as new as the voter's.
func (o *availabilityOracle) canWinVote(candidate, voter *host) bool {
	own := o.raft.Last(candidate.i)
	other := o.raft.Last(voter.i)
	return !candidate.isSharedWitness() && (own.Term > other.Term || own.Term == other.Term && own.Index >= other.Index)
}
