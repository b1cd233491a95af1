package termui

import "time"

// Cell returns a table cell that shows text in this style.
func (s Style) Cell(text string) Cell { return Cell{text, s} }

// YesNo returns a cell for a condition that should be true: "yes" in the Good style, or "NO" in the
// Bad style.
func YesNo(b bool) Cell {
	if b {
		return Good.Cell("yes")
	}
	return Bad.Cell("NO")
}

// FormatTime formats t in the local time zone, or returns "-" if t is zero.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}
