package admin

import (
	"cmp"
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
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	maxProbes  = 3               // how many nodes ask at the same time
	seatTime   = time.Second     // how long a node may take to say from where it would ask
	startTime  = 3 * time.Second // how long it may take until they get answers
	reportTime = 2 * time.Second // how long the new owner may take to report its phases
)

// A trial is one fault on purpose, on the node that was asked for it.
type trial struct {
	*Faults
	st     core.Status // before the fault
	report api.TryReport
	epoch  uint64
	vmac   bool
	by     string
	nonce  uint64
	macs   map[string]string // node by hardware address
	probes []*probing
}

// A probing is one node that asks who has the address.
type probing struct {
	core.MemberStatus
	reply tryReply
	err   error
}

// Try causes a fault on purpose, and measures its effect.
func (n *Faults) Try(ctx context.Context, req api.TryRequest, user string) (none api.TryReport, err error) {
	if n.Shadow {
		return none, errShadow
	}
	if _, err := n.Member.State(); err != nil {
		return none, err
	}
	t := &trial{Faults: n, by: n.by(user), nonce: max(rand.Uint64(), 1), macs: map[string]string{}}
	against, err := t.plan(ctx, req)
	if err != nil {
		return none, err
	}
	if len(against) > 0 && !req.Force {
		return none, fmt.Errorf("nothing was done, because the fault would not be survived, or not be measured:\n  %s\n--force does it all the same",
			strings.Join(against, "\n  "))
	}
	t.report.Against, t.report.Hosts = against, []drill.Host{}
	if req.DryRun {
		return t.report, nil
	}
	if err := t.start(ctx, req.Force); err != nil {
		return none, fmt.Errorf("nothing was done: %w", err)
	}
	n.Log.Warn("a fault on purpose", "fault", t.report.Fault, "group", req.Group, "owner", t.report.Owner, "by", t.by)
	err = t.fault(ctx)
	t.collect(ctx, err != nil)
	if err != nil {
		return none, err
	}
	t.conclude(ctx)
	return t.report, nil
}

// ask asks a member, which may be this node.
func (t *trial) ask(ctx context.Context, m core.MemberStatus, q tryQuestion) (tryReply, error) {
	if m.Name == t.st.Node {
		return t.answer(ctx, q)
	}
	return ask[tryReply](ctx, t.Node, m.Instance, (*peerlink.Client).Try, q)
}

// plan says what will happen, and what speaks against it.
func (t *trial) plan(ctx context.Context, req api.TryRequest) (against []string, err error) {
	if t.st, err = t.Agent.Status(ctx); err != nil {
		return nil, err
	}
	v := api.GroupOf(t.st, req.Group)
	doc := t.Document()
	def, known := doc.Group(req.Group)
	switch {
	case v.Name == "" || !known:
		return nil, fsm.UnknownGroup(doc, req.Group)
	case v.Owner == "":
		return nil, fmt.Errorf("nothing was done: nobody owns %s, so there is nothing to take away; quorate explain %[1]s says why", req.Group)
	case req.Seen != 0 && v.Epoch != req.Seen:
		return nil, fmt.Errorf("nothing was done: %s has changed hands meanwhile, and is on %s now: %w", req.Group, v.Owner, fsm.ErrStale)
	case req.Kill && v.Owner == t.st.Node:
		return nil, fmt.Errorf("nothing was done: %s is on this node, and the daemon that is to be killed cannot report: run it on another node", req.Group)
	}
	t.epoch, t.vmac, t.report.Epoch = v.Epoch, def.VMAC, v.Epoch
	t.report.TryPlan = api.TryPlan{Group: req.Group, Fault: "move", Address: def.Addresses[0].Addr().String(), Owner: v.Owner,
		Groups: []string{req.Group}, Probes: []string{}, ForMS: req.For().Milliseconds(),
		WorstMS: election.Millis(config.WorstFailover(t.Config.Lease, t.Config.Grace()))}
	e, err := t.Agent.Explain(ctx, req.Group)
	if err != nil {
		return nil, err
	}
	if req.Kill {
		t.report.Fault, t.report.Groups = "kill", nil
		for _, other := range t.st.VIPs {
			if other.Owner == v.Owner {
				t.report.Groups = append(t.report.Groups, other.Name)
			}
		}
	} else {
		t.report.Groups = append(t.report.Groups, e.Together...)
	}
	against = append(ailments(t.st, v, req.Kill), tooShort(t.report.TryPlan)...)
	next, why := nextOwner(e, v.Owner, req.To)
	t.report.Next = next
	if why != "" {
		against = append(against, why)
	}
	if req.Kill {
		against = append(against, t.others(ctx, req.Group, v.Owner)...)
	}
	return append(against, t.choose(ctx)...), nil
}

// tooShort reports that a fault would not be watched to its end. After the death of a daemon the kernel still answers for its
// addresses until the lease ends.
func tooShort(p api.TryPlan) []string {
	if need := p.WorstMS + election.Millis(steadyFor); float64(p.ForMS) < need {
		return []string{fmt.Sprintf("a failover may take %s, and %s of watching are needed to see its end; it is for %s",
			humanize.Exact(p.WorstMS), humanize.Exact(need), humanize.Exact(float64(p.ForMS)))}
	}
	return nil
}

// ailments returns what in the cluster's state speaks against a fault.
func ailments(st core.Status, v core.VIPStatus, kill bool) (out []string) {
	members, without := slices.Clone(st.Members), ""
	for i := range members {
		if kill && members[i].Name == v.Owner {
			members[i].Alive, without = false, "without "+v.Owner+" "
		}
	}
	if !st.Quorum {
		out = append(out, "this node hears no majority of the voters")
	}
	if diagnose.MayFail(members) < 0 {
		out = append(out, without+"the voters that are left could name no owner: see quorate members for who is not heard, or not ready")
	}
	if v.WithoutProof {
		out = append(out, v.Name+" is held without proof, as no majority confirms it (on_quorum_loss: hold): another node may answer as well")
	} else if !v.Served() {
		out = append(out, v.Owner+" owns "+v.Name+" and does not answer for it now")
	}
	return out
}

// nextOwner returns which node will take over the group, or why none can.
func nextOwner(e fsm.Explanation, owner, to string) (next, why string) {
	var not []string
	for _, c := range e.Candidates {
		switch {
		case c.Name == owner || to != "" && c.Name != to:
		case c.Fit:
			return c.Name, ""
		default:
			not = append(not, c.Name+" "+humanize.All(c.Why))
		}
	}
	why = cmp.Or(to, "there") + " is no other node that could take " + e.Group
	return to, why + humanize.With(": ", strings.Join(not, "; "))
}

// others names the other groups of a node that is to be killed that no node could take over.
func (t *trial) others(ctx context.Context, group, owner string) (out []string) {
	for _, name := range t.report.Groups {
		if name == group {
			continue
		}
		e, err := t.Agent.Explain(ctx, name)
		if err != nil {
			out = append(out, err.Error())
		} else if _, why := nextOwner(e, owner, ""); why != "" {
			out = append(out, fmt.Sprintf("%s is on %s too: %s", name, owner, why))
		}
	}
	return out
}

// choose finds the nodes that ask. They are on the group's LAN, and are not the owner. The next owner comes last: it answers itself
// then, and can ask no more.
func (t *trial) choose(ctx context.Context) (against []string) {
	ctx, cancel := context.WithTimeout(ctx, seatTime)
	defer cancel()
	var all []*probing
	for _, m := range t.st.Members {
		if m.Alive {
			all = append(all, &probing{MemberStatus: m})
		}
	}
	each(all, func(a *probing) {
		a.reply, a.err = t.ask(ctx, a.MemberStatus, tryQuestion{Seat: &trySeat{Group: t.report.Group}})
	})
	var not []string
	var last []*probing
	for _, a := range all {
		if a.err != nil {
			not = append(not, a.Name+": "+a.err.Error())
			continue
		}
		if !t.vmac {
			t.macs[a.reply.MAC] = a.Name
		}
		switch a.Name {
		case t.report.Owner:
		case t.report.Next:
			last = append(last, a)
		default:
			t.probes = append(t.probes, a)
		}
	}
	useless := len(t.probes) == 0
	t.probes = append(t.probes, last...)
	t.probes = t.probes[:min(len(t.probes), maxProbes)]
	for _, a := range t.probes {
		t.report.Probes = append(t.report.Probes, a.Name)
	}
	if useless {
		against = append(against, "no node is left on the LAN to ask who answers: the owner cannot, nor can who takes over"+humanize.Aside(strings.Join(not, "; ")))
	}
	return against
}

// start returns when the nodes that ask get answers.
func (t *trial) start(ctx context.Context, force bool) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	q := tryQuestion{Watch: &tryWatch{Nonce: t.nonce, Group: t.report.Group, Epoch: t.epoch, ForMS: t.report.ForMS}}
	each(t.probes, func(a *probing) { _, a.err = t.ask(ctx, a.MemberStatus, q) })
	var errs []error
	for _, a := range t.probes {
		if a.err != nil {
			errs = append(errs, fmt.Errorf("%s cannot ask: %w", a.Name, a.err))
		} else if a.Name != t.report.Next {
			return nil
		}
	}
	if force {
		return nil
	}
	t.collect(context.WithoutCancel(ctx), true)
	return errors.Join(errs...)
}

// fault causes the fault.
func (t *trial) fault(ctx context.Context) error {
	r := t.report
	if r.Fault == "move" {
		if err := t.Agent.Move(ctx, r.Group, r.Next); err != nil {
			return fmt.Errorf("move %s to %s: %w", r.Group, r.Next, err)
		}
		return nil
	}
	owner, known := t.owner(ctx)
	if !known {
		return fsm.ErrUnknown
	}
	if _, err := t.ask(ctx, owner, tryQuestion{Die: &tryDie{Group: r.Group, Epoch: t.epoch, By: t.by}}); err != nil {
		return fmt.Errorf("have the daemon of %s kill itself: %w", r.Owner, err)
	}
	return nil
}

// collect waits for what the others have seen. With stop it makes them end first.
func (t *trial) collect(ctx context.Context, stop bool) {
	if stop {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, seatTime)
		defer cancel()
	}
	each(t.probes, func(a *probing) {
		if a.err == nil {
			a.reply, a.err = t.ask(ctx, a.MemberStatus, tryQuestion{Result: &tryResult{Nonce: t.nonce, Stop: stop}})
		}
	})
}

// conclude judges what was seen.
func (t *trial) conclude(ctx context.Context) {
	r := &t.report
	state := t.Member.Raft().State()
	now := state.Assignments[r.Group]
	r.NewOwner, r.Epoch = state.NameOf(now.Owner), now.Epoch
	two := 0.0
	for _, a := range t.probes {
		switch {
		case a.err != nil:
			r.Notes = append(r.Notes, fmt.Sprintf("%s could not measure: %v", a.Name, a.err))
			continue
		case a.reply.Seen == nil:
			r.Notes = append(r.Notes, a.Name+" says nothing of what it saw")
			continue
		}
		two = max(two, a.reply.Seen.TwoOwnersMS)
		if r.Probe == "" && !a.reply.Own && a.Name != r.NewOwner {
			r.Probe, r.Seen = a.Name, *a.reply.Seen
		}
	}
	r.TwoOwnersMS = two
	for i, h := range r.Hosts {
		r.Hosts[i].Node = t.macs[h.MAC]
	}
	_, back := t.owner(ctx)
	r.Kept = r.Fault == "kill" && now.Epoch == t.epoch && r.AnsweredLast && back
	if t.vmac {
		r.Notes = append(r.Notes, "the group has a virtual MAC, which every owner answers with: two at once would not be seen by it")
	}
	if now.Epoch != t.epoch {
		r.Event = t.event(ctx)
	}
	r.Failures = judgeTry(*r, t.epoch)
	r.Passed = len(r.Failures) == 0
}

// owner returns the node that owned the group before the fault, if its daemon is heard.
func (t *trial) owner(ctx context.Context) (m core.MemberStatus, heard bool) {
	st, _ := t.Agent.Status(ctx) // empty if it fails
	return slicesx.Find(st.Members, func(m core.MemberStatus) bool { return m.Name == t.report.Owner && m.Alive })
}

// event returns the first change of the group's owner since the fault. It waits until that has all its phases, but not too long.
func (t *trial) event(ctx context.Context) (event *api.Event) {
	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	for range syncx.Every(ctx, watchPoll) {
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

// judgeTry says what was not as it should be.
func judgeTry(r api.TryReport, before uint64) (failures []string) {
	add := func(format string, args ...any) { failures = append(failures, fmt.Sprintf(format, args...)) }
	switch {
	case r.Probe == "":
		add("nothing was measured: no node could tell that is not the new owner itself")
	case r.TwoOwnersMS > 0:
		add("two hosts answered for %s at once, for %s: find out at once which they are", r.Address, humanize.Exact(r.TwoOwnersMS))
	}
	switch {
	case r.Kept:
	case r.Epoch == before, r.NewOwner == "":
		add("nobody took over from %s", r.Owner)
	case r.Probe != "" && !r.AnsweredLast:
		add("%s took over, and nobody answers", r.NewOwner)
	}
	switch {
	case r.Probe == "":
	case r.OutageMS > r.WorstMS:
		add("%s was unanswered for %s, and for at least %s; the configuration allows for %s",
			r.Address, humanize.Exact(r.OutageMS), humanize.Exact(r.AtLeastMS), humanize.Exact(r.WorstMS))
	case r.ResolutionMS > r.WorstMS:
		add("%s asked nothing for %s, which is longer than an outage may be: try again when it is less busy", r.Probe, humanize.Exact(r.ResolutionMS))
	}
	return failures
}
