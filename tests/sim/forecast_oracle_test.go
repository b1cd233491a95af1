package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/forecast"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A forecastOracle tests forecasts by making them happen. It takes every node's forecast for the groups of
// one owner, kills or stops that owner, and compares. docs/maintainers/forecast.md defines the properties.
type forecastOracle struct {
	*checkedCluster
	// hasFaults is false if nothing is wrong in the cluster, so that no forecast may be unknown.
	hasFaults bool
	// lans knows the faults of the client LANs. It is nil if there are none.
	lans *availabilityOracle
	// predict returns a node's status with its forecasts.
	predict func(*forecastOracle, *host) nodestatus.Status
	// earlier holds each host's findings of findingsInterval ago.
	earlier map[*host][]nodestatus.ReportedFinding
	// describe describes the faults in failure messages.
	describe string
}

// A prediction is one node's forecast for one group.
type prediction struct {
	by *host
	nodestatus.Outcome
}

// isPromise reports whether the prediction is that another host takes over.
func (p prediction) isPromise() bool {
	return p.Result != nodestatus.ResultUnknown && p.Result != nodestatus.ResultDown
}

// A trial follows one group after its owner has gone.
type trial struct {
	groupSetup
	predictions []prediction
	untestable  []*host // the hosts that were cut off from the client, although no node could know
	successor   *host   // the first other host that has held the VIP for a lease
	holder      *host
	heldSince   time.Duration
}

// findingsInterval is how long a finding must last before a daemon reports it to its peers.
const findingsInterval = 500 * time.Millisecond

// check kills or stops the host that holds the group g, and compares the forecasts with what happens. It
// does nothing if the group is down.
func (o *forecastOracle) check(g groupSetup, graceful bool) {
	o.earlier = map[*host][]nodestatus.ReportedFinding{}
	for _, h := range o.hosts {
		if h.isRunning() {
			o.earlier[h] = diagnose.FindingsToReport(h.agent.Core().Status(h.clock()))
		}
	}
	o.run(findingsInterval)
	owner := o.Holder(g.addr)
	if owner == nil || !owner.isRunning() {
		return
	}
	trials := o.collect(owner, graceful)
	o.tracef("FORECASTS TAKEN; n%d goes (graceful: %t)", owner.i+1, graceful)
	if graceful {
		owner.post(core.Stop{})
		owner.stopping = true
	} else {
		owner.kill()
	}
	o.awaitSuccessors(trials, owner)
	var missed []*trial
	for _, t := range trials {
		if text := o.compare(t, owner, graceful, o.contradiction); text != "" {
			o.missf("%s", text)
			missed = append(missed, t)
		}
	}
	if len(missed) > 0 {
		o.checkHealing(missed, owner, graceful)
	}
}

// checkHealing requires that after healTime, some host serves each group as well as the forecast promised.
func (o *forecastOracle) checkHealing(trials []*trial, owner *host, graceful bool) {
	o.run(healTime)
	for _, t := range trials {
		t.successor = nil
		t.holder = nil
	}
	o.awaitSuccessors(trials, owner)
	for _, t := range trials {
		if text := o.compare(t, owner, graceful, o.brokenPromise); text != "" {
			o.lastingf("%s", text)
		}
	}
}

// awaitSuccessors observes the groups until each has a successor, or the bound of a failover has passed.
func (o *forecastOracle) awaitSuccessors(trials []*trial, owner *host) {
	lease := o.env.Leases[0]
	limit := core.ReassignTimeout + timing.CompoundFailover(lease, 0) + lease
	for end := o.now + limit; o.now < end && !o.allKept(trials); {
		o.run(lockstep)
		for _, t := range trials {
			t.observe(o.Holder(t.addr), owner, o.now, lease)
		}
	}
}

// collect returns a trial for each group that owner holds.
func (o *forecastOracle) collect(owner *host, graceful bool) (trials []*trial) {
	for _, g := range availabilityGroups {
		if o.Holder(g.addr) != owner {
			continue
		}
		t := &trial{groupSetup: g}
		for _, h := range o.hosts {
			if o.lans != nil && o.lans.isCutOffUnknowingly(g.link, h) {
				t.untestable = append(t.untestable, h)
			}
		}
		trials = append(trials, t)
	}
	for _, h := range o.hosts {
		if !h.isRunning() || h.isSharedWitness() {
			continue
		}
		s := o.predict(o, h)
		for _, t := range trials {
			i := slices.IndexFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.Name == t.name })
			if i < 0 || s.VIPs[i].Owner != owner.node.Name {
				continue // the node has an outdated state, and so makes no forecast about this owner
			}
			p := prediction{h, s.VIPs[i].Forecast.IfFails}
			if graceful {
				p.Outcome = s.VIPs[i].Forecast.IfStopped
			}
			o.tracef("n%d predicts for %s: %s", h.i+1, t.name, p.Describe())
			t.predictions = append(t.predictions, p)
		}
	}
	return trials
}

func (t *trial) observe(holder, previousOwner *host, now, lease time.Duration) {
	if holder != t.holder || previousOwner.alive {
		t.holder = holder
		t.heldSince = now
	}
	// An owner that has lost its quorum keeps the VIP until its last lease expires.
	if t.successor == nil && holder != nil && holder != previousOwner && now-t.heldSince > 3*lease {
		t.successor = holder
	}
}

// allKept reports whether every group has a successor that the client reaches, so that the run may end.
func (o *forecastOracle) allKept(trials []*trial) bool {
	return !slices.ContainsFunc(trials, func(t *trial) bool { return t.successor == nil || !o.pingVIP(t.link, t.addr) })
}

// compare describes the first prediction to which judge objects, or returns "" if there is none.
func (o *forecastOracle) compare(t *trial, owner *host, graceful bool, judge func(*trial, prediction) string) string {
	for _, p := range t.predictions {
		if actual := judge(t, p); actual != "" {
			return fmt.Sprintf("n%d predicted that if n%d goes (graceful: %t), for group %s %q, but %s; lease %v; %s",
				p.by.i+1, owner.i+1, graceful, t.name, p.Describe(), actual, o.env.Leases[0], o.describe)
		}
	}
	return ""
}

// contradiction returns what has happened if that contradicts the prediction p, and otherwise "".
func (o *forecastOracle) contradiction(t *trial, p prediction) string {
	switch {
	case p.Result == nodestatus.ResultUnknown && !o.hasFaults:
		return "the cluster has no faults"
	case p.Result == nodestatus.ResultDown && o.isServed(t), p.isPromise() && o.hasOtherSuccessor(t, p):
		return t.successor.node.Name + " took over"
	}
	return o.brokenPromise(t, p)
}

// hasOtherSuccessor reports whether a host that p does not name has taken over without a known reason.
func (o *forecastOracle) hasOtherSuccessor(t *trial, p prediction) bool {
	return t.successor != nil && !slices.Contains(p.Successors, t.successor.node.Name) && !o.hasLostLastPeer(t, p)
}

// brokenPromise returns what has happened if the client is worse off than p promised, and otherwise "".
func (o *forecastOracle) brokenPromise(t *trial, p prediction) string {
	switch {
	case !p.isPromise():
		return ""
	case t.successor == nil:
		return "the VIP stayed down"
	case p.Result == nodestatus.ResultUnhealthy || o.hasLostLastPeer(t, p):
		return ""
	case t.successor.checkFails:
		return t.successor.node.Name + " fails its health check"
	case !o.reachesRouter(t.link, ipLayer, t.successor) && !slices.Contains(t.untestable, t.successor):
		return "the client does not reach " + t.successor.node.Name
	}
	return ""
}

// isServed reports whether the group has a successor that reaches the client and can keep its lease. Over a
// path that loses nearly everything, a host gets a lease now and then.
func (o *forecastOracle) isServed(t *trial) bool {
	if t.successor == nil || !o.reachesRouter(t.link, ipLayer, t.successor) {
		return false
	}
	hasUsablePath := func(h *host) bool {
		return h != t.successor && h.isRunning() && o.canCall(h.i, t.successor.i)
	}
	return slices.ContainsFunc(o.hosts, hasUsablePath)
}

// hasLostLastPeer reports whether a predicted successor has been passed over because the owner was the last
// host that replied to it on the LAN. The successor then looks as cut off as a host that really is.
func (o *forecastOracle) hasLostLastPeer(t *trial, p prediction) bool {
	isPassedOver := func(h *host) bool {
		return h != t.successor && slices.Contains(p.Successors, h.node.Name) && o.lans.seemsCutOff(t.link, h)
	}
	return o.lans != nil && !slices.Contains(p.Successors, t.successor.node.Name) && slices.ContainsFunc(o.hosts, isPassedOver)
}

// daemonStatus returns the status of h as its daemon would: with the results of the voters' TCP probes, the
// findings that the peers report, and the forecasts.
func daemonStatus(c *forecastOracle, h *host) nodestatus.Status {
	s := h.agent.Core().Status(h.clock())
	for i := range s.Members {
		m := &s.Members[i]
		peer := c.hosts[slices.IndexFunc(c.hosts, func(p *host) bool { return p.node.Name == m.Name })]
		if !m.Alive || !peer.isRunning() || peer.isSharedWitness() {
			continue
		}
		own := peer.agent.Core().Status(peer.clock())
		if peer != h && c.passesDatagrams(peer.i, h.i) {
			m.Findings = slices.DeleteFunc(diagnose.FindingsToReport(own), func(r nodestatus.ReportedFinding) bool {
				return !slices.ContainsFunc(c.earlier[peer], func(e nodestatus.ReportedFinding) bool { return e.ID == r.ID })
			})
		}
		for _, voter := range own.AllVoters() {
			to := c.hosts[slices.IndexFunc(c.hosts, func(p *host) bool { return p.node.Name == voter.Name })]
			if m.Voter && voter.Alive && !c.canDial(peer, to) {
				m.UnreachableVoters = append(m.UnreachableVoters, voter.Name)
			}
		}
	}
	new(forecast.Forecaster).Annotate(&s, h.agent.Core().Controller.Observe())
	return s
}

// canDial reports whether a new connection from one host to another would open on any network.
func (w *World) canDial(from, to *host) bool {
	passes := func(path pathstate.Path) bool { return w.passesTCP(path, from.i, to.i) }
	return from == to || w.canCall(from.i, to.i) && slices.ContainsFunc(from.pathsTo(to), passes)
}

// placementAloneStatus returns the status of h with the answers of release f0b6f2b9, whose `quorate
// explain` ran fsm.Place without the owner, and ignored the quorum and the successor's health.
func placementAloneStatus(_ *forecastOracle, h *host) nodestatus.Status {
	s := h.agent.Core().Status(h.clock())
	in := h.agent.Core().Controller.Inputs()
	for i := range s.VIPs {
		v := &s.VIPs[i]
		view := in.View()
		view.Nodes[in.Owner(v.Name)] = fsm.NodeView{}
		outcome := nodestatus.Outcome{Result: nodestatus.ResultDown}
		for _, a := range fsm.Place(in.State, view) {
			if a.Group == v.Name {
				outcome = nodestatus.Outcome{Result: nodestatus.ResultHealthy, Successors: []string{in.State.NameOf(a.Owner)}}
			}
		}
		if outcome.Result == nodestatus.ResultHealthy && in.Leader == in.Owner(v.Name) { // "or to the new leader"
			outcome.Successors = slicesx.Map(s.Members, func(m nodestatus.MemberStatus) string { return m.Name })
		}
		if !s.Quorum {
			outcome = nodestatus.Outcome{Result: nodestatus.ResultUnknown}
		}
		v.Forecast = &nodestatus.Forecast{IfFails: outcome, IfStopped: outcome}
	}
	return s
}

// settle injects f and waits until the cluster has reacted, without judging that reaction.
func (o *availabilityOracle) settle(f faultSet) {
	if o.injected != (faultSet{}) {
		o.detectionTime = recoveryTime // the nodes' estimates of packet loss decay slowly
	}
	o.begin(f)
	d := o.detectionTime + o.outageLimit(o.groups[0]) + time.Second
	for end := o.now + d; o.now < end; {
		o.run(lockstep)
		o.trackPairing(lockstep)
	}
	o.detectionTime = 0
}

// forecastOracle returns the forecast oracle for the current state of o.
func (o *availabilityOracle) forecastOracle() *forecastOracle {
	faults := o.injected
	for i := range faults.hosts {
		faults.hosts[i].drained = false // a drain is the operator's choice
	}
	return &forecastOracle{
		checkedCluster: o.checkedCluster,
		hasFaults:      faults != faultSet{},
		lans:           o,
		predict:        daemonStatus,
		describe:       fmt.Sprintf("%v; faults: %v", o.env.Networks, &o.injected),
	}
}
