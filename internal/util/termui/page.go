package termui

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A Page is text that is written line by line for a screen.
type Page struct {
	Screen
	strings.Builder
}

// Say adds a line. If it is too long for the screen, it continues in further lines, which are
// indented by two columns.
func (p *Page) StyledLine(style Style, format string, args ...any) {
	p.WriteString(p.Render(style, p.Wrap(humanize.AdaptAdvice(fmt.Sprintf(format, args...)), "  ")) + "\n")
}

// Line does the same as Say for a line that has no special look.
func (p *Page) Line(format string, args ...any) { p.StyledLine(Plain, format, args...) }

// Indented adds a line. If it is too long for the screen, the further lines begin with the indent.
func (p *Page) HangingLine(indent, format string, args ...any) {
	p.WriteString(p.Wrap(humanize.AdaptAdvice(fmt.Sprintf(format, args...)), indent) + "\n")
}

// Heading adds an empty line and a title.
func (p *Page) Heading(title string) { p.WriteString("\n" + p.Render(Strong, title) + "\n") }

// Rows adds a table.
func (p *Page) AddTable(t Table) { p.WriteString(p.FormatTable(t)) }
