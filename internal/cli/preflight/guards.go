package preflight

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A check is an fsm.Check as it was understood.
type healthCheckPlan struct {
	Name string `json:"name"` // the check's name
	Kind string `json:"kind"` // http, tcp, icmp, command, process, file or systemd
	// the URL, address, program, file or unit; without a password, and without the arguments of a program
	Target     string  `json:"of"`
	IntervalMS float64 `json:"interval_ms"`      // the time between two runs
	TimeoutMS  float64 `json:"timeout_ms"`       // a run that takes longer fails
	Rise       int     `json:"rise"`             // so many passes in a row count as passing
	Fall       int     `json:"fall"`             // so many failures in a row count as failing
	Weight     int     `json:"weight,omitempty"` // what it changes of the node's priority; absent if a node that fails is not to hold the group
}

func newHealthCheckPlan(c fsm.Check) healthCheckPlan {
	out := healthCheckPlan{Name: c.Name, IntervalMS: election.Millis(c.Interval), TimeoutMS: election.Millis(c.Timeout), Rise: c.Rise, Fall: c.Fall, Weight: c.Weight}
	for _, a := range (fsm.Document{Checks: []fsm.Check{c}}).Actions() { // a check that is right has one
		out.Kind = a.Path[strings.LastIndexByte(a.Path, '.')+1:]
		switch action := a.Does.(type) {
		case fsm.HTTPCheck:
			out.Target = action.URL
			if u, err := url.Parse(action.URL); err == nil {
				u.RawQuery = "" // it may have a token
				out.Target = u.Redacted()
			}
		case fsm.CommandCheck:
			out.Target = action.Argv[0]
		case fsm.FileCheck:
			out.Target = action.Path
		case fsm.Target:
			out.Target = string(action)
		case fsm.Local:
			out.Target = string(action)
		}
	}
	return out
}

func (c healthCheckPlan) text() string {
	s := fmt.Sprintf("check %s: %s %s, every %s; fails after %s in a row, passes after %d", c.Name, c.Kind, c.Target, humanize.PreciseDuration(c.IntervalMS),
		humanize.Count(c.Fall, "failure"), c.Rise)
	return s + humanize.Prefixed("; changes the node's priority by ", c.Weight)
}

// choice says which nodes may hold a group, and which is better.
func (g groupPlan) placementText() string {
	var nodes []string
	for _, n := range slices.Sorted(maps.Keys(g.Priority)) {
		nodes = append(nodes, fmt.Sprintf("%s %d", n, g.Priority[n]))
	}
	failback := ""
	if g.Preempt != nil {
		failback = "goes back to a better node" + humanize.Prefixed(" after ", g.Preempt.delayText())
	}
	return humanize.JoinNonEmpty("; ", humanize.Prefixed("checked by ", humanize.Join(g.Checks)), humanize.Prefixed("priority of ", humanize.Join(nodes)),
		failback, humanize.Prefixed("moves as one with ", g.MovesWith))
}

// after writes the delay. It is empty if there is none.
func (p *preemptPlan) delayText() string {
	if p.DelayMS == 0 {
		return ""
	}
	return humanize.PreciseDuration(p.DelayMS)
}
