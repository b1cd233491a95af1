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
	// Time limit for the new owner to report its failover timings (fsm.Phases).
	phaseReportTimeout = 2 * time.Second
)

// A drillRun is the state of one failover drill, on the node that coordinates it.
type drillRun struct {
	*Drills
	st        nodestatus.Status // status before the fault
	report    api.TryReport
	epoch     uint64
	vmac      bool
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
func (n *Drills) Try(ctx context.Context, req api.TryRequest, user string) (none api.TryReport, err error) {
	if n.Shadow {
		return none, errShadow
	}
	if _, err := n.Member.State(); err != nil {
		return none, err
	}
	t := &drillRun{
		Drills:    n,
		requester: n.formatRequester(user),
		nonce:     max(rand.Uint64(), 1),
		nodeByMAC: map[string]string{},
	}
	objections, err := t.plan(ctx, req)
	if err != nil {
		return none, err
	}
	if len(objections) > 0 && !req.Force {
		return none, fmt.Errorf("nothing was done, because the safety checks failed:\n  %s\nuse --force to run the drill anyway",
			strings.Join(objections, "\n  "))
	}
	t.report.Objections = objections
	t.report.Hosts = []drill.Host{}
	if req.DryRun {
		return t.report, nil
	}
	if err := t.startProbes(ctx, req.Force); err != nil {
		return none, fmt.Errorf("nothing was done: %w", err)
	}
	n.Log.Warn("starting failover drill",
		"fault", t.report.Fault, "group", req.Group, "owner", t.report.Owner, "by", t.requester)
	err = t.injectFault(ctx)
	t.collectResults(ctx, err != nil)
	if err != nil {
		return none, err
	}
	t.finishReport(ctx)
	return t.report, nil
}

// callMember sends a drill request to m, or handles it locally if m is this node.
func (t *drillRun) callMember(ctx context.Context, m nodestatus.MemberStatus, q drillRequest) (drillReply, error) {
	if m.Name == t.st.Node {
		return t.handleRequest(ctx, q)
	}
	return callPeer[drillReply](ctx, t.Node, m.Instance, (*peerlink.Client).Try, q)
}

// plan fills in the drill plan, and returns the safety checks that failed.
func (t *drillRun) plan(ctx context.Context, req api.TryRequest) (objections []string, err error) {
	if t.st, err = t.Agent.Status(ctx); err != nil {
		return nil, err
	}
	v := api.FindGroup(t.st, req.Group)
	doc := t.Document()
	def, known := doc.Group(req.Group)
	switch {
	case v.Name == "" || !known:
		return nil, fsm.UnknownGroup(doc, req.Group)
	case v.Owner == "":
		return nil, fmt.Errorf("nothing was done: %s has no owner; run quorate explain %[1]s for the reason", req.Group)
	case req.ExpectedEpoch != 0 && v.Epoch != req.ExpectedEpoch:
		return nil, fmt.Errorf("nothing was done: %s has moved to %s in the meantime: %w",
			req.Group, v.Owner, fsm.ErrStale)
	case req.Kill && v.Owner == t.st.Node:
		return nil, fmt.Errorf("nothing was done: %s is on this node, whose daemon cannot report its own kill; run "+
			"the drill on another node", req.Group)
	}
	t.epoch = v.Epoch
	t.vmac = def.VMAC
	t.report.Epoch = v.Epoch
	t.report.TryPlan = api.TryPlan{
		Group:           req.Group,
		Fault:           "move",
		Address:         def.Addresses[0].Addr().String(),
		Owner:           v.Owner,
		Groups:          []string{req.Group},
		Probes:          []string{},
		DurationMS:      req.Duration().Milliseconds(),
		WorstFailoverMS: election.Millis(config.WorstFailover(t.Config.Lease, t.Config.Grace())),
	}
	e, err := t.Agent.Explain(ctx, req.Group)
	if err != nil {
		return nil, err
	}
	if req.Kill {
		t.report.Fault = "kill"
		t.report.Groups = nil
		for _, other := range t.st.VIPs {
			if other.Owner == v.Owner {
				t.report.Groups = append(t.report.Groups, other.Name)
			}
		}
	} else {
		t.report.Groups = append(t.report.Groups, e.Together...)
	}
	objections = append(healthObjections(t.st, v, req.Kill), checkDuration(t.report.TryPlan)...)
	next, reason := nextOwner(e, v.Owner, req.To)
	t.report.Next = next
	if reason != "" {
		objections = append(objections, reason)
	}
	if req.Kill {
		objections = append(objections, t.checkOtherGroups(ctx, req.Group, v.Owner)...)
	}
	return append(objections, t.selectProbes(ctx)...), nil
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
	members := slices.Clone(st.Members)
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

// checkOtherGroups returns an objection for each other group on owner that no node could take over
// if owner were killed.
func (t *drillRun) checkOtherGroups(ctx context.Context, group, owner string) (out []string) {
	for _, name := range t.report.Groups {
		if name == group {
			continue
		}
		e, err := t.Agent.Explain(ctx, name)
		if err != nil {
			out = append(out, err.Error())
		} else if _, reason := nextOwner(e, owner, ""); reason != "" {
			out = append(out, fmt.Sprintf("%s is also on %s: %s", name, owner, reason))
		}
	}
	return out
}

// selectProbes chooses the nodes that probe the VIP. They must be on the group's LAN and must not
// be the owner. The next owner is chosen last, because it cannot probe the VIP once it holds it.
func (t *drillRun) selectProbes(ctx context.Context) (objections []string) {
	ctx, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	var all []*probeNode
	for _, m := range t.st.Members {
		if m.Alive {
			all = append(all, &probeNode{MemberStatus: m})
		}
	}
	forEachParallel(all, func(a *probeNode) {
		a.reply, a.err = t.callMember(ctx, a.MemberStatus, drillRequest{Locate: &locateRequest{Group: t.report.Group}})
	})
	var failures []string
	var last []*probeNode
	for _, a := range all {
		if a.err != nil {
			failures = append(failures, a.Name+": "+a.err.Error())
			continue
		}
		if !t.vmac {
			t.nodeByMAC[a.reply.MAC] = a.Name
		}
		switch a.Name {
		case t.report.Owner:
		case t.report.Next:
			last = append(last, a)
		default:
			t.probes = append(t.probes, a)
		}
	}
	noIndependentProbe := len(t.probes) == 0
	t.probes = append(t.probes, last...)
	t.probes = t.probes[:min(len(t.probes), maxProbes)]
	for _, a := range t.probes {
		t.report.Probes = append(t.report.Probes, a.Name)
	}
	if noIndependentProbe {
		objections = append(objections,
			"no node on the LAN can probe the VIP, apart from the current and the next owner"+
				humanize.Parenthesize(strings.Join(failures, "; ")))
	}
	return objections
}

// startProbes starts the probes and waits until they receive steady replies. Unless force is set,
// at least one node other than the next owner must succeed.
func (t *drillRun) startProbes(ctx context.Context, force bool) error {
	ctx, cancel := context.WithTimeout(ctx, probeStartTimeout)
	defer cancel()
	q := drillRequest{
		Start: &startProbeRequest{
			Nonce:      t.nonce,
			Group:      t.report.Group,
			Epoch:      t.epoch,
			DurationMS: t.report.DurationMS,
		},
	}
	forEachParallel(t.probes, func(a *probeNode) { _, a.err = t.callMember(ctx, a.MemberStatus, q) })
	var errs []error
	for _, a := range t.probes {
		if a.err != nil {
			errs = append(errs, fmt.Errorf("%s cannot probe the VIP: %w", a.Name, a.err))
		} else if a.Name != t.report.Next {
			return nil
		}
	}
	if force {
		return nil
	}
	t.collectResults(context.WithoutCancel(ctx), true)
	return errors.Join(errs...)
}

// injectFault moves the group or kills the owner's daemon, according to the plan.
func (t *drillRun) injectFault(ctx context.Context) error {
	r := t.report
	if r.Fault == "move" {
		if err := t.Agent.Move(ctx, r.Group, r.Next); err != nil {
			return fmt.Errorf("move %s to %s: %w", r.Group, r.Next, err)
		}
		return nil
	}
	owner, known := t.originalOwner(ctx)
	if !known {
		return fsm.ErrUnknown
	}
	if _, err := t.callMember(ctx, owner,
		drillRequest{Kill: &killRequest{Group: r.Group, Epoch: t.epoch, By: t.requester}}); err != nil {
		return fmt.Errorf("kill the daemon on %s: %w", r.Owner, err)
	}
	return nil
}

// collectResults waits for the result of each probe. If stop is set, the probes end immediately.
func (t *drillRun) collectResults(ctx context.Context, stop bool) {
	if stop {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, peerQueryTimeout)
		defer cancel()
	}
	forEachParallel(t.probes, func(a *probeNode) {
		if a.err == nil {
			a.reply, a.err = t.callMember(ctx, a.MemberStatus, drillRequest{
				Result: &probeResultRequest{Nonce: t.nonce, Stop: stop},
			})
		}
	})
}

// finishReport merges the probe results into the report and decides whether the drill passed.
func (t *drillRun) finishReport(ctx context.Context) {
	r := &t.report
	state := t.Member.Raft().State()
	assignment := state.Assignments[r.Group]
	r.NewOwner = state.NameOf(assignment.Owner)
	r.Epoch = assignment.Epoch
	twoOwnersMS := 0.0
	for _, a := range t.probes {
		switch {
		case a.err != nil:
			r.Notes = append(r.Notes, fmt.Sprintf("%s could not measure: %v", a.Name, a.err))
			continue
		case a.reply.Seen == nil:
			r.Notes = append(r.Notes, a.Name+" returned no measurements")
			continue
		}
		twoOwnersMS = max(twoOwnersMS, a.reply.Seen.TwoOwnersMS)
		if r.Probe == "" && !a.reply.BecameOwner && a.Name != r.NewOwner {
			r.Probe = a.Name
			r.Analysis = *a.reply.Seen
		}
	}
	r.TwoOwnersMS = twoOwnersMS
	for i, h := range r.Hosts {
		r.Hosts[i].Node = t.nodeByMAC[h.MAC]
	}
	_, recovered := t.originalOwner(ctx)
	r.OwnerRecovered = r.Fault == "kill" && assignment.Epoch == t.epoch && r.UpAtEnd && recovered
	if t.vmac {
		r.Notes = append(r.Notes,
			"the group uses a virtual MAC address, so the probe cannot detect two simultaneous owners")
	}
	if assignment.Epoch != t.epoch {
		r.Event = t.waitForOwnerEvent(ctx)
	}
	r.Failures = evaluateDrill(*r, t.epoch)
	r.Passed = len(r.Failures) == 0
}

// originalOwner returns the node that owned the group before the fault, if its daemon is reachable.
func (t *drillRun) originalOwner(ctx context.Context) (m nodestatus.MemberStatus, reachable bool) {
	st, _ := t.Agent.Status(ctx) // on error, st has no members
	return slicesx.Find(st.Members, func(m nodestatus.MemberStatus) bool { return m.Name == t.report.Owner && m.Alive })
}

// waitForOwnerEvent returns the group's first owner change since the fault, or nil. It waits up to
// phaseReportTimeout for the event to include the timings of all failover phases.
func (t *drillRun) waitForOwnerEvent(ctx context.Context) (event *api.Event) {
	ctx, cancel := context.WithTimeout(ctx, phaseReportTimeout)
	defer cancel()
	for range syncx.Ticks(ctx, drillPollInterval) {
		all := api.EventsAfter(t.Member.Raft().State(), t.epoch).Events
		i := slices.IndexFunc(all, func(e api.Event) bool {
			return e.Kind == fsm.EventOwner.String() && e.Group == t.report.Group && e.Index > t.epoch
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

// evaluateDrill returns the reasons why a drill failed, if any. The before argument is the epoch
// (log index) of the group's assignment before the fault.
func evaluateDrill(r api.TryReport, before uint64) (failures []string) {
	add := func(format string, args ...any) { failures = append(failures, fmt.Sprintf(format, args...)) }
	switch {
	case r.Probe == "":
		add("nothing was measured: no node other than the new owner could probe the VIP")
	case r.TwoOwnersMS > 0:
		add("two hosts answered for %s at the same time for %s; identify them immediately",
			r.Address, humanize.PreciseDuration(r.TwoOwnersMS))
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
	case r.OutageMS > r.WorstFailoverMS:
		add("%s was down for %s (at least %s); the configured worst case is %s",
			r.Address, humanize.PreciseDuration(r.OutageMS), humanize.PreciseDuration(r.MinOutageMS),
			humanize.PreciseDuration(r.WorstFailoverMS))
	case r.ResolutionMS > r.WorstFailoverMS:
		add("%s sent no probe for %s, which is longer than the worst-case failover time; retry when it is less busy",
			r.Probe, humanize.PreciseDuration(r.ResolutionMS))
	}
	return failures
}
