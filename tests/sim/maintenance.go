package sim

import (
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// serviceCheck is the name of the only health check in maintenance runs.
const serviceCheck = "service"

// maintenanceEnv is like chaosEnv, but its groups are placed by priority, load and health checks.
func maintenanceEnv(seed uint64) Env {
	e := chaosEnv(seed)
	r := rand.New(rand.NewPCG(seed, 3))
	e.Weights.Document = 0
	e.Weights.Member = min(e.Weights.Member, 2)
	e.Weights.Drain = 4
	e.Weights.Check = 6
	// With the lifetime fence, voter changes are spaced further apart than a run lasts.
	if e.Hosts > 3 && !e.LifetimeFence {
		e.Weights.Remove = 2
	}
	e.Document = fsm.Document{MaxHold: e.Document.MaxHold, Checks: []fsm.Check{{
		Name:     serviceCheck,
		Systemd:  "it.service",
		Interval: time.Second,
		Timeout:  500 * time.Millisecond,
		Rise:     2,
		Fall:     3,
		Weight:   []int{0, -30, 40}[r.IntN(3)],
	}}}
	for i, name := range []string{"web", "db", "api"}[:1+r.IntN(3)] {
		g := makeGroup(name, uint8(51+i), []int{0, 1, 3}[i])
		g.Checks = []string{serviceCheck}
		g.Placement = []fsm.Placement{fsm.PlacementLeader, fsm.PlacementPriority, fsm.PlacementSpread}[r.IntN(3)]
		if g.Placement == fsm.PlacementPriority {
			g.Priority = map[string]uint8{"n1": uint8(90 + r.IntN(40)), "n2": uint8(90 + r.IntN(40))}
		}
		if g.Placement != fsm.PlacementLeader && r.IntN(2) == 0 {
			g.Preempt = fsm.Preempt{Yes: true, Delay: time.Duration(r.IntN(3)) * 300 * time.Millisecond}
		}
		if i > 0 {
			switch r.IntN(4) {
			case 0:
				g.Apart = []string{"web"}
			case 1:
				first := e.Document.Groups[0]
				g.Placement = first.Placement
				g.Priority = first.Priority
				g.Preempt = first.Preempt
				g.Together = []string{"web"}
			}
		}
		e.Document.Groups = append(e.Document.Groups, g)
	}
	if err := e.Document.Check(); err != nil {
		panic("sim: " + err.Error())
	}
	return e
}

// submitCommand makes the leader append an operator's command, and reports whether it did.
func (w *World) submitCommand(cmd fsm.Command) bool {
	l := w.leader()
	if l == nil || !w.state(l).Formed() {
		return false
	}
	_, err := w.appendCommand(l.i, cmd)
	return err == nil
}

// toggleDrain drains h, or undrains it if it is drained.
func (c *Chaos) toggleDrain(h *host) {
	l := c.leader()
	if l == nil {
		return
	}
	if _, known := c.state(l).Nodes[h.node.ID]; known {
		c.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID, Drained: !c.state(l).Drained[h.node.ID]}})
	}
}

// undrain undrains all nodes, retrying until the leader's state has no drained node and its log
// has no unapplied entry, which could be a drain.
func (w *World) undrain() {
	l := w.leader()
	if l != nil && w.state(l).Formed() {
		for _, h := range w.hosts {
			if w.state(l).Drained[h.node.ID] {
				w.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID}})
			}
		}
		hasAppliedAll := w.raft.CommitIndex(l.i) == w.raft.Last(l.i).Index && w.raft.Pending(l.i) == 0
		if len(w.state(l).Drained) == 0 && hasAppliedAll {
			return
		}
	}
	w.after(50*time.Millisecond, w.undrain)
}

// toggleCheck switches h's health check between passing and failing.
func (c *Chaos) toggleCheck(h *host) { h.reportHealth(h.checkFails) }

// reportHealth sets the result of the host's health check and reports it to the agent.
func (h *host) reportHealth(healthy bool) {
	h.checkFails = !healthy
	if len(h.w.env.Document.Checks) > 0 {
		h.post(core.CheckResult{Check: serviceCheck, Pass: healthy, Reason: "it is down"})
	}
}

// removeNode permanently removes h from the cluster, provided that at least three nodes remain.
func (c *Chaos) removeNode(h *host) {
	l := c.leader()
	if l == nil {
		return
	}
	if _, known := c.state(l).Nodes[h.node.ID]; known && len(c.state(l).Nodes) > 3 {
		c.submitCommand(fsm.Command{Retire: &fsm.Retire{Node: h.node.ID}})
	}
}

// removedVoter returns a removed node that is still a voter in the log of the leader l, or nil.
func (w *World) removedVoter(l *host) *host {
	for _, h := range w.hosts {
		if _, retired := w.state(l).Retired[h.node.ID]; retired && w.raft.Configuration(l.i).Voters.Has(h.i) {
			return h
		}
	}
	return nil
}

// A hookChecker checks the state transitions that a process reports to its hooks.
type hookChecker struct {
	w    *World
	i    int
	last map[string]nodestatus.GroupState // last reported state by group name
}

// Transition checks that e starts from the last reported state of its group and ends in a valid
// state.
func (c hookChecker) Transition(e core.Transition) {
	// From is empty if the group was deleted and recreated.
	if last := c.last[e.Group]; e.From != last && (e.From != "" || last == "active") {
		c.w.violatef("n%d: hook transition of group %s starts from state %q, want the last reported state %q",
			c.i+1, e.Group, e.From, c.last[e.Group])
	}
	switch e.To {
	case "active", "backup", "fault":
	default:
		c.w.violatef("n%d: hook transition of group %s ends in state %q, want active, backup or fault",
			c.i+1, e.Group, e.To)
	}
	c.last[e.Group] = e.To
}
