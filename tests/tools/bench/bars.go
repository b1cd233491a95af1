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

// number writes a measured value as people read it.
func number(v float64, unit string) string {
	digits := 1
	if v >= 20 {
		digits = 0
	}
	return strings.TrimSuffix(strconv.FormatFloat(v, 'f', digits, 64), ".0") + " " + unit
}

// withTwo is a median, and for how long two hosts answered.
func withTwo(s *Series, unit string) string {
	switch two := s.twoOwners(); {
	case two == 0:
		return number(s.median(), unit)
	case two >= millis(hold)/2 && s.What == "freeze":
		return number(s.median(), unit) + ", and two owners until the daemon resumes"
	case two >= millis(hold)/2:
		return number(s.median(), unit) + ", and two owners until an operator intervenes"
	default:
		return fmt.Sprintf("%s, and up to %s with two owners", number(s.median(), unit), number(two, "ms"))
	}
}

func counted(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// markdown is a table whose columns also stand below each other on a terminal.
func markdown(rows [][]string) string {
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

// faultTable has every fault at every contender, at one heartbeat: the median, and the shortest and
// the longest.
func (r *report) faultTable(heartbeat time.Duration) string {
	rows := [][]string{{"Downtime when", ours, theirs, tuned, frr, "Ratio of quorate to tuned"}}
	for _, f := range faults {
		o := r.find(ours, f, millis(heartbeat), 1)
		t := r.find(tuned, f, millis(heartbeat), 1)
		row := []string{faultNames[f], r.cell(o), r.cell(r.find(theirs, f, millis(heartbeat), 1)), r.cell(t),
			r.cell(r.find(frr, f, millis(heartbeat), 1)), "-"}
		if o != nil && t != nil && t.median() >= 10 {
			row[5] = fmt.Sprintf("%.2f", o.median()/t.median())
		}
		rows = append(rows, row)
	}
	return markdown(rows)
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
		number(s.median(), "ms"), number(slices.Min(s.Values), "ms"), number(slices.Max(s.Values), "ms"))
	if two := s.twoOwners(); two > 0 {
		text += fmt.Sprintf("; two owners for %s", number(two, "ms"))
	}
	return text
}

// table is all of it, for a terminal.
func (r *report) table() string {
	if len(r.Series) == 0 {
		return r.pauseTable()
	}
	return "At the default lease:\n" + r.faultTable(usual) + "\nAt a heartbeat of 50 ms:\n" + r.faultTable(quick) +
		"\n" +
		r.pauseTable() + "\n" + r.sizeTable() + "\n" + r.idleTable() + "\n" + r.fabricTable()
}

// sizeTable has groups of many addresses.
func (r *report) sizeTable() string {
	rows := [][]string{{"VIPs", "Time", ours, theirs, "Ratio"}}
	for _, size := range sizes {
		n := size.addresses
		for _, what := range []string{"cut to last", "first to last", "first to announced"} {
			o := r.find(ours, what, millis(slow), n)
			t := r.find(theirs, what, millis(slow), n)
			if o == nil || t == nil {
				continue
			}
			ratio := fmt.Sprintf("%.2f", o.median()/t.median())
			rows = append(rows, []string{size.String(), sizeNames[what], r.cell(o), r.cell(t), ratio})
		}
	}
	return markdown(rows)
}

var sizeNames = map[string]string{
	"cut to last":        "from the failure until the last VIP is up",
	"first to last":      "from the first VIP up to the last VIP up",
	"first to announced": "from the first VIP up to the last VIP announced",
}

// idleTable has what the daemons take when nothing happens.
func (r *report) idleTable() string {
	rows := [][]string{
		{"Groups", "quorate, owner", "quorate, standby", "keepalived, owner", "keepalived, standby",
			"keepalived at 1 s: owner; standby"},
	}
	for _, n := range idleGroups {
		row := []string{counted(n, "group")}
		for _, who := range []string{ours, theirs} {
			row = append(row, r.idleCell(who, "idle owner", usual, n), r.idleCell(who, "idle others", usual, n))
		}
		row = append(row, r.idleCell(theirs, "idle owner", seldom, n)+"; "+r.idleCell(theirs, "idle others", seldom, n))
		rows = append(rows, row)
	}
	return markdown(rows)
}

func (r *report) idleCell(who, what string, heartbeat time.Duration, groups int) string {
	s := r.find(who, what, millis(heartbeat), groups)
	m := r.find(who, what+inMemory, millis(heartbeat), groups)
	if s == nil || m == nil {
		return "-"
	}
	text := fmt.Sprintf("%.2f %%, %.0f MB", s.median(), m.median())
	// Figures of an earlier program have none.
	if w := r.find(who, what+inWakes, millis(heartbeat), groups); w != nil {
		text += fmt.Sprintf(", %.0f wakeups/s", w.median())
	}
	return text
}

// slowerTable has what keepalived does faster or cheaper, the greatest difference first. It is
// empty if there is nothing.
func (r *report) slowerTable() string {
	type figure struct {
		what, series, unit string
		// Of keepalived; beside one each second, quorate has that of its default lease.
		heartbeat time.Duration
		size      int
	}
	all := []figure{
		{"CPU usage of an idle owner of 1 group", "idle owner", "%", usual, 1},
		{"CPU usage of an idle owner of 250 groups (keepalived at 1 s adverts)", "idle owner", "%", seldom, 250},
		{"Memory of an idle owner", "idle owner" + inMemory, "MB", usual, 1},
		{"Downtime of the last of 1,000 addresses when the owner fails", "cut to last", "ms", slow, 1000},
		{"Time to announce 1,000 addresses after a takeover", "first to announced", "ms", slow, 1000},
		{"Downtime of the last of 250 groups when the owner fails", "cut to last", "ms", slow, 250},
	}
	for _, f := range faults {
		all = append(all, figure{"Downtime when " + faultNames[f], f, "ms", usual, 1})
	}
	rows := [][]string{{"Measurement", ours, theirs}}
	ratio := map[string]float64{}
	for _, f := range all {
		our := f.heartbeat
		if our == seldom {
			our = usual
		}
		o := r.find(ours, f.series, millis(our), f.size)
		t := r.find(theirs, f.series, millis(f.heartbeat), f.size)
		if fast := r.find(tuned, f.series, millis(f.heartbeat), f.size); t != nil && fast != nil &&
			fast.median() < t.median() {
			t = fast
		}
		if o != nil && t != nil && o.median() > t.median() {
			ratio[f.what] = o.median() / t.median()
			rows = append(rows, []string{f.what, withTwo(o, f.unit), withTwo(t, f.unit)})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	slices.SortStableFunc(rows[1:], func(a, b []string) int { return cmp.Compare(ratio[b[0]], ratio[a[0]]) })
	return markdown(rows)
}

// runs is how often each fault was done.
func (r *report) runs() int {
	if s := r.find(ours, faults[0], millis(usual), 1); s != nil {
		return len(s.Values)
	}
	return 0
}
