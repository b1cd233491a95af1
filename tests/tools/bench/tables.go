package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// formatValue formats a measurement with its unit. Values below 20 get one decimal place.
func formatValue(v float64, unit string) string {
	digits := 1
	if v >= 20 {
		digits = 0
	}
	return strings.TrimSuffix(strconv.FormatFloat(v, 'f', digits, 64), ".0") + " " + unit
}

// formatMedian formats the median of s and, if there were two owners, for how long.
func formatMedian(s *Series, unit string) string {
	switch two := s.twoOwners(); {
	case two == 0:
		return formatValue(s.median(), unit)
	case two >= millis(faultDuration)/2 && s.What == "freeze":
		return formatValue(s.median(), unit) + ", and two owners until the daemon resumes"
	case two >= millis(faultDuration)/2:
		return formatValue(s.median(), unit) + ", and two owners until an operator intervenes"
	default:
		return fmt.Sprintf("%s, and up to %s with two owners", formatValue(s.median(), unit), formatValue(two, "ms"))
	}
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

// faultTable returns the downtime of each contender for each fault at the given heartbeat interval.
func (r *report) faultTable(heartbeat time.Duration) string {
	rows := [][]string{{"Downtime when", nameQuorate, nameKeepalived, nameTuned, nameFRR, "Ratio of quorate to tuned"}}
	for _, f := range faults {
		q := r.find(nameQuorate, f, millis(heartbeat), 1)
		k := r.find(nameTuned, f, millis(heartbeat), 1)
		row := []string{faultNames[f], r.cell(q), r.cell(r.find(nameKeepalived, f, millis(heartbeat), 1)), r.cell(k),
			r.cell(r.find(nameFRR, f, millis(heartbeat), 1)), "-"}
		if q != nil && k != nil && k.median() >= 10 {
			row[5] = fmt.Sprintf("%.2f", q.median()/k.median())
		}
		rows = append(rows, row)
	}
	return markdownTable(rows)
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
	text := fmt.Sprintf("%s (%s to %s)",
		formatValue(s.median(), "ms"), formatValue(slices.Min(s.Values), "ms"), formatValue(slices.Max(s.Values), "ms"))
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
	rows := [][]string{{"VIPs", "Time", nameQuorate, nameKeepalived, "Ratio"}}
	for _, size := range sizes {
		n := size.addresses
		for _, what := range []string{"cut to last", "first to last", "first to announced"} {
			q := r.find(nameQuorate, what, millis(slowHeartbeat), n)
			k := r.find(nameKeepalived, what, millis(slowHeartbeat), n)
			if q == nil || k == nil {
				continue
			}
			ratio := fmt.Sprintf("%.2f", q.median()/k.median())
			rows = append(rows, []string{size.String(), sizeNames[what], r.cell(q), r.cell(k), ratio})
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
	rows := [][]string{
		{"Groups", "quorate, owner", "quorate, standby", "keepalived, owner", "keepalived, standby",
			"keepalived at 1 s: owner; standby"},
	}
	for _, n := range idleGroups {
		row := []string{pluralize(n, "group")}
		for _, who := range []string{nameQuorate, nameKeepalived} {
			row = append(row,
				r.idleCell(who, "idle owner", baseHeartbeat, n),
				r.idleCell(who, "idle others", baseHeartbeat, n))
		}
		owner := r.idleCell(nameKeepalived, "idle owner", defaultAdvert, n)
		standby := r.idleCell(nameKeepalived, "idle others", defaultAdvert, n)
		row = append(row, owner+"; "+standby)
		rows = append(rows, row)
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

// slowerTable lists the measurements in which keepalived beats quorate, largest ratio first. It
// returns "" if there are none.
func (r *report) slowerTable() string {
	type figure struct {
		what, series, unit string
		// heartbeat is keepalived's advert interval. At defaultAdvert, keepalived is compared with
		// quorate at its default lease.
		heartbeat time.Duration
		size      int
	}
	all := []figure{
		{"CPU usage of an idle owner of 1 group", "idle owner", "%", baseHeartbeat, 1},
		{"CPU usage of an idle owner of 250 groups (keepalived at 1 s adverts)", "idle owner", "%", defaultAdvert, 250},
		{"Memory of an idle owner", "idle owner" + memorySuffix, "MB", baseHeartbeat, 1},
		{"Downtime of the last of 1,000 addresses when the owner fails", "cut to last", "ms", slowHeartbeat, 1000},
		{"Time to announce 1,000 addresses after a takeover", "first to announced", "ms", slowHeartbeat, 1000},
		{"Downtime of the last of 250 groups when the owner fails", "cut to last", "ms", slowHeartbeat, 250},
	}
	for _, f := range faults {
		all = append(all, figure{"Downtime when " + faultNames[f], f, "ms", baseHeartbeat, 1})
	}
	rows := [][]string{{"Measurement", nameQuorate, nameKeepalived}}
	ratio := map[string]float64{}
	for _, f := range all {
		heartbeat := f.heartbeat
		if heartbeat == defaultAdvert {
			heartbeat = baseHeartbeat
		}
		q := r.find(nameQuorate, f.series, millis(heartbeat), f.size)
		k := r.find(nameKeepalived, f.series, millis(f.heartbeat), f.size)
		if fast := r.find(nameTuned, f.series, millis(f.heartbeat), f.size); k != nil && fast != nil &&
			fast.median() < k.median() {
			k = fast
		}
		if q != nil && k != nil && q.median() > k.median() {
			ratio[f.what] = q.median() / k.median()
			rows = append(rows, []string{f.what, formatMedian(q, f.unit), formatMedian(k, f.unit)})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	slices.SortStableFunc(rows[1:], func(a, b []string) int { return cmp.Compare(ratio[b[0]], ratio[a[0]]) })
	return markdownTable(rows)
}

// runs returns how many times each fault was injected.
func (r *report) runs() int {
	if s := r.find(nameQuorate, faults[0], millis(baseHeartbeat), 1); s != nil {
		return len(s.Values)
	}
	return 0
}
