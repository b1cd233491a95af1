package termui

import (
	"fmt"
	"slices"
	"strings"
)

// A Cell is one field of a table: unformatted text and its style.
type Cell struct {
	Text  string
	Style Style
}

// Row converts fields to cells. A Cell is used as it is, and any other value is formatted as plain
// text.
func Row(fields ...any) []Cell {
	out := make([]Cell, len(fields))
	for i, f := range fields {
		if c, ok := f.(Cell); ok {
			out[i] = c
		} else {
			out[i].Text = fmt.Sprint(f)
		}
	}
	return out
}

// A Table is a list of rows. The first row holds the column names.
type Table [][]Cell

// NewTable returns a table with the given column names and no other rows.
func NewTable(names ...any) Table { return Table{Row(names...)} }

// Add appends a row, converting the fields as Row does.
func (t *Table) Add(fields ...any) { *t = append(*t, Row(fields...)) }

// columnGap separates adjacent columns.
const columnGap = "  "

// FormatTable lays out a table in aligned columns. If the screen is too narrow, long cells are
// wrapped. If the table still does not fit, each row becomes a block of lines: the first cell,
// followed by one line for each other cell, labelled with its column name.
func (s Screen) FormatTable(rows Table) string {
	if len(rows) == 0 {
		return ""
	}
	rows = escapeCells(rows)
	columns := 0
	for _, r := range rows {
		columns = max(columns, len(r))
	}
	widths := make([]int, columns)
	minWidths := make([]int, columns)
	for _, r := range rows {
		for i, c := range r {
			widths[i] = max(widths[i], width(c.Text))
			minWidths[i] = max(minWidths[i], minCellWidth(c.Text))
		}
	}
	if s.Width > 0 && !shrinkColumns(widths, minWidths, s.Width-len(columnGap)*(columns-1)) {
		return s.formatRecords(rows)
	}
	var b strings.Builder
	for i, r := range rows {
		if i == 0 {
			r = styleHeader(r)
		}
		s.writeRow(&b, r, widths)
	}
	return b.String()
}

// escapeCells returns a copy of rows with escaped text, so that the widths include the escapes.
func escapeCells(rows Table) Table {
	out := make(Table, len(rows))
	for i, r := range rows {
		for _, c := range r {
			out[i] = append(out[i], c.Style.Cell(Escape(c.Text)))
		}
	}
	return out
}

func styleHeader(r []Cell) []Cell {
	out := slices.Clone(r)
	for i := range out {
		out[i].Style = Strong
	}
	return out
}

// minCellWidth returns the width of the longest piece of text that FormatTable does not break: a
// word, or the part of a word up to and including a comma.
func minCellWidth(text string) int {
	n := 0
	for word := range strings.SplitSeq(text, " ") {
		for piece := range strings.SplitAfterSeq(word, ",") {
			n = max(n, width(piece))
		}
	}
	return n
}

// shrinkColumns narrows the widest columns in place until their total width is at most avail. It
// returns false if minWidths makes that impossible.
func shrinkColumns(widths, minWidths []int, avail int) bool {
	sum := 0
	for _, w := range widths {
		sum += w
	}
	for ; sum > avail; sum-- {
		widest := -1
		for i, w := range widths {
			if w > minWidths[i] && (widest < 0 || w > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return false
		}
		widths[widest]--
	}
	return true
}

func (s Screen) writeRow(b *strings.Builder, r []Cell, widths []int) {
	parts := make([][]string, len(r))
	height := 1
	for i, c := range r {
		parts[i] = wrapLine(c.Text, widths[i], widths[i])
		height = max(height, len(parts[i]))
	}
	for line := range height {
		pending := "" // padding is deferred until more text follows, to avoid trailing spaces
		for i, c := range r {
			text := ""
			if line < len(parts[i]) {
				text = parts[i][line]
			}
			if text != "" {
				b.WriteString(pending + s.Render(c.Style, text))
				pending = ""
			}
			pending += strings.Repeat(" ", widths[i]-width(text)) + columnGap
		}
		b.WriteByte('\n')
	}
}

func (s Screen) formatRecords(rows [][]Cell) string {
	// A row may have more cells than the header. The extra cells have no label.
	columns := len(slices.MaxFunc(rows, func(a, b []Cell) int { return len(a) - len(b) }))
	names := make([]Cell, columns)
	label := 0
	copy(names, rows[0])
	for _, n := range names[1:] {
		label = max(label, width(n.Text))
	}
	var b strings.Builder
	for _, r := range rows[1:] {
		if len(r) == 0 {
			continue
		}
		b.WriteString(s.Render(Strong, strings.Join(wrapLine(r[0].Text, s.Width, s.Width), "\n")) + "\n")
		for i, c := range r[1:] {
			if c.Text == "" || c.Text == "-" {
				continue
			}
			lead := columnGap + names[i+1].Text + strings.Repeat(" ", label-width(names[i+1].Text)) + columnGap
			if label == 0 {
				lead = columnGap
			}
			avail := max(s.Width-width(lead), 1)
			for j, l := range wrapLine(c.Text, avail, avail) {
				if j > 0 {
					lead = strings.Repeat(" ", width(lead))
				}
				b.WriteString(lead + s.Render(c.Style, l) + "\n")
			}
		}
	}
	return b.String()
}
