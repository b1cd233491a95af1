package main

import (
	"fmt"
	"slices"
	"strconv"
)

// setting returns the scenario's group setting, for tables and messages.
func (s moveScenario) setting() string {
	if s.Keep {
		return "`keep_connections`"
	}
	return "default"
}

func (s moveScenario) String() string {
	return fmt.Sprintf("%s connections, %s", formatCount(s.Connections), s.setting())
}

// moveTrials returns the trials of one scenario.
func (r *report) moveTrials(s moveScenario) []moveTrial {
	return slices.DeleteFunc(slices.Clone(r.Moves), func(t moveTrial) bool { return t.moveScenario != s })
}

// moveTable returns the table of moves with connections, or "" if they were not measured.
func (r *report) moveTable() string {
	if len(r.Moves) == 0 {
		return ""
	}
	rows := [][]string{
		{"Setting", "Connections", "Downtime", "Clients reset", "Connections kept", "Pause of an active connection"},
	}
	for _, s := range moveScenarios {
		if trials := r.moveTrials(s); len(trials) > 0 {
			rows = append(rows, r.moveRow(trials))
		}
	}
	return markdownTable(rows)
}

// moveRow summarizes the trials of one scenario.
func (r *report) moveRow(trials []moveTrial) []string {
	var downtime, pause Series
	var reset, kept []float64
	for _, t := range trials {
		downtime.Values = append(downtime.Values, t.DowntimeMS)
		downtime.TwoOwnersMS = append(downtime.TwoOwnersMS, t.TwoOwnersMS)
		reset = append(reset, float64(t.Reset))
		kept = append(kept, float64(t.Kept))
		if t.ActiveSurvived {
			pause.Values = append(pause.Values, t.ActivePauseMS)
		}
	}
	first := trials[0]
	row := []string{first.setting(), formatCount(first.Connections), r.cell(&downtime), countCell(reset)}
	if !first.Keep {
		return append(row, "-", "-")
	}
	if lost := len(trials) - len(pause.Values); lost > 0 {
		return append(row, countCell(kept), fmt.Sprintf("**lost in %d of %s**", lost, pluralize(len(trials), "run")))
	}
	return append(row, countCell(kept), r.cell(&pause))
}

// moveRuns returns how many runs each row of the table of moves has.
func (r *report) moveRuns() string {
	return pluralize(len(r.moveTrials(moveScenarios[0])), "run")
}

// countCell formats the median of counts and, if they differ, their range.
func countCell(counts []float64) string {
	median := formatCount(int(percentile(counts, 50)))
	lowest := int(slices.Min(counts))
	highest := int(slices.Max(counts))
	if lowest == highest {
		return median
	}
	return fmt.Sprintf("%s (%s–%s)", median, formatCount(lowest), formatCount(highest))
}

// formatCount formats a non-negative number with thousands separators.
func formatCount(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", formatCount(n/1000), n%1000)
}
