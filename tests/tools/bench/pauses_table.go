package main

import (
	"fmt"
	"slices"
	"strings"
)

// noticeableMS is the shortest downtime that the table of pauses mentions. Shorter gaps between
// replies occur without any disturbance.
const noticeableMS = 100

// pauseTrials returns the trials of one disturbance with one contender.
func (r *report) pauseTrials(who, what string) []pauseTrial {
	return slices.DeleteFunc(slices.Clone(r.Pauses), func(t pauseTrial) bool { return t.Who != who || t.What != what })
}

// pauseTable returns the table of pauses, or "" if they were not measured.
func (r *report) pauseTable() string {
	if len(r.Pauses) == 0 {
		return ""
	}
	rows := [][]string{{"Does the connection survive when"}}
	for _, c := range pauseContenders {
		rows[0] = append(rows[0], c.name)
	}
	for _, d := range disturbances {
		row := []string{d.name}
		for _, c := range pauseContenders {
			row = append(row, pauseCell(r.pauseTrials(c.name, d.name)))
		}
		rows = append(rows, row)
	}
	return markdownTable(rows)
}

// pauseRuns returns how many runs each cell of the table of pauses has.
func (r *report) pauseRuns() string {
	return pluralize(len(r.pauseTrials(pauseContenders[0].name, disturbances[0].name)), "run")
}

// pauseCell summarizes trials. The durations are the longest of any trial.
func pauseCell(trials []pauseTrial) string {
	if len(trials) == 0 {
		return "-"
	}
	var survived int
	var moved bool
	var downtime, twoOwners float64
	for _, t := range trials {
		if t.Survived {
			survived++
		}
		moved = moved || t.Moved
		downtime = max(downtime, t.DowntimeMS)
		twoOwners = max(twoOwners, t.TwoOwnersMS)
	}
	parts := []string{fmt.Sprintf("**%d of %d runs**", survived, len(trials))}
	switch survived {
	case len(trials):
		parts[0] = "**yes**"
	case 0:
		parts[0] = "**no**"
	}
	if moved {
		parts = append(parts, "failover")
	}
	if downtime >= noticeableMS {
		parts = append(parts, "down for "+formatValue(downtime, "ms"))
	}
	if twoOwners > 0 {
		parts = append(parts, "two owners for "+formatValue(twoOwners, "ms"))
	}
	return strings.Join(parts, "; ")
}
