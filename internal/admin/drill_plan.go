package admin

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// plan fills in the drill plan, and returns the safety checks that failed.
func (r *drillRun) plan(ctx context.Context, req api.TryRequest) (objections []string, err error) {
	if r.st, err = r.Status(ctx); err != nil {
		return nil, err
	}
	isTolerant := func(st nodestatus.Status) bool { return diagnose.FaultTolerance(st.AllVoters()) > 0 }
	r.st = api.AwaitFollowers(ctx, r.st, r.Status, isTolerant)
	v := api.FindGroup(r.st, req.Group)
	doc := r.Document()
	def, known := doc.Group(req.Group)
	switch {
	case v.Name == "" || !known:
		return nil, fsm.UnknownGroup(doc, req.Group)
	case v.Owner == "":
		return nil, fmt.Errorf("nothing was done: %s has no owner; run quorate explain %[1]s for the reason", req.Group)
	case req.ExpectedEpoch != 0 && v.Epoch != req.ExpectedEpoch:
		return nil, fmt.Errorf("nothing was done: %s has moved to %s in the meantime: %w",
			req.Group, v.Owner, fsm.ErrStale)
	case req.Kill && v.Owner == r.st.Node:
		return nil, fmt.Errorf("nothing was done: %s is on this node, whose daemon cannot report its own kill; run "+
			"the drill on another node", req.Group)
	}
	r.epoch = v.Epoch
	r.vmac = def.VMAC
	r.preempt = def.Preempt.Yes
	r.report.Epoch = v.Epoch
	r.report.TryPlan = api.TryPlan{
		Group:           req.Group,
		Fault:           "move",
		Address:         def.Addresses[0].Addr().String(),
		Owner:           v.Owner,
		Groups:          []string{req.Group},
		Probes:          []string{},
		DurationMS:      req.Duration().Milliseconds(),
		WorstFailoverMS: election.Millis(worstFailover(r.Config, r.st)),
		BeforeActive:    v.BeforeActive,
	}
	e, err := r.Agent.Explain(ctx, req.Group)
	if err != nil {
		return nil, err
	}
	if req.Kill {
		r.report.Fault = "kill"
		r.report.Groups = nil
		for _, other := range r.st.VIPs {
			if other.Owner == v.Owner {
				r.report.Groups = append(r.report.Groups, other.Name)
			}
		}
	} else {
		r.report.Groups = append(r.report.Groups, e.Together...)
	}
	objections = append(healthObjections(r.st, v, req.Kill), checkDuration(r.Config, req.Duration())...)
	objections = append(objections, r.chooseNext(e, v, req)...)
	return append(objections, r.selectProbes(ctx)...), nil
}

// worstFailover returns the longest outage with which a drill passes, on a node with status st.
func worstFailover(cfg *config.Config, st nodestatus.Status) time.Duration {
	return config.WorstFailoverWithDisks(cfg.Lease, cfg.Grace(), humanize.FromMillis(st.SlowestSyncMS))
}

// chooseNext sets the node that takes over in the drill, and returns the objections to that takeover.
func (r *drillRun) chooseNext(e fsm.Explanation, v nodestatus.VIPStatus, req api.TryRequest) (objections []string) {
	next, reason := nextOwner(e, v.Owner, req.To)
	r.report.Next = next
	if reason != "" {
		objections = append(objections, reason)
	}
	if v.Forecast == nil {
		return objections
	}
	outcome := v.Forecast.IfFails
	switch {
	case req.Kill && len(outcome.Successors) > 0:
		r.report.Next = outcome.Successors[0]
		r.report.Successors = outcome.Successors
	case outcome.Code == nodestatus.CodeAddressTaken, outcome.Code == nodestatus.CodeHeldElsewhere:
		objections = append(objections, v.Name+" would stay down: "+outcome.Reason)
	}
	if req.Kill {
		objections = append(objections, killObjections(r.st, v)...)
	}
	return objections
}

// checkDuration returns an objection if the observation could end before the failover does. After a
// daemon dies, its kernel keeps serving the VIPs until the lease expires.
//
// The disks do not count. Their worst case is far above their usual delay, and can exceed the longest
// observation, so a measurement would refuse the drill on the hosts that need it most.
func checkDuration(cfg *config.Config, observe time.Duration) []string {
	failover := config.WorstFailover(cfg.Lease, cfg.Grace())
	need := failover + steadyDuration
	if observe >= need {
		return nil
	}
	format := func(d time.Duration) string { return humanize.PreciseDuration(election.Millis(d)) }
	return []string{fmt.Sprintf("a failover can take %s, so the drill must probe for at least %s, but --for is %s",
		format(failover), format(need), format(observe))}
}

// healthObjections returns the reasons why the current state of the cluster makes a drill unsafe.
func healthObjections(st nodestatus.Status, v nodestatus.VIPStatus, kill bool) (out []string) {
	members := st.AllVoters()
	without := ""
	for i := range members {
		if kill && members[i].Name == v.Owner {
			members[i].Alive = false
			without = "without " + v.Owner + " "
		}
	}
	if !st.Quorum {
		out = append(out, "this node has no quorum")
	}
	if diagnose.FaultTolerance(members) < 0 {
		out = append(out, without+"too few voters remain to elect an owner; run quorate members to see which are "+
			"unreachable or not ready")
	}
	if v.Unconfirmed {
		out = append(out, v.Name+" is held without quorum (on_quorum_loss: hold), so another node may hold it too")
	} else if !v.IsServed() {
		out = append(out, v.Owner+" owns "+v.Name+" but is not serving it")
	}
	return out
}

// nextOwner returns the node that will take over the group, or the reason why no node can. If to is
// not empty, only that node is considered.
func nextOwner(e fsm.Explanation, owner, to string) (next, reason string) {
	var rejected []string
	for _, c := range e.Candidates {
		switch {
		case c.Name == owner || to != "" && c.Name != to:
		case c.Fit && len(c.Unfit) == 0: // a move would make a node forget that it has lost its address
			return c.Name, ""
		default:
			rejected = append(rejected, c.Name+" "+humanize.Join(c.Why))
		}
	}
	switch {
	case to == "":
		reason = "no other node can take over " + e.Group
	case to == owner:
		reason = to + " already owns " + e.Group
	case rejected == nil:
		reason = to + " is not a node of this cluster"
	default:
		reason = to + " cannot take over " + e.Group
	}
	return to, reason + humanize.Prefixed(": ", strings.Join(rejected, "; "))
}

// killObjections returns an objection for each other group on the owner of drilled that would go down, or
// move to a failing node, if that owner were killed. A drill may test what the forecast cannot tell, and
// whether a host setting really blocks clients. healthObjections covers the loss of the quorum.
func killObjections(st nodestatus.Status, drilled nodestatus.VIPStatus) (out []string) {
	for _, v := range st.VIPs {
		if v.Owner != drilled.Owner || v.Name == drilled.Name || v.Forecast == nil {
			continue
		}
		switch o := v.Forecast.IfFails; {
		case o.Code == nodestatus.CodeQuorumLost, o.Code == nodestatus.CodeHostSetting:
		case o.Result == nodestatus.ResultDown, o.Result == nodestatus.ResultUnhealthy:
			out = append(out, fmt.Sprintf("%s is also on %s, and if that node fails, %s", v.Name, v.Owner, o.Describe()))
		}
	}
	return out
}

// selectProbes chooses the nodes that probe the VIP. They must be on the group's LAN and must not
// be the owner. The next owner is chosen last, because it gets no reply from itself.
func (r *drillRun) selectProbes(ctx context.Context) (objections []string) {
	ctx, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	var all []*probeNode
	for _, m := range r.st.Members {
		if m.Alive {
			all = append(all, &probeNode{MemberStatus: m})
		}
	}
	forEachParallel(all, func(p *probeNode) {
		p.reply, p.err = r.callMember(ctx, p.MemberStatus, drillRequest{Locate: &locateRequest{Group: r.report.Group}})
	})
	var failures []string
	var last []*probeNode
	for _, p := range all {
		if p.err != nil {
			failures = append(failures, p.Name+": "+p.err.Error())
			continue
		}
		if !r.vmac {
			r.nodeByMAC[p.reply.MAC] = p.Name
		}
		switch p.Name {
		case r.report.Owner:
		case r.report.Next:
			last = append(last, p)
		default:
			r.probes = append(r.probes, p)
		}
	}
	noIndependentProbe := len(r.probes) == 0
	r.probes = append(r.probes, last...)
	r.probes = r.probes[:min(len(r.probes), maxProbes)]
	for _, p := range r.probes {
		r.report.Probes = append(r.report.Probes, p.Name)
	}
	switch {
	case !noIndependentProbe:
		return nil
	case len(last) == 0:
		return []string{"no node on the LAN can probe the VIP, apart from its owner" +
			humanize.Parenthesize(strings.Join(failures, "; "))}
	}
	r.report.SelfMeasured = true
	return selfMeasureObjections(r.st)
}

// selfMeasureObjections returns the objections to a drill in which only the next owner probes the VIP.
func selfMeasureObjections(st nodestatus.Status) (out []string) {
	for _, m := range st.Members {
		if !m.Alive {
			out = append(out, fmt.Sprintf("%s is unreachable, so a failure during the drill could leave the VIP down", m.Name))
		}
	}
	return out
}
