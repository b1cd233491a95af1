package termui

import (
	"fmt"
	"strings"
)

// A Page builds output for a Screen line by line.
type Page struct {
	Screen
	strings.Builder
}

// StyledLine appends a formatted line in the given style. A line that is too wide for the screen is
// wrapped, with continuation lines indented by two columns.
func (p *Page) StyledLine(style Style, format string, args ...any) {
	p.WriteString(p.Render(style, p.Wrap(fmt.Sprintf(format, args...), "  ")) + "\n")
}

// Line is like StyledLine with the Plain style.
func (p *Page) Line(format string, args ...any) { p.StyledLine(Plain, format, args...) }

// HangingLine appends a formatted line. A line that is too wide for the screen is wrapped, with
// continuation lines prefixed by indent.
func (p *Page) HangingLine(indent, format string, args ...any) {
	p.WriteString(p.Wrap(fmt.Sprintf(format, args...), indent) + "\n")
}

// Heading appends a blank line and a title.
func (p *Page) Heading(title string) {
	p.WriteString("\n" + p.Render(Strong, p.Wrap(title, "")) + "\n")
}

// AddTable appends a table.
func (p *Page) AddTable(t Table) { p.WriteString(p.FormatTable(t)) }
