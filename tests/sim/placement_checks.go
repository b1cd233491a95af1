package sim

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/sim/raftmodel"
	"github.com/quorate/quorate/vipctl/hello"
)

// checkApplied updates the records for an entry that h applied. If h is the first host to apply the
// entry, it also checks the assignments that the entry changed.
func (e *placementRun) checkApplied(h *host, a raftmodel.Applied) {
	st := a.State
	for id := range st.Nodes {
		k := drainKey{h.process, id}
		if _, seen := e.drainedAt[k]; !st.Drained[id] {
			delete(e.drainedAt, k)
		} else if !seen {
			e.drainedAt[k] = e.now
		}
	}
	e.syncChecks(h, st.Document)
	if st.Index <= e.checkedIndex {
		return
	}
	prev := e.lastState
	e.checkedIndex = st.Index
	e.lastState = st
	if prev == nil || a.Restored || !prev.Formed() {
		return
	}
	e.coverage["removed"] += len(st.Retired) - len(prev.Retired)
	e.coverage["joined"] += max(0, len(st.Nodes)-len(prev.Nodes))
	if a.Err != nil {
		e.coverage["refused"]++
	}
	for _, g := range st.Document.Groups {
		old := prev.Assignments[g.Name]
		now := st.Assignments[g.Name]
		if old.Epoch == now.Epoch {
			continue
		}
		e.moves[g.Name]++
		e.coverage[now.Reason.String()]++
		if now.Reason == fsm.ReasonTakeoverTimeout || now.Reason == fsm.ReasonUnfit {
			e.failedOpens[g.Name]++
		}
		e.tracef("  %s: epoch %d, %s to %s (%v)",
			g.Name, now.Epoch, prev.Nodes[old.Owner].Name, st.Nodes[now.Owner].Name, now.Reason)
		if prev.Document.Revision != st.Document.Revision {
			before, had := prev.Document.Group(g.Name)
			if !had || fsm.SameVIPConfig(before, g) {
				e.violatef("a document gives %s a new epoch, and its addresses are the same", g.Name)
			}
		}
		if _, known := st.Nodes[now.Owner]; !known && !now.Owner.IsZero() && now.Reason != fsm.ReasonDocument {
			e.violatef("%s is assigned to a node that the cluster does not have", g.Name)
		}
	}
}

// checkProposal records a violation if h's agent assigns a group to a node that it has known to be
// drained for longer than a lease.
func (e *placementRun) checkProposal(h *host, cmd fsm.Command) {
	a := cmd.Assign
	if a == nil {
		return
	}
	st := e.state(h)
	if since, drained := e.drainedAt[drainKey{h.process, a.Owner}]; drained && st.Drained[a.Owner] &&
		e.now-max(since, h.thawedAt) > e.lease {
		e.violatef("n%d assigns %s to %s, which is drained", h.i+1, a.Group, st.Nodes[a.Owner].Name)
	}
	if _, retired := st.Retired[h.node.ID]; retired {
		e.tracef("n%d proposes, and was removed", h.i+1)
	}
}

// healthyView returns the view that the leader l has when nothing is failing.
func (e *placementRun) healthyView(st *fsm.State, l *host) fsm.View {
	v := fsm.View{Leader: l.node.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
	weight := map[string]int{}
	for _, c := range st.Document.Checks {
		weight[c.Name] = max(c.Weight, 0)
	}
	for id := range st.Nodes {
		n := fsm.NodeView{Alive: true, Adjust: map[string]int{}}
		for _, g := range st.Document.Groups {
			for _, c := range g.Checks {
				n.Adjust[g.Name] += weight[c]
			}
			for _, t := range g.TrackInterfaces {
				n.Adjust[g.Name] += max(t.Weight, 0)
			}
		}
		v.Nodes[id] = n
	}
	for _, h := range e.hosts { // a host that regained the LAN gets no new groups for a while
		if n, in := v.Nodes[h.node.ID]; in && h.process != nil && h.hellos.state == hello.HoldDown {
			n.NoLAN = map[string]bool{}
			for _, g := range st.Document.Groups {
				n.NoLAN[g.Name] = st.Assignments[g.Name].Owner != h.node.ID
			}
			v.Nodes[h.node.ID] = n
		}
	}
	return v
}

const (
	// convergeTimeout is the time after healing by which all effects of faults have ended. It
	// covers the 10 s for which a host stays ineligible after a release or an address conflict.
	convergeTimeout = 12 * time.Second
	// stablePeriod is how long no group may move after convergeTimeout.
	stablePeriod = 3 * time.Second
	// maxMovesAfterHeal is the maximum number of owner changes per group between healing and
	// convergence.
	maxMovesAfterHeal = 12
	// failedOpenThreshold is the number of failed opens at which a node's backoff may outlast
	// convergeTimeout.
	failedOpenThreshold = 4
)

// totalFailedOpens returns how often an assigned owner failed to open. It sums over all groups,
// because groups with an apart rule swap nodes, so a failure of one also affects the other.
func (e *placementRun) totalFailedOpens() (n int) {
	for _, times := range e.failedOpens {
		n += times
	}
	return n
}

// checkConvergence checks that all groups stop moving and end up where the cluster configuration
// places them.
func (e *placementRun) checkConvergence() {
	e.Run(max(0, e.healedAt+convergeTimeout-e.now))
	for _, name := range slices.Sorted(maps.Keys(e.moves)) {
		if n := e.moves[name]; n > maxMovesAfterHeal {
			e.violatef("%s changed its owner %d times after all was well", name, n)
		}
	}
	clear(e.moves)
	e.Run(stablePeriod)
	if reason := e.unsettledReason(); reason != "" {
		e.violatef("later on %s", reason)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(e.moves)) {
		if e.totalFailedOpens() < failedOpenThreshold {
			e.violatef("%s does not stay where it is", name)
		}
	}
	l := e.leader()
	st := e.state(l)
	for _, a := range fsm.Place(st, e.healthyView(st, l)) {
		if e.totalFailedOpens() >= failedOpenThreshold {
			continue
		}
		e.violatef("%s is on %s and should be on %s (%v)",
			a.Group, st.Nodes[st.Assignments[a.Group].Owner].Name, st.Nodes[a.Owner].Name, a.Reason)
	}
	if len(e.monitor.violations) == 0 {
		e.checkAddressChange(l, st)
	}
	if len(e.monitor.violations) == 0 {
		e.checkPolicyChange(l, e.state(l))
	}
}

// checkAddressChange adds a VIP to one group or removes one from it, and checks that all other VIPs
// are served without interruption.
func (e *placementRun) checkAddressChange(l *host, st *fsm.State) {
	doc := st.Document
	doc.Groups = slices.Clone(doc.Groups)
	g := &doc.Groups[e.docRand.IntN(len(doc.Groups))]
	if st.Assignments[g.Name].Reason == fsm.ReasonMove {
		return // the new epoch forgets the manual move, so the group may move back
	}
	if len(fsm.Place(st, e.healthyView(st, l))) > 0 {
		return // a group is due to return to a node that failed to open it, and could do so now
	}
	stay := doc.Addrs()
	free := slices.IndexFunc(Addresses[:randomAddrs], func(p netip.Prefix) bool {
		return !slices.Contains(stay, p.Addr())
	})
	switch n := len(g.Addresses); {
	case n > 1 && (free < 0 || e.docRand.IntN(2) == 0):
		gone := g.Addresses[e.docRand.IntN(n)]
		e.tracef("%s loses %v", g.Name, gone)
		g.Addresses = slices.DeleteFunc(slices.Clone(g.Addresses), func(p netip.Prefix) bool { return p == gone })
		stay = doc.Addrs()
	case free >= 0:
		e.tracef("%s gets %v", g.Name, Addresses[free])
		g.Addresses = append(slices.Clone(g.Addresses), Addresses[free])
	default:
		return
	}
	if doc.Check() != nil || !e.submitCommand(fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}) {
		return
	}
	for range 500 {
		e.Run(2 * time.Millisecond)
		for _, addr := range stay {
			if e.Holder(e.addrIndex(addr)) == nil {
				e.violatef("nobody answers for %s, and another address of %s was changed", addr, g.Name)
				return
			}
		}
	}
	e.Run(2 * time.Second) // a new virtual router listens before it becomes active
	if reason := e.unsettledReason(); reason != "" {
		e.violatef("three seconds after a change of %s, %s", g.Name, reason)
	}
}

// checkPolicyChange changes the policy of a group that is independent of the others, and checks
// that the others keep their epochs.
func (e *placementRun) checkPolicyChange(l *host, st *fsm.State) {
	doc := st.Document
	doc.Groups = slices.Clone(doc.Groups)
	i := e.docRand.IntN(len(doc.Groups))
	changed := doc.Groups[i]
	replacement := e.randomGroupSpec(changed.Name, i)
	replacement.Addresses = changed.Addresses
	replacement.VRRP = changed.VRRP
	replacement.Apart = nil
	replacement.Together = nil
	if e.docRand.IntN(3) == 0 { // add a health check for which no node has a result yet
		doc.Checks = append(slices.Clone(doc.Checks), fsm.Check{
			Name:     "new",
			Systemd:  "it.service",
			Interval: time.Second,
			Timeout:  500 * time.Millisecond,
			Rise:     2,
			Fall:     3,
			Weight:   e.pick(0, -30, 40),
		})
		replacement.Checks = append(replacement.Checks, "new")
	}
	doc.Groups[i] = replacement
	spread := changed.Placement == fsm.PlacementSpread || replacement.Placement == fsm.PlacementSpread
	for _, o := range doc.Groups {
		if slices.Contains(o.Apart, changed.Name) || slices.Contains(o.Together, changed.Name) ||
			slices.Contains(changed.Apart, o.Name) || slices.Contains(changed.Together, o.Name) ||
			spread && o.Placement == fsm.PlacementSpread && o.Name != replacement.Name {
			return
		}
	}
	if len(fsm.Place(st, e.healthyView(st, l))) > 0 {
		return // a group is due to return to a node that failed to open it
	}
	e.tracef("only %s is changed", replacement.Name)
	e.traceDocument(doc)
	cmd := fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}
	next, err := st.Apply(st.Index+1, st.Term, cmd)
	if err != nil || !e.submitCommand(cmd) {
		return
	}
	due := map[string]int{replacement.Name: len(fsm.Place(next, e.healthyView(next, l)))}
	clear(e.moves)
	e.Run(1500 * time.Millisecond)
	for _, name := range slices.Sorted(maps.Keys(e.moves)) {
		if n := e.moves[name]; n > due[name] {
			e.violatef("%s moves %d times and not %d when only %s was changed", name, n, due[name], replacement.Name)
		}
	}
}
