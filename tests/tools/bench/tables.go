package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// formatValue formats a measurement with its unit.
func formatValue(v float64, unit string) string { return formatNumber(v) + " " + unit }

// formatNumber formats a measurement. Values below 20 get one decimal place.
func formatNumber(v float64) string {
	digits := 1
	if v >= 20 {
		digits = 0
	}
	return strings.TrimSuffix(strconv.FormatFloat(v, 'f', digits, 64), ".0")
}

func pluralize(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// markdownTable formats rows as a Markdown table, padded so that it is also readable in a terminal.
func markdownTable(rows [][]string) string {
	width := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			width[i] = max(width[i], utf8.RuneCountInString(cell), 3)
		}
	}
	var b strings.Builder
	for n, row := range rows {
		for i, cell := range row {
			b.WriteString("| " + cell + strings.Repeat(" ", width[i]-utf8.RuneCountInString(cell)) + " ")
		}
		b.WriteString("|\n")
		if n > 0 {
			continue
		}
		for _, w := range width {
			b.WriteString("|" + strings.Repeat("-", w+2))
		}
		b.WriteString("|\n")
	}
	return b.String()
}

// faultTable returns the downtime of each contender for each fault at the given heartbeat interval,
// and the longest pause that a connection survives, if that was measured.
func (r *report) faultTable(heartbeat time.Duration) string {
	rows := [][]string{append([]string{"Downtime when"}, contenders...)}
	for _, f := range faults {
		row := []string{faultNames[f]}
		for _, who := range contenders {
			row = append(row, r.cell(r.find(who, f, millis(heartbeat), 1)))
		}
		rows = append(rows, row)
	}
	if r.find(nameQuorate, toleranceTitle, millis(heartbeat), 1) != nil {
		rows = append(rows, r.toleranceRow(heartbeat))
	}
	return markdownTable(rows)
}

// toleranceRow returns the longest pause that a connection survives with each contender.
func (r *report) toleranceRow(heartbeat time.Duration) []string {
	row := []string{"**Longest pause of the owner that a connection survives**"}
	for _, who := range contenders {
		cell := "-"
		if s := r.find(who, toleranceTitle, millis(heartbeat), 1); s != nil {
			cell = formatValue(s.median(), "ms")
		}
		row = append(row, cell)
	}
	return row
}

var faultNames = map[string]string{
	"cut":    "the owner fails or is partitioned",
	"pull":   "the owner's cable is pulled",
	"kill":   "the owner's daemon is killed (`kill -9`)",
	"freeze": "the owner's daemon hangs for 1 s",
	"stop":   "the owner is stopped or restarted",
	"move":   "the group is moved manually",
}

func (r *report) cell(s *Series) string {
	if s == nil {
		return "-"
	}
	text := fmt.Sprintf("%s (%s–%s)",
		formatValue(s.median(), "ms"), formatNumber(slices.Min(s.Values)), formatNumber(slices.Max(s.Values)))
	if two := s.twoOwners(); two > 0 {
		text += fmt.Sprintf("; two owners for %s", formatValue(two, "ms"))
	}
	return text
}

// table returns all result tables, for the terminal.
func (r *report) table() string {
	var sectionTables []string
	for _, s := range r.measuredSections() {
		sectionTables = append(sectionTables, s.table(r))
	}
	if len(r.Series) == 0 {
		return strings.Join(sectionTables, "\n")
	}
	return "At the default lease:\n" + r.faultTable(baseHeartbeat) +
		"\nAt a heartbeat of 50 ms:\n" + r.faultTable(fastHeartbeat) +
		"\n" + strings.Join(sectionTables, "\n") + "\n" + r.sizeTable() + "\n" + r.idleTable() + "\n" + r.fabricTable()
}

// sizeTable returns the failover times with many VIPs.
func (r *report) sizeTable() string {
	rows := [][]string{{"VIPs", "Time", nameQuorate, nameKeepalived}}
	for _, size := range sizes {
		n := size.addresses
		for _, what := range []string{"cut to last", "first to last", "first to announced"} {
			q := r.find(nameQuorate, what, millis(slowHeartbeat), n)
			k := r.find(nameKeepalived, what, millis(slowHeartbeat), n)
			if q == nil || k == nil {
				continue
			}
			rows = append(rows, []string{size.String(), sizeNames[what], r.cell(q), r.cell(k)})
		}
	}
	return markdownTable(rows)
}

var sizeNames = map[string]string{
	"cut to last":        "from the failure until the last VIP is up",
	"first to last":      "from the first VIP up to the last VIP up",
	"first to announced": "from the first VIP up to the last VIP announced",
}

// idleTable returns the resource usage of idle daemons.
func (r *report) idleTable() string {
	products := []struct {
		title, who string
		heartbeat  time.Duration
	}{
		{namePair, namePair, defaultAdvert},
		{"keepalived, default", nameKeepalived, defaultAdvert},
		{"quorate, `lease: 250ms`", nameQuorate, baseHeartbeat},
		{"keepalived, 80 ms adverts", nameKeepalived, baseHeartbeat},
	}
	rows := [][]string{{"Groups", "Product", "Owner", "Standby"}}
	for _, n := range idleGroups {
		for _, p := range products {
			if p.who == namePair && n > 1 {
				continue // not measured
			}
			owner := r.idleCell(p.who, "idle owner", p.heartbeat, n)
			standby := r.idleCell(p.who, "idle others", p.heartbeat, n)
			rows = append(rows, []string{strconv.Itoa(n), p.title, owner, standby})
		}
	}
	return markdownTable(rows)
}

func (r *report) idleCell(who, what string, heartbeat time.Duration, groups int) string {
	s := r.find(who, what, millis(heartbeat), groups)
	m := r.find(who, what+memorySuffix, millis(heartbeat), groups)
	if s == nil || m == nil {
		return "-"
	}
	text := fmt.Sprintf("%.2f %%, %.0f MB", s.median(), m.median())
	// A bench.json from an earlier version has no wakeup counts.
	if w := r.find(who, what+wakeupsSuffix, millis(heartbeat), groups); w != nil {
		text += fmt.Sprintf(", %.0f wakeups/s", w.median())
	}
	return text
}

// runs returns how many times each fault was injected.
func (r *report) runs() int {
	if s := r.find(nameQuorate, faults[0], millis(baseHeartbeat), 1); s != nil {
		return len(s.Values)
	}
	return 0
}
