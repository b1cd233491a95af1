package groups

import (
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A measured has what this node has seen of one epoch of a group. The history gets it, to show how long each part of a change of
// owner takes. It only watches what the other parts do.
type measured struct {
	epoch uint64
	mine  bool // the epoch names this node as the owner
	first bool // the first opening of the group was not reported yet

	named election.Instant // when the epoch was applied
	may   election.Instant // when the lease allowed the group; zero if it has not yet, or if there is nothing to report
	bound election.Instant // when the addresses were on the host; zero if they were not yet

	held  bool             // the group was held in this epoch at the last look
	until election.Instant // its deadline at that time
	shut  election.Instant // when it was let go; zero if this process has not done that
	why   string           // why it was let go
}

// Measure looks after a step at every group that the step has looked at. It returns for the history which of them have left this node since
// their checks fail here.
func (h *Groups) Measure() (r fsm.Report) {
	h.each(news, func(g *group) {
		m := &g.measured
		if m.mine && !g.owns() {
			if why := g.failedChecks(); why != "" {
				r.Failed = append(r.Failed, fsm.Failed{Group: g.name, Epoch: g.epoch, Why: why})
			}
		}
		if m.epoch != g.epoch || m.mine {
			m.look(g)
		}
	})
	return r
}

// failedChecks names the checks by which the last change of owner was decided, if this node was the owner. The output of a check is for this
// node's users only.
func (g *situation) failedChecks() string {
	k := g.condition()
	names := k.failing
	switch g.assigned().Reason {
	case fsm.ReasonCheck, fsm.ReasonAllFail:
	case fsm.ReasonPreempt:
		names = k.lowered
	default:
		return ""
	}
	for i := range names {
		names[i], _, _ = strings.Cut(names[i], ": ")
	}
	return strings.Join(names, ", ")
}

// byRestart is the reason why a group is not held that an earlier process had.
const byRestart = "daemon-restarted"

// look notes when the group was first seen in its phases, and when it was let go. Only the process that was running when the node
// was named reports the first opening.
func (m *measured) look(g *group) {
	if m.epoch != g.epoch {
		earlier := g.epoch <= g.AtStart.LastCommand
		*m = measured{epoch: g.epoch, mine: g.owns(), named: g.Now, held: g.open()}
		m.first = m.mine && !m.held && !earlier // held: the same node was named again, and there was no gap
		if earlier {
			m.why = byRestart
		}
	}
	switch {
	case !m.mine:
	case !g.open():
		if m.held {
			m.held, m.shut, m.why = false, min(g.Now, m.until), g.people.left
		}
		m.may, m.bound = 0, 0 // it has to be opened again
	case m.held:
		m.until = g.deadline
	case g.phase == binding && m.may == 0 && !g.kept:
		m.may = g.Now
	case g.phase == active:
		m.held, m.until = true, g.deadline
		if m.may != 0 { // else it was found held
			m.bound = g.Now
		}
	}
}

// AnnouncedFirst is called when an open group was announced for the first time. It returns the report for the history.
func (h *Groups) AnnouncedFirst(ev core.Said) (r fsm.Report) {
	g := h.byName[ev.Group]
	if g == nil || !g.measured.held || g.measured.bound == 0 || g.measured.epoch != g.epoch {
		return r
	}
	m := &g.measured
	if m.first {
		r.Opened = []fsm.Opened{{
			Group: ev.Group, Epoch: m.epoch, Waited: m.may.Sub(m.named), Bound: m.bound.Sub(m.may), Announced: h.Since(m.bound),
		}}
	} else {
		again := fsm.Reopened{Group: ev.Group, Epoch: m.epoch, Why: m.why}
		if m.shut != 0 {
			again.Dark = h.Since(m.shut)
		}
		r.Reopened = []fsm.Reopened{again}
	}
	m.first, m.may, m.bound = false, 0, 0
	return r
}
