package groups

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// checks are the checks of the document, with their results on this node.
type checks struct {
	weights map[string]int
	results map[string]core.Checked // absent if there is none yet
}

// replace takes over the checks of another document. It forgets the results of checks that are gone, because a later check of the
// same name can be another one.
func (c *checks) replace(all []fsm.Check) {
	weights := map[string]int{}
	for _, check := range all {
		weights[check.Name] = check.Weight
	}
	for name := range c.weights {
		if _, still := weights[name]; !still {
			delete(c.results, name)
		}
	}
	c.weights = weights
}

// mostAdjust bounds the sum of the weights. A larger sum would make no difference to a priority of 1 to 254.
const mostAdjust = 254

// A condition is what checks and tracked devices say about a group on this node.
type condition struct {
	// failing names the checks and devices of weight zero that fail. The owner goes on serving until the leader has named another
	// node.
	failing []string
	// pending names the checks of weight zero that have no result yet. A node that has the group open does not lose it because of
	// these.
	pending []string
	// lowered names the others that fail. They only change the priority.
	lowered []string
	adjust  int
}

// condition returns what the checks and tracked devices of the group say. A witness holds no group, and so it runs no checks.
func (g *situation) condition() (out condition) {
	if g.Self.Role == fsm.Witness {
		return out
	}
	for _, name := range g.def.Checks {
		r, known := g.groups.checks.results[name]
		switch w := g.groups.checks.weights[name]; {
		case known:
			out.add(w, r.Pass, "check "+name, r.Why)
		case w == 0:
			out.pending = append(out.pending, "check "+name+" has no result yet")
		default: // a new check is no reason to move a group, so it counts as passed on the node that serves
			out.add(w, g.open() || g.mayInherit(), "check "+name, "")
		}
	}
	for _, t := range g.def.TrackInterfaces {
		down, known := g.groups.Down(t.Interface)
		out.add(t.Weight, known && !down || !known && g.mayInherit(), "interface "+t.Interface, "it is missing or down")
	}
	out.adjust = min(max(out.adjust, -mostAdjust), mostAdjust)
	return out
}

func (k *condition) add(weight int, pass bool, what, why string) {
	if !pass {
		to := &k.lowered
		if weight == 0 {
			to = &k.failing
		}
		*to = append(*to, what+": "+why)
	}
	if weight > 0 && pass || weight < 0 && !pass {
		k.adjust += weight
	}
}

// checked takes the result of a check.
func (h *Groups) checked(ev core.Checked) {
	was, known := h.checks.results[ev.Check]
	h.checks.results[ev.Check] = ev
	if !known || was.Pass != ev.Pass { // otherwise only its text has changed
		h.adaptRouters()
		h.fitnessChanged()
	}
}
