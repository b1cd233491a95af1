package groups

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// checks are the checks of the document, with their results on this node.
type healthCheckSet struct {
	weights map[string]int
	results map[string]core.CheckResult // absent if there is none yet
}

// replace takes over the checks of another document. It forgets the results of checks that are gone, because a later check of the
// same name can be another one.
func (c *healthCheckSet) setDefinitions(defs []fsm.Check) {
	weights := map[string]int{}
	for _, check := range defs {
		weights[check.Name] = check.Weight
	}
	for name := range c.weights {
		if _, exists := weights[name]; !exists {
			delete(c.results, name)
		}
	}
	c.weights = weights
}

// mostAdjust bounds the sum of the weights. A larger sum would make no difference to a priority of 1 to 254.
const maxPriorityAdjustment = 254

// A condition is what checks and tracked devices say about a group on this node.
type healthSummary struct {
	// failing names the checks and devices of weight zero that fail. The owner goes on serving until the leader has named another
	// node.
	failing []string
	// pending names the checks of weight zero that have no result yet. A node that has the group open does not lose it because of
	// these.
	pending []string
	// lowered names the others that fail. They only change the priority.
	weightedFailing    []string
	priorityAdjustment int
}

// condition returns what the checks and tracked devices of the group say. A witness holds no group, and so it runs no checks.
func (g *groupView) healthStatus() (out healthSummary) {
	if g.Self.Role == fsm.Witness {
		return out
	}
	for _, name := range g.def.Checks {
		r, known := g.groups.healthChecks.results[name]
		switch w := g.groups.healthChecks.weights[name]; {
		case known:
			out.add(w, r.Pass, "check "+name, r.Reason)
		case w == 0:
			out.pending = append(out.pending, "check "+name+" has no result yet")
		default: // a new check is no reason to move a group, so it counts as passed on the node that serves
			out.add(w, g.isOpen() || g.mayInherit(), "check "+name, "")
		}
	}
	for _, t := range g.def.TrackInterfaces {
		down, known := g.groups.IsDown(t.Interface)
		out.add(t.Weight, known && !down || !known && g.mayInherit(), "interface "+t.Interface, "it is missing or down")
	}
	out.priorityAdjustment = min(max(out.priorityAdjustment, -maxPriorityAdjustment), maxPriorityAdjustment)
	return out
}

func (s *healthSummary) add(weight int, pass bool, subject, reason string) {
	if !pass {
		list := &s.weightedFailing
		if weight == 0 {
			list = &s.failing
		}
		*list = append(*list, subject+": "+reason)
	}
	if weight > 0 && pass || weight < 0 && !pass {
		s.priorityAdjustment += weight
	}
}

// checked takes the result of a check.
func (h *Groups) onHealthCheckResult(ev core.CheckResult) {
	prev, known := h.healthChecks.results[ev.Check]
	h.healthChecks.results[ev.Check] = ev
	if !known || prev.Pass != ev.Pass { // otherwise only its text has changed
		h.updateRouters()
		h.onEligibilityChanged()
	}
}
