package admin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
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
		if _, err := r.Agent.Move(ctx, report.Group, report.Next); err != nil {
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
	if report.Probe != "" && !report.UpAtEnd && report.WorstFailoverMS > float64(report.DurationMS) {
		notes = append(notes, fmt.Sprintf("a failover can take %s, which is longer than the drill probed; "+
			"run `quorate events` to see whether it has finished", humanize.PreciseDuration(report.WorstFailoverMS)))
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
