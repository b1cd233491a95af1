package termui

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		"a\x1b[2J\r\n\tb":    `a\x1b[2J\r\n\tb`,
		"\x7f\u009b\x9b":     `\x7f\u009b\x9b`,
		"\u202e\u2028":       `\u202e\u2028`,
		"n1 → 节点 \\n \ufffd": "n1 → 节点 \\n \ufffd",
	} {
		if got := Escape(text); got != want {
			t.Errorf("Escape(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestValuesCannotStyleOrBreakLines(t *testing.T) {
	const value, want = "a\x1b[32m\nb", `a\x1b[32m\nb`
	for name, write := range map[string]func(*Page){
		"Line":        func(p *Page) { p.Line("%s", value) },
		"StyledLine":  func(p *Page) { p.StyledLine(Bad, "%s", value) },
		"HangingLine": func(p *Page) { p.HangingLine("  ", "%s", value) },
		"Heading":     func(p *Page) { p.Heading(value) },
		"Printf":      func(p *Page) { p.Printf("%v\n", errors.New(value)) },
		"AddTable":    func(p *Page) { p.AddTable(Table{Row("NAME"), Row(value)}) },
	} {
		for _, screen := range []Screen{{}, {Width: 40, Color: true}} {
			p := &Page{Screen: screen}
			write(p)
			if got := p.String(); !strings.Contains(got, want) {
				t.Errorf("%s on the screen %+v wrote %q, want it to contain %q", name, screen, got, want)
			}
		}
	}
}

func TestPageKeepsOnlyItsStyles(t *testing.T) {
	for style := Strong; style <= Dim; style++ {
		p := &Page{Screen: Screen{Color: true}}
		styled := p.Render(style, "a")
		p.WriteString("\x1b[2J" + styled + "\r\n")
		if got, want := p.String(), `\x1b[2J`+styled+`\r`+"\n"; got != want {
			t.Errorf("the page is %q, want %q", got, want)
		}
	}
}

func TestOutput(t *testing.T) {
	var b strings.Builder
	out := NewOutput(&b)
	fmt.Fprint(out, "\x1b[0m\t\n")
	fmt.Fprint(Raw(out), "\x1b")
	if want := `\x1b[0m` + "\t\n\x1b"; b.String() != want {
		t.Errorf("the stream received %q, want %q", b.String(), want)
	}
}
