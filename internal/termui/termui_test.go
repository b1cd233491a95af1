package termui

import (
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestWrap(t *testing.T) {
	for name, tc := range map[string]struct {
		width        int
		text, indent string
		want         string
	}{
		"no limit":        {0, "one two three", "  ", "one two three"},
		"fits":            {13, "one two three", "  ", "one two three"},
		"at spaces":       {9, "one two three four", "  ", "one two\n  three\n  four"},
		"indent counts":   {7, "a b c d e f g", "   ", "a b c d\n   e f\n   g"},
		"at commas":       {8, "10.0.0.1,10.0.0.2", "", "10.0.0.1\n,10.0.0.\n2"},
		"after a comma":   {10, "10.0.0.1,10.0.0.2", "", "10.0.0.1,\n10.0.0.2"},
		"after a slash":   {12, "/run/quorate/quorate.sock", "", "/run/\nquorate/\nquorate.sock"},
		"anywhere":        {4, "abcdefghij", "", "abcd\nefgh\nij"},
		"newline escaped": {9, "one\ntwo three four", "  ", "one\\ntwo\n  three\n  four"},
		"first indented":  {10, "  do: something else", "      ", "  do:\n      some\n      thin\n      g\n      else"},
		"indent too wide": {1, "ab", "  ", "a\n  b"},
		"multibyte runes": {5, "→→→ →→→", "", "→→→\n→→→"},
	} {
		if got := (Screen{Width: tc.width}).Wrap(tc.text, tc.indent); got != tc.want {
			t.Errorf("%s: Wrap(%q) at width %d = %q, want %q", name, tc.text, tc.width, got, tc.want)
		}
	}
}

var rows = [][]Cell{
	Row("NAME", "ADDRESSES", "NOTE"),
	{{Text: "web", Style: Good}, {Text: "10.0.0.1/24, 10.0.0.2/24"}, {Text: "-"}},
	Row("database", "10.0.0.3/24", "a note on it"),
	Row("x", "", ""),
}

func TestTable(t *testing.T) {
	for width, want := range map[int]string{
		0: `
NAME      ADDRESSES                 NOTE
web       10.0.0.1/24, 10.0.0.2/24  -
database  10.0.0.3/24               a note on it
x
`,
		40: `
NAME      ADDRESSES         NOTE
web       10.0.0.1/24,      -
          10.0.0.2/24
database  10.0.0.3/24       a note on it
x
`,
		28: `
NAME      ADDRESSES     NOTE
web       10.0.0.1/24,  -
          10.0.0.2/24
database  10.0.0.3/24   a
                        note
                        on
                        it
x
`,
		20: `
web
  ADDRESSES  10.0.0.
             1/24,
             10.0.0.
             2/24
database
  ADDRESSES  10.0.0.
             3/24
  NOTE       a note
             on it
x
`,
	} {
		if got := (Screen{Width: width}).FormatTable(rows); got != strings.TrimPrefix(want, "\n") {
			t.Errorf("FormatTable() at width %d =\n%s\nwant%s", width, got, want)
		}
	}
	if got := (Screen{}).FormatTable(nil); got != "" {
		t.Errorf("FormatTable(nil) = %q, want an empty string", got)
	}
}

// TestTableFits checks for many screen widths that no line of a table is too wide and that no name
// is lost.
func TestTableFits(t *testing.T) {
	for width := 14; width < 60; width++ {
		text := Screen{Width: width}.FormatTable(rows)
		for line := range strings.Lines(text) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > width {
				t.Errorf("FormatTable() returned a line of %d columns, want at most %d: %q", n, width, line)
			}
		}
		bare := strings.Join(strings.Fields(text), "")
		for _, r := range rows[1:] {
			if !strings.Contains(bare, r[0].Text) {
				t.Errorf("FormatTable() lost the name %q at width %d:\n%s", r[0].Text, width, text)
			}
		}
	}
}

func TestRender(t *testing.T) {
	s := Screen{Color: true}
	for style, want := range map[Style]string{
		0:      "a\nb",
		Strong: "\x1b[1ma\x1b[0m\n\x1b[1mb\x1b[0m",
		Bad:    "\x1b[31ma\x1b[0m\n\x1b[31mb\x1b[0m",
	} {
		if got := s.Render(style, "a\nb"); got != want {
			t.Errorf("Render(%s) = %q, want %q", style, got, want)
		}
		if got := (Screen{}).Render(style, "a\nb"); got != "a\nb" {
			t.Errorf("Render(%s) without colors = %q, want the text unchanged", style, got)
		}
	}
	if got := (Screen{Color: true}).FormatTable(rows); !strings.Contains(got, "\x1b[32mweb\x1b[0m       10.") ||
		!strings.Contains(got, "\x1b[1mNAME\x1b[0m      \x1b[1mADDRESSES") {
		t.Errorf("FormatTable() with colors = %q, want a bold header and a green web, with the padding uncolored", got)
	}
}

func TestColorMode(t *testing.T) {
	mode := ColorAuto
	for _, text := range []string{"never", "always", "auto"} {
		if err := mode.Set(text); err != nil || mode.String() != text {
			t.Errorf("Set(%q) = %v with mode %s, want nil and %s", text, err, mode, text)
		}
	}
	if err := mode.Set("sometimes"); err == nil || mode != ColorAuto {
		t.Errorf("Set(sometimes) = %v with mode %s, want an error and the mode still auto", err, mode)
	}
}

// TestNewScreen checks that output to a regular file has colors only if the user asks for them.
func TestNewScreen(t *testing.T) {
	file := must.Get(os.CreateTemp(t.TempDir(), ""))(t)
	defer file.Close()
	t.Setenv("COLUMNS", "")
	for when, want := range map[ColorMode]Screen{ColorAuto: {}, ColorNever: {}, ColorAlways: {Color: true}} {
		if got := NewScreen(file, when); got != want {
			t.Errorf("NewScreen(file, %s) = %+v, want %+v", when, got, want)
		}
	}
	t.Setenv("COLUMNS", "72")
	if got := NewScreen(&strings.Builder{}, ColorAuto); got != (Screen{Width: 72}) {
		t.Errorf("NewScreen() with COLUMNS=72 = %+v, want width 72 and no colors", got)
	}
	t.Setenv("COLUMNS", "-1")
	if got := NewScreen(&strings.Builder{}, ColorAuto); got != (Screen{}) {
		t.Errorf("NewScreen() with COLUMNS=-1 = %+v, want no width limit and no colors", got)
	}
}

// TestRow checks that a Cell keeps its style and that any other value becomes plain text.
func TestRow(t *testing.T) {
	got := Row("web", uint8(51), Cell{Text: "NO", Style: Bad})
	if want := []Cell{{Text: "web"}, {Text: "51"}, {Text: "NO", Style: Bad}}; !slices.Equal(got, want) {
		t.Errorf("Row() = %v, want %v", got, want)
	}
}

// TestTableRowWiderThanHeader checks that cells without a column name are printed at every width.
func TestTableRowWiderThanHeader(t *testing.T) {
	table := Table{Row("NAME"), Row("web", "10.0.0.1/24", "drained"), {}}
	for width := 1; width < 30; width++ {
		got := strings.Join(strings.Fields(Screen{Width: width}.FormatTable(table)), "")
		if !strings.Contains(got, "web10.0.0.1/24drained") {
			t.Errorf("FormatTable() at width %d = %q (spaces removed), want all three cells of the wide row",
				width, got)
		}
	}
}
