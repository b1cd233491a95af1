package termui

import "time"

// Cell returns a cell that has a text with this look.
func (s Style) Cell(text string) Cell { return Cell{text, s} }

// YesNo returns a cell for something that should be true: a good yes, or a bad NO.
func YesNo(b bool) Cell {
	if b {
		return Good.Cell("yes")
	}
	return Bad.Cell("NO")
}

// Date writes a time in the local time zone, or a hyphen if the time is zero.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}
