package admin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	maxProbes         = 3               // maximum number of nodes that probe the VIP
	peerQueryTimeout  = time.Second     // time limit for a simple request to another node
	probeStartTimeout = 3 * time.Second // time limit for the probes to receive steady replies
	// Time limit for the new owner to report its failover timings (fsm.FailoverPhases).
	phaseReportTimeout = 2 * time.Second
)

// A drillRun is the state of one failover drill, on the node that coordinates it.
type drillRun struct {
	*Drills
	st        nodestatus.Status // status before the fault
	report    api.TryReport
	epoch     uint64
	vmac      bool
	preempt   bool
	requester string
	nonce     uint64
	nodeByMAC map[string]string // node names by MAC address
	probes    []*probeNode
}

// A probeNode is a node that probes the VIP with ARP or neighbour solicitations during a drill.
type probeNode struct {
	nodestatus.MemberStatus
	reply drillReply
	err   error
}

// Try runs a failover drill: it moves a group or kills its owner's daemon, and measures the outage.
func (d *Drills) Try(ctx context.Context, req api.TryRequest, user string) (none api.TryReport, err error) {
	if d.Shadow {
		return none, errShadow
	}
	if _, err := d.Member.State(); err != nil {
		return none, err
	}
	run := &drillRun{
		Drills:    d,
		requester: d.formatRequester(user),
		nonce:     max(rand.Uint64(), 1),
		nodeByMAC: map[string]string{},
	}
	objections, err := run.plan(ctx, req)
	if err != nil {
		return none, err
	}
	if len(objections) > 0 && !req.Force {
		return none, fmt.Errorf("nothing was done, because the safety checks failed:\n  %s\nuse --force to run the drill anyway",
			strings.Join(objections, "\n  "))
	}
	run.report.Objections = objections
	run.report.Hosts = []drill.Host{}
	if req.DryRun {
		return run.report, nil
	}
	if err := run.startProbes(ctx, req.Force); err != nil {
		return none, fmt.Errorf("nothing was done: %w", err)
	}
	d.Log.Warn("starting failover drill",
		"fault", run.report.Fault, "group", req.Group, "owner", run.report.Owner, "by", run.requester)
	err = run.injectFault(ctx)
	run.collectResults(ctx, err != nil)
	if err != nil {
		return none, err
	}
	run.finishReport(ctx)
	return run.report, nil
}

// callMember sends a drill request to m, or handles it locally if m is this node.
func (r *drillRun) callMember(ctx context.Context, m nodestatus.MemberStatus, q drillRequest) (drillReply, error) {
	if m.Name == r.st.Node {
		return r.handleRequest(ctx, q)
	}
	if r.Member.IsSharedWitness(m.Address) {
		return drillReply{}, errors.New("a shared witness cannot probe")
	}
	return callPeer[drillReply](ctx, r.Node, m.Instance, (*peerlink.Client).RunDrill, q)
}

// plan fills in the drill plan, and returns the safety checks that failed.
func (r *drillRun) plan(ctx context.Context, req api.TryRequest) (objections []string, err error) {
	if r.st, err = r.Status(ctx); err != nil {
		return nil, err
	}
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
		WorstFailoverMS: election.Millis(config.WorstFailover(r.Config.Lease, r.Config.Grace())),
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
	objections = append(healthObjections(r.st, v, req.Kill), checkDuration(r.report.TryPlan)...)
	objections = append(objections, r.chooseNext(e, v, req)...)
	return append(objections, r.selectProbes(ctx)...), nil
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
func checkDuration(p api.TryPlan) []string {
	if need := p.WorstFailoverMS + election.Millis(steadyDuration); float64(p.DurationMS) < need {
		return []string{fmt.Sprintf("a failover can take %s, so the drill must probe for at least %s, but --for is %s",
			humanize.PreciseDuration(p.WorstFailoverMS), humanize.PreciseDuration(need),
			humanize.PreciseDuration(float64(p.DurationMS)))}
	}
	return nil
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
		case c.Fit:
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
	r.report.SelfMeasured = last[0].reply.CanSelfMeasure
	return selfMeasureObjections(r.st, last[0])
}

// selfMeasureObjections returns the objections to a drill in which only the next owner probes the VIP.
func selfMeasureObjections(st nodestatus.Status, next *probeNode) (out []string) {
	if !next.reply.CanSelfMeasure {
		out = append(out, fmt.Sprintf("only %s can probe the VIP, and its version of quorate cannot measure its own "+
			"takeover; upgrade %[1]s first", next.Name))
	}
	for _, m := range st.Members {
		if !m.Alive {
			out = append(out, fmt.Sprintf("%s is unreachable, so a failure during the drill could leave the VIP down", m.Name))
		}
	}
	return out
}

// startProbes starts the probes and waits until they receive steady replies. Unless force is set,
// at least one node that can measure the takeover must succeed.
func (r *drillRun) startProbes(ctx context.Context, force bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeStartTimeout)
	defer cancel()
	q := drillRequest{
		Start: &startProbeRequest{
			Nonce:       r.nonce,
			Group:       r.report.Group,
			Epoch:       r.epoch,
			DurationMS:  r.report.DurationMS,
			SelfMeasure: r.report.SelfMeasured,
		},
	}
	forEachParallel(r.probes, func(p *probeNode) { _, p.err = r.callMember(ctx, p.MemberStatus, q) })
	var errs []error
	for _, p := range r.probes {
		if p.err != nil {
			errs = append(errs, fmt.Errorf("%s cannot probe the VIP: %w", p.Name, p.err))
		} else if p.Name != r.report.Next || r.report.SelfMeasured {
			return nil
		}
	}
	if force {
		return nil
	}
	r.collectResults(context.WithoutCancel(ctx), true)
	return errors.Join(errs...)
}

// injectFault moves the group or kills the owner's daemon, according to the plan.
func (r *drillRun) injectFault(ctx context.Context) error {
	report := r.report
	if report.Fault == "move" {
		if err := r.Agent.Move(ctx, report.Group, report.Next); err != nil {
			return fmt.Errorf("move %s to %s: %w", report.Group, report.Next, err)
		}
		return nil
	}
	owner, known := r.originalOwner(ctx)
	if !known {
		return fsm.ErrUnknown
	}
	kill := &killRequest{Group: report.Group, Epoch: r.epoch, By: r.requester}
	if _, err := r.callMember(ctx, owner, drillRequest{Kill: kill}); err != nil {
		return fmt.Errorf("kill the daemon on %s: %w", report.Owner, err)
	}
	return nil
}

// collectResults waits for the result of each probe. If stop is set, the probes end immediately.
func (r *drillRun) collectResults(ctx context.Context, stop bool) {
	if stop {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, peerQueryTimeout)
		defer cancel()
	}
	forEachParallel(r.probes, func(p *probeNode) {
		if p.err == nil {
			p.reply, p.err = r.callMember(ctx, p.MemberStatus, drillRequest{
				Result: &probeResultRequest{Nonce: r.nonce, Stop: stop},
			})
		}
	})
}

// finishReport merges the probe results into the report and decides whether the drill passed.
func (r *drillRun) finishReport(ctx context.Context) {
	report := &r.report
	state := r.Member.Raft().State()
	assignment := state.Assignments[report.Group]
	report.NewOwner = state.NameOf(assignment.Owner)
	report.Epoch = assignment.Epoch
	group, _ := r.localGroupStatus(ctx, report.Group) // on error, no hook is blamed
	twoOwnersMS := 0.0
	for _, p := range r.probes {
		switch {
		case p.err != nil:
			report.Notes = append(report.Notes, fmt.Sprintf("%s could not measure: %v", p.Name, p.err))
			continue
		case p.reply.Seen == nil:
			report.Notes = append(report.Notes, p.Name+" returned no measurements")
			continue
		}
		twoOwnersMS = max(twoOwnersMS, p.reply.Seen.TwoOwnersMS)
		independent := !p.reply.BecameOwner && p.Name != report.NewOwner
		if report.Probe == "" && (independent || report.SelfMeasured) {
			report.Probe = p.Name
			report.Analysis = *p.reply.Seen
		}
	}
	report.TwoOwnersMS = twoOwnersMS
	report.SelfMeasured = slices.ContainsFunc(r.probes, func(p *probeNode) bool { return p.reply.SelfMeasured })
	for i, h := range report.Hosts {
		report.Hosts[i].Node = r.nodeByMAC[h.MAC]
	}
	_, recovered := r.originalOwner(ctx)
	report.OwnerRecovered = report.Fault == "kill" && assignment.Epoch == r.epoch && report.UpAtEnd && recovered
	report.Notes = append(report.Notes, r.caveats()...)
	if assignment.Epoch != r.epoch {
		report.Event = r.waitForOwnerEvent(ctx)
	}
	if hooksMS := hookDurationMS(report.Event); hooksMS > 0 {
		report.Notes = append(report.Notes, fmt.Sprintf("stopping and starting the service took %s, which does not "+
			"count against the worst case", humanize.PreciseDuration(hooksMS)))
	}
	report.Failures = evaluateDrill(*report, r.epoch, describeHookDelay(*report, group))
	report.Passed = len(report.Failures) == 0
}

// caveats returns what the drill could not see, and what it leaves for the operator to do.
func (r *drillRun) caveats() (notes []string) {
	report := r.report
	if report.SelfMeasured {
		notes = append(notes, fmt.Sprintf("%s measured its own takeover, from the last reply of %s until it served the "+
			"VIP. It gets no reply from itself, and cannot see whether clients reach it: test %s from a client",
			report.Probe, report.Owner, report.Address))
	}
	if r.vmac {
		notes = append(notes, "the group uses a virtual MAC address, so the probe cannot detect two simultaneous owners")
	}
	if r.preempt && report.Fault == "move" {
		notes = append(notes, fmt.Sprintf("preempt does not undo a move; to undo it, run `quorate move %s %s`",
			report.Group, report.Owner))
	}
	return notes
}

// originalOwner returns the node that owned the group before the fault, if its daemon is reachable.
func (r *drillRun) originalOwner(ctx context.Context) (m nodestatus.MemberStatus, reachable bool) {
	st, _ := r.Agent.Status(ctx) // on error, st has no members
	return slicesx.Find(st.Members, func(m nodestatus.MemberStatus) bool { return m.Name == r.report.Owner && m.Alive })
}

// waitForOwnerEvent returns the group's first owner change since the fault, or nil. It waits up to
// phaseReportTimeout for the event to include the timings of all failover phases.
func (r *drillRun) waitForOwnerEvent(ctx context.Context) (event *api.Event) {
	ctx, cancel := context.WithTimeout(ctx, phaseReportTimeout)
	defer cancel()
	for range syncx.Ticks(ctx, drillPollInterval) {
		all := api.EventsAfter(r.Member.Raft().State(), r.epoch).Events
		i := slices.IndexFunc(all, func(e api.Event) bool {
			return e.Kind == fsm.EventOwnerChanged.String() && e.Group == r.report.Group && e.Index > r.epoch
		})
		if i < 0 {
			continue
		}
		event = &all[i]
		if event.Phases != nil && event.Phases.WaitedMS != nil {
			break
		}
	}
	return event
}

// evaluateDrill returns the reasons why a drill failed, if any. The before argument is the epoch of
// the group's assignment before the fault, and hookDelay is the result of describeHookDelay.
func evaluateDrill(r api.TryReport, before uint64, hookDelay string) (failures []string) {
	add := func(format string, args ...any) { failures = append(failures, fmt.Sprintf(format, args...)) }
	switch {
	case r.Probe == "":
		add("nothing was measured: no node other than the new owner could probe the VIP")
	case r.TwoOwnersMS > 0:
		add("two hosts answered for %s at the same time for %s; identify them immediately",
			r.Address, humanize.PreciseDuration(r.TwoOwnersMS))
	}
	if hookDelay != "" { // the hooks explain the outage, so it says nothing about the failover
		return append(failures, hookDelay)
	}
	switch {
	case r.OwnerRecovered:
	case r.Epoch == before, r.NewOwner == "":
		add("no node took over from %s", r.Owner)
	case r.Probe != "" && !r.UpAtEnd:
		add("%s took over, but the VIP is still down", r.NewOwner)
	}
	switch {
	case r.Probe == "":
	case r.OutageMS-hookDurationMS(r.Event) > r.WorstFailoverMS:
		add("%s was down for %s (at least %s); the configured worst case is %s",
			r.Address, humanize.PreciseDuration(r.OutageMS), humanize.PreciseDuration(r.MinOutageMS),
			humanize.PreciseDuration(r.WorstFailoverMS))
	case r.ResolutionMS > r.WorstFailoverMS:
		add("%s sent no probe for %s, which is longer than the worst-case failover time; retry when it is less busy",
			r.Probe, humanize.PreciseDuration(r.ResolutionMS))
	}
	return failures
}
