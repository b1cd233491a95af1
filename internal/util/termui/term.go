// Package termui writes text for people. It has tables and colours, and breaks lines that
// are wider than the terminal.
package termui

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	xterm "golang.org/x/term"
)

// A When says when output has colours. It is the value of the flag --color.
type ColorMode string

const (
	ColorAuto   ColorMode = "auto"   // on a terminal, unless NO_COLOR is set or TERM is dumb
	ColorAlways ColorMode = "always" // whatever the output is
	ColorNever  ColorMode = "never"
)

// Whens are all of them.
var ColorModes = []string{string(ColorAuto), string(ColorAlways), string(ColorNever)}

// String returns the word for --color.
func (m *ColorMode) String() string { return string(*m) }

// Set reads the word that was given to --color.
func (m *ColorMode) Set(text string) error {
	if !slices.Contains(ColorModes, text) {
		return fmt.Errorf("must be auto, always or never, got %q", text)
	}
	*m = ColorMode(text)
	return nil
}

// Type returns what help texts show as the flag's values.
func (m *ColorMode) Type() string { return strings.Join(ColorModes, "|") }

// A Screen describes an output. The zero value is for files and pipes: lines may have any
// length, and there are no colours.
type Screen struct {
	Width int // in columns; zero means that lines may have any length
	Color bool
}

// Is reports whether an input or output is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && xterm.IsTerminal(int(f.Fd()))
}

// Of returns the Screen of an output. Its width is the variable COLUMNS if that is set, and
// else the width of the terminal.
func NewScreen(w io.Writer, mode ColorMode) Screen {
	terminal := IsTerminal(w)
	var s Screen
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		s.Width = n
	} else if terminal {
		s.Width, _, _ = xterm.GetSize(int(w.(*os.File).Fd())) // For a terminal this does not fail. If it did, there would be no limit.
	}
	// NO_COLOR counts if it is set and not empty, see https://no-color.org.
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	s.Color = mode == ColorAlways || mode != ColorNever && terminal && !plain
	return s
}

// A Paint is the look of a piece of text. It tells the reader how important or how good something is.
type Style uint8

const (
	Plain  Style = iota
	Strong       // headings
	Good         // all is well
	Warn         // somebody should look at it
	Bad          // something is broken
	Dim          // less important
)

// String returns the SGR parameter (ECMA-48). The colours are the terminal's own, so they
// fit its background.
func (s Style) String() string { return [...]string{"0", "1", "32", "33", "31", "2"}[s] }

// Paint gives each line of the text a look.
func (s Screen) Render(p Style, text string) string {
	if !s.Color || p == Plain || text == "" {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		if l != "" {
			lines[i] = "\x1b[" + p.String() + "m" + l + "\x1b[0m"
		}
	}
	return strings.Join(lines, "\n")
}

// width returns how many columns a plain text needs. It counts characters, because names
// and addresses have no wide ones.
func width(text string) int { return utf8.RuneCountInString(text) }

// Wrap breaks plain text at spaces into lines that fit the screen. All lines but the first
// begin with the indent.
func (s Screen) Wrap(text, indent string) string {
	if s.Width == 0 {
		return text
	}
	var out []string
	for i, line := range strings.Split(text, "\n") {
		avail := s.Width
		if i > 0 {
			avail -= width(indent)
		}
		for j, l := range wrapLine(line, avail, s.Width-width(indent)) {
			if i+j > 0 {
				l = indent + l
			}
			out = append(out, l)
		}
	}
	return strings.Join(out, "\n")
}

// fold breaks a line into shorter ones. The first gets at most room columns, and the
// others get at most rest columns. It breaks at a space. If there is none, it breaks after
// a comma or slash, and if there is none either, anywhere. Spaces at the beginning of the
// line stay.
func wrapLine(line string, firstWidth, restWidth int) (out []string) {
	firstWidth, restWidth = max(firstWidth, 1), max(restWidth, 1)
	for width(line) > firstWidth {
		cut := breakIndex(line, firstWidth)
		out = append(out, strings.TrimRight(line[:cut], " "))
		line, firstWidth = strings.TrimLeft(line[cut:], " "), restWidth
	}
	return append(out, line)
}

// cutAt returns the index in bytes at which the line is to be broken. The text before it
// has at most room columns.
func breakIndex(line string, avail int) int {
	indented := len(line) - len(strings.TrimLeft(line, " "))
	end, space, mark := 0, 0, 0
	for i, r := range line {
		if r == ' ' && i > indented {
			space = i
		}
		if avail == 0 {
			end = i
			break
		}
		if r == ',' || r == '/' {
			mark = i + 1
		}
		avail--
	}
	switch {
	case space > 0:
		return space
	case mark > indented+1 && mark <= end:
		return mark
	}
	return end
}
