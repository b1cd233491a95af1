package termui

import (
	"fmt"
	"regexp"
	"strings"
)

// A Page builds output for a Screen line by line.
type Page struct {
	Screen
	strings.Builder
}

// String returns the page with all control characters escaped, except for line breaks, tabs and, on
// a screen with colours, the sequences of the styles.
func (p *Page) String() string {
	text := p.Builder.String()
	if !p.Color {
		return EscapeLines(text)
	}
	var b strings.Builder
	done := 0
	for _, at := range styleSequence.FindAllStringIndex(text, -1) {
		b.WriteString(EscapeLines(text[done:at[0]]))
		b.WriteString(text[at[0]:at[1]])
		done = at[1]
	}
	return b.String() + EscapeLines(text[done:])
}

// styleSequence matches the sequence of every Style.
var styleSequence = regexp.MustCompile(`\x1b\[(0|1|2|31|32|33)m`)

// Printf appends text that Sprintf has formatted, without wrapping it.
func (p *Page) Printf(format string, args ...any) { p.WriteString(Sprintf(format, args...)) }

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
