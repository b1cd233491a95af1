package forecast

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// whyUnowned says what keeps each host from g, a group without an owner. It returns nil if a host could take g.
func (w *world) whyUnowned(g *fsm.Group) *nodestatus.Obstacles {
	var repairable, removable []eligibility.Obstacle
	for _, m := range w.members {
		if m.node.ID.IsZero() || m.node.Role != fsm.Member {
			continue
		}
		verdict := w.in.Verdict(m.node, g)
		o := verdict.Worst()
		if o.Effect < eligibility.Failing {
			return nil
		}
		o.Cause = m.causeOf(o)
		if o.Reason == eligibility.UnknownRole {
			o.Cause = m.checkErrors(verdict)
		}
		if o.Remedy() == "" {
			repairable = append(repairable, o)
		} else {
			removable = append(removable, o)
		}
	}
	reasons := slicesx.Map(slices.Concat(repairable, removable), eligibility.Obstacle.String)
	if len(repairable) == 0 {
		repairable = removable // otherwise VIPStatus.Remedy has these, if that helps
	}
	return &nodestatus.Obstacles{Reason: listReasons(reasons), Advice: adviseOn(repairable)}
}

// causeOf returns the most exact description of o, an obstacle of m, or "" if only its reason is known.
func (m member) causeOf(o eligibility.Obstacle) string {
	if o.Unfit == 0 {
		return o.Cause
	}
	return cmp.Or(o.Cause, m.Causes[o.Unfit.String()])
}

// checkErrors returns the errors of the health checks that fail on m, or "" if they are not known. Only
// the error distinguishes a replica from a primary whose role check gets no answer.
func (m member) checkErrors(v eligibility.Verdict) string {
	failing, ok := slicesx.Find(v, func(o eligibility.Obstacle) bool { return o.FailsCheck })
	if !ok {
		return ""
	}
	return m.causeOf(failing)
}

// adviseOn says how to remove the first few kinds of obstacle. Nodes that need the same repair share a sentence.
func adviseOn(all []eligibility.Obstacle) string {
	var steps []string
	var done []*eligibility.Reason
	for _, o := range all {
		if o.Effect == eligibility.None || len(done) == maxNamedNodes || slices.Contains(done, o.Reason) {
			continue
		}
		done = append(done, o.Reason)
		var nodes []string
		for _, other := range all {
			if other.Reason == o.Reason {
				nodes = append(nodes, other.Node)
			}
		}
		if more := len(nodes) - maxNamedNodes; more > 0 {
			nodes = append(nodes[:maxNamedNodes], fmt.Sprint(more, " more"))
		}
		if step := cmp.Or(o.Remedy(), o.Repair(strings.Join(nodes, " and "))); !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	return humanize.JoinNonEmpty("; ", steps...)
}
