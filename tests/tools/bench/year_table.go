package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/year"
)

// A yearSummary combines the runs of one event with one contender. Its outage is the median, and
// everything else is the worst of any run.
type yearSummary struct {
	year.Result
	outages []float64 // of each run, in seconds
}

func (r *report) summarizeYear(who year.Contender, e year.Event) yearSummary {
	s := yearSummary{Result: year.Result{Scripts: map[string]int{}}}
	for _, t := range r.Year {
		if t.Who != who || t.What != e.Name {
			continue
		}
		s.outages = append(s.outages, t.Outage.Seconds())
		s.Broken = max(s.Broken, t.Broken)
		s.TwoOwners = max(s.TwoOwners, t.TwoOwners)
		for script, runs := range t.Scripts {
			s.Scripts[script] = max(s.Scripts[script], runs)
		}
	}
	if len(s.outages) > 0 {
		s.Outage = time.Duration(percentile(s.outages, 50) * float64(time.Second))
	}
	return s
}

// yearTable returns the table of events and a sentence that sums it up, or "" if they were not measured.
func (r *report) yearTable() string {
	if len(r.Year) == 0 {
		return ""
	}
	rows := [][]string{{"Event", "keepalived", "quorate", "quorate is worse"}}
	var worse int
	var unexpected string
	for _, e := range year.Events {
		keepalived, quorate := r.summarizeYear(year.Keepalived, e), r.summarizeYear(year.Quorate, e)
		if len(keepalived.outages) == 0 || len(quorate.outages) == 0 {
			continue
		}
		var verdict string
		if loss := year.Compare(keepalived.Result, quorate.Result); !loss.IsZero() {
			worse++
			verdict = "**yes**: " + e.Exception.Reason
			if rest := e.Exception.Unexcused(loss); !rest.IsZero() {
				verdict = "**yes, unexpectedly**"
				unexpected += fmt.Sprintf("- **Unexpected:** %s (%v).\n", e.Title, rest)
			}
		}
		rows = append(rows, []string{e.Title, keepalived.cell(), quorate.cell(), verdict})
	}
	text := markdownTable(rows) + fmt.Sprintf("\nquorate is worse in %d of %d events", worse, len(rows)-1)
	if unexpected != "" {
		return text + ".\n\n" + unexpected
	}
	return text + ", each time for a known reason.\n"
}

// yearRuns returns how many runs each cell of the table of events has.
func (r *report) yearRuns() string {
	return pluralize(len(r.summarizeYear(year.Quorate, year.Events[0]).outages), "run")
}

func (s yearSummary) cell() string {
	var parts []string
	shortest, longest := slices.Min(s.outages), slices.Max(s.outages)
	switch {
	case longest-shortest > year.OutageMargin.Seconds():
		parts = append(parts, fmt.Sprintf("%.1f s (%.1f–%.1f)", s.Outage.Seconds(), shortest, longest))
	case s.Outage > 0:
		parts = append(parts, fmt.Sprintf("%.1f s", s.Outage.Seconds()))
	}
	if s.Broken > 0 {
		parts = append(parts, pluralize(s.Broken, "break"))
	}
	var scripts int
	for _, runs := range s.Scripts {
		scripts += runs
	}
	if scripts > 0 {
		parts = append(parts, pluralize(scripts, "script"))
	}
	if s.TwoOwners > 0 {
		parts = append(parts, fmt.Sprintf("two owners for %.2f s", s.TwoOwners.Seconds()))
	}
	if len(parts) == 0 {
		return "no effect"
	}
	return strings.Join(parts, "; ")
}
