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
func (pr *placementRun) checkApplied(h *host, a raftmodel.Applied) {
	st := a.State
	for id := range st.Nodes {
		k := drainKey{h.process, id}
		if _, seen := pr.drainedAt[k]; !st.Drained[id] {
			delete(pr.drainedAt, k)
		} else if !seen {
			pr.drainedAt[k] = pr.now
		}
	}
	pr.syncChecks(h, st.Document)
	if st.Index <= pr.checkedIndex {
		return
	}
	prev := pr.lastState
	pr.checkedIndex = st.Index
	pr.lastState = st
	if prev == nil || a.Restored || !prev.Formed() {
		return
	}
	pr.coverage["removed"] += len(st.Retired) - len(prev.Retired)
	pr.coverage["joined"] += max(0, len(st.Nodes)-len(prev.Nodes))
	if a.Err != nil {
		pr.coverage["refused"]++
	}
	for _, g := range st.Document.Groups {
		old := prev.Assignments[g.Name]
		now := st.Assignments[g.Name]
		if old.Epoch == now.Epoch {
			continue
		}
		pr.moves[g.Name]++
		pr.coverage[now.Reason.String()]++
		if now.Reason == fsm.ReasonTakeoverTimeout || now.Reason == fsm.ReasonUnfit {
			pr.failedOpens[g.Name]++
		}
		pr.tracef("  %s: epoch %d, %s to %s (%v)",
			g.Name, now.Epoch, prev.Nodes[old.Owner].Name, st.Nodes[now.Owner].Name, now.Reason)
		if prev.Document.Revision != st.Document.Revision {
			before, had := prev.Document.Group(g.Name)
			if !had || fsm.SameVIPConfig(before, g) {
				pr.violatef("a configuration change gave group %s a new epoch although its VIPs are unchanged, want the same epoch",
					g.Name)
			}
		}
		if _, known := st.Nodes[now.Owner]; !known && !now.Owner.IsZero() && now.Reason != fsm.ReasonConfigChanged {
			pr.violatef("group %s is assigned to a node that is not a cluster member", g.Name)
		}
	}
}

// checkProposal records a violation if h's agent assigns a group to a node that it has known to be
// drained for longer than a lease.
func (pr *placementRun) checkProposal(h *host, cmd fsm.Command) {
	a := cmd.Assign
	if a == nil {
		return
	}
	st := pr.state(h)
	if since, drained := pr.drainedAt[drainKey{h.process, a.Owner}]; drained && st.Drained[a.Owner] &&
		pr.now-max(since, h.thawedAt) > pr.lease {
		pr.violatef("n%d assigns group %s to %s, which it has known to be drained for over a lease",
			h.i+1, a.Group, st.Nodes[a.Owner].Name)
	}
	if _, retired := st.Retired[h.node.ID]; retired {
		pr.tracef("n%d proposes a command although it was removed", h.i+1)
	}
}

// healthyView returns the view that the leader l has when nothing is failing.
func (pr *placementRun) healthyView(st *fsm.State, l *host) fsm.PlacementView {
	v := fsm.PlacementView{Leader: l.node.ID, Nodes: map[fsm.InstanceID]fsm.NodeView{}}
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
	for _, h := range pr.hosts { // a host that regained the LAN gets no new groups for a while
		if n, in := v.Nodes[h.node.ID]; in && h.process != nil && h.lanState(device) == hello.HoldDown {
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
func (pr *placementRun) totalFailedOpens() (n int) {
	for _, times := range pr.failedOpens {
		n += times
	}
	return n
}

// checkConvergence checks that all groups stop moving and end up where the cluster configuration
// places them.
func (pr *placementRun) checkConvergence() {
	pr.Run(max(0, pr.healedAt+convergeTimeout-pr.now))
	for _, name := range slices.Sorted(maps.Keys(pr.moves)) {
		if n := pr.moves[name]; n > maxMovesAfterHeal {
			pr.missf("group %s changed its owner %d times after the faults ended, want at most %d",
				name, n, maxMovesAfterHeal)
		}
	}
	clear(pr.moves)
	pr.Run(stablePeriod)
	if reason := pr.unsettledReason(); reason != "" {
		pr.violatef("the cluster had settled after the faults but is unsettled again: %s", reason)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(pr.moves)) {
		if pr.totalFailedOpens() < failedOpenThreshold {
			pr.violatef("group %s still moves %v after the faults ended, want a stable owner", name, convergeTimeout)
		}
	}
	l := pr.leader()
	st := pr.state(l)
	for _, a := range fsm.Place(st, pr.healthyView(st, l)) {
		if pr.totalFailedOpens() >= failedOpenThreshold {
			continue
		}
		pr.violatef("after convergence, group %s is on %s, but placement wants it on %s (%v)",
			a.Group, st.Nodes[st.Assignments[a.Group].Owner].Name, st.Nodes[a.Owner].Name, a.Reason)
	}
	if len(pr.monitor.violations) == 0 {
		pr.checkAddressChange(l, st)
	}
	if len(pr.monitor.violations) == 0 {
		pr.checkPolicyChange(l, pr.state(l))
	}
}

// checkAddressChange adds a VIP to one group or removes one from it, and checks that all other VIPs
// are served without interruption.
func (pr *placementRun) checkAddressChange(l *host, st *fsm.State) {
	doc := st.Document
	doc.Groups = slices.Clone(doc.Groups)
	g := &doc.Groups[pr.docRand.IntN(len(doc.Groups))]
	if st.Assignments[g.Name].Reason == fsm.ReasonMove {
		return // the new epoch forgets the manual move, so the group may move back
	}
	if len(fsm.Place(st, pr.healthyView(st, l))) > 0 {
		return // a group is due to return to a node that failed to open it, and could do so now
	}
	stay := doc.Addrs()
	free := slices.IndexFunc(Addresses[:randomAddrs], func(p netip.Prefix) bool {
		return !slices.Contains(stay, p.Addr())
	})
	switch n := len(g.Addresses); {
	case n > 1 && (free < 0 || pr.docRand.IntN(2) == 0):
		gone := g.Addresses[pr.docRand.IntN(n)]
		pr.tracef("%s loses %v", g.Name, gone)
		g.Addresses = slices.DeleteFunc(slices.Clone(g.Addresses), func(p netip.Prefix) bool { return p == gone })
		stay = doc.Addrs()
	case free >= 0:
		pr.tracef("%s gets %v", g.Name, Addresses[free])
		g.Addresses = append(slices.Clone(g.Addresses), Addresses[free])
	default:
		return
	}
	if doc.Check() != nil || !pr.submitCommand(fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}) {
		return
	}
	for range 500 {
		pr.Run(2 * time.Millisecond)
		for _, addr := range stay {
			if pr.Holder(pr.addrIndex(addr)) == nil {
				pr.violatef("%s went down when another VIP of group %s was added or removed, want no outage",
					addr, g.Name)
				return
			}
		}
	}
	pr.Run(2 * time.Second) // a new virtual router listens before it becomes active
	if reason := pr.unsettledReason(); reason != "" {
		pr.violatef("the cluster did not settle within 3s after a VIP change in group %s: %s", g.Name, reason)
	}
}

// checkPolicyChange changes the policy of a group that is independent of the others, and checks
// that the others keep their epochs.
func (pr *placementRun) checkPolicyChange(l *host, st *fsm.State) {
	doc := st.Document
	doc.Groups = slices.Clone(doc.Groups)
	i := pr.docRand.IntN(len(doc.Groups))
	changed := doc.Groups[i]
	replacement := pr.randomGroupSpec(changed.Name, i)
	replacement.Addresses = changed.Addresses
	replacement.VRRP = changed.VRRP
	replacement.Apart = nil
	replacement.Together = nil
	if pr.docRand.IntN(3) == 0 { // add a health check for which no node has a result yet
		doc.Checks = append(slices.Clone(doc.Checks), fsm.Check{
			Name:     "new",
			Systemd:  "it.service",
			Interval: time.Second,
			Timeout:  500 * time.Millisecond,
			Rise:     2,
			Fall:     3,
			Weight:   pr.pick(0, -30, 40),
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
	if len(fsm.Place(st, pr.healthyView(st, l))) > 0 {
		return // a group is due to return to a node that failed to open it
	}
	pr.tracef("only %s is changed", replacement.Name)
	pr.traceDocument(doc)
	cmd := fsm.Command{Replace: &fsm.Replace{Seen: doc.Revision, Document: doc}}
	next, err := st.Apply(st.Index+1, st.Term, cmd)
	if err != nil || !pr.submitCommand(cmd) {
		return
	}
	due := map[string]int{replacement.Name: len(fsm.Place(next, pr.healthyView(next, l)))}
	clear(pr.moves)
	pr.Run(1500 * time.Millisecond)
	for _, name := range slices.Sorted(maps.Keys(pr.moves)) {
		if n := pr.moves[name]; n > due[name] {
			pr.violatef("group %s moved %d times after a policy change, want at most %d (only group %s was changed)",
				name, n, due[name], replacement.Name)
		}
	}
}
