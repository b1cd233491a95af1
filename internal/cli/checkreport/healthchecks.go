package checkreport

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// A healthCheckPlan is the JSON representation of a parsed fsm.Check.
type healthCheckPlan struct {
	Name string `json:"name"` // the name of the health check
	Kind string `json:"kind"` // http, tcp, icmp, command, process, file or systemd
	// the URL, address, program, file or unit that is checked, without passwords or program
	// arguments
	Target     string  `json:"of"`
	IntervalMS float64 `json:"interval_ms"` // the time between two runs
	TimeoutMS  float64 `json:"timeout_ms"`  // the time after which a run counts as failed
	// The number of consecutive successes after which the check passes.
	Rise int `json:"rise"`
	// The number of consecutive failures after which the check fails.
	Fall int `json:"fall"`
	// The longest time until the check fails if the service hangs, so that each run times out.
	DetectionMS float64 `json:"detection_ms"`
	// The adjustment to the node's priority; absent if a failure makes the node ineligible for the
	// group.
	Weight int `json:"weight,omitempty"`
	// The health check selects a role, so a failure on a standby node is normal.
	SelectsRole bool `json:"selects_role,omitempty"`
	// The health check runs only on the node that holds the group.
	OwnerOnly bool `json:"owner_only,omitempty"`
	// How long an owner-only health check may take to pass after a takeover.
	StartPeriodMS float64 `json:"start_period_ms,omitempty"`
}

func newHealthCheckPlan(c fsm.Check) healthCheckPlan {
	out := healthCheckPlan{
		Name:          c.Name,
		IntervalMS:    election.Millis(c.Interval),
		TimeoutMS:     election.Millis(c.Timeout),
		Rise:          c.Rise,
		Fall:          c.Fall,
		DetectionMS:   election.Millis(c.DetectionTime()),
		Weight:        c.Weight,
		SelectsRole:   c.SelectsRole,
		OwnerOnly:     c.OwnerOnly,
		StartPeriodMS: election.Millis(c.StartPeriod),
	}
	// A valid health check has exactly one action.
	for _, a := range (fsm.Document{Checks: []fsm.Check{c}}).Actions() {
		out.Kind = a.Path[strings.LastIndexByte(a.Path, '.')+1:]
		switch action := a.Does.(type) {
		case fsm.HTTPCheck:
			out.Target = action.URL
			if u, err := url.Parse(action.URL); err == nil {
				u.RawQuery = "" // the query may contain a token
				out.Target = u.Redacted()
			}
		case fsm.CommandCheck:
			out.Target = setpriv.Program(action.Argv)
		case fsm.FileCheck:
			out.Target = action.Path
		case fsm.ProbeTarget:
			out.Target = string(action)
		case fsm.ProcessOrUnit:
			out.Target = string(action)
		}
	}
	return out
}

func (c healthCheckPlan) text() string {
	s := fmt.Sprintf("health check %s: %s %s, every %s; fails after %s in a row, passes after %d",
		c.Name, c.Kind, c.Target, humanize.PreciseDuration(c.IntervalMS), humanize.Count(c.Fall, "failure"), c.Rise)
	s += "; detects a failure within " + humanize.PreciseDuration(c.DetectionMS)
	if c.SelectsRole {
		s += "; selects a role, so it may fail on standby nodes"
	}
	if c.OwnerOnly {
		s += "; runs only on the owner, with a start period of " + humanize.PreciseDuration(c.StartPeriodMS)
	}
	return s + humanize.Prefixed("; changes the node's priority by ", c.Weight)
}

// placementText describes which nodes may hold the group and which are preferred: its health
// checks, priorities, preemption and the group that it moves with.
func (g groupPlan) placementText() string {
	var nodes []string
	for _, n := range slices.Sorted(maps.Keys(g.Priority)) {
		nodes = append(nodes, fmt.Sprintf("%s %d", n, g.Priority[n]))
	}
	failback := ""
	if g.Preempt != nil {
		failback = "fails back to a preferred node" + humanize.Prefixed(" after ", g.Preempt.delayText())
	}
	return humanize.JoinNonEmpty("; ",
		humanize.Prefixed("health checks: ", humanize.Join(g.Checks)),
		humanize.Prefixed("priorities: ", humanize.Join(nodes)),
		failback,
		humanize.Prefixed("moves together with ", g.MovesWith))
}

// delayText returns the formatted preemption delay, or "" if there is no delay.
func (p *preemptPlan) delayText() string {
	if p.DelayMS == 0 {
		return ""
	}
	return humanize.PreciseDuration(p.DelayMS)
}
