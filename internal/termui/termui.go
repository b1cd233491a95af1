// Package termui formats human-readable terminal output. It provides tables, colours, and word
// wrapping at the width of the terminal.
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

// A ColorMode selects when output is coloured. It is the value of the --color flag.
type ColorMode string

const (
	ColorAuto   ColorMode = "auto"   // on a terminal, unless NO_COLOR is set or TERM is dumb
	ColorAlways ColorMode = "always" // even if the output is not a terminal
	ColorNever  ColorMode = "never"
)

// ColorModes lists the valid values of ColorMode.
var ColorModes = []string{string(ColorAuto), string(ColorAlways), string(ColorNever)}

// String returns the mode as it is written for --color.
func (m *ColorMode) String() string { return string(*m) }

// Set parses the argument of --color.
func (m *ColorMode) Set(text string) error {
	if !slices.Contains(ColorModes, text) {
		return fmt.Errorf("must be auto, always or never, got %q", text)
	}
	*m = ColorMode(text)
	return nil
}

// Type returns the list of values that the help text shows for the flag.
func (m *ColorMode) Type() string { return strings.Join(ColorModes, "|") }

// A Screen describes the capabilities of an output stream. The zero value suits files and pipes: no
// width limit and no colours.
type Screen struct {
	Width int // in columns; zero means no limit
	Color bool
}

// IsTerminal reports whether stream, a reader or writer, is a terminal.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = Raw(w)
	}
	f, ok := stream.(*os.File)
	return ok && xterm.IsTerminal(int(f.Fd()))
}

// NewScreen returns the Screen for w. The width is taken from the COLUMNS environment variable if
// that is set, and otherwise from the terminal.
func NewScreen(w io.Writer, mode ColorMode) Screen {
	terminal := IsTerminal(w)
	var s Screen
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		s.Width = n
	} else if terminal {
		// This does not fail for a terminal. If it did, the width would be unlimited.
		s.Width, _, _ = xterm.GetSize(int(Raw(w).(*os.File).Fd()))
	}
	// NO_COLOR applies if it is set and not empty; see https://no-color.org.
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	autoColor := mode != ColorNever && terminal && !plain
	s.Color = mode == ColorAlways || autoColor
	return s
}

// A Style is the appearance of a piece of text, which conveys its importance or severity.
type Style uint8

const (
	Plain  Style = iota
	Strong       // headings
	Good         // a healthy state
	Warn         // needs attention
	Bad          // a failure
	Dim          // less important text
)

// String returns the style's SGR parameter (ECMA-48). The colours come from the terminal's palette,
// so they suit its background.
func (s Style) String() string { return [...]string{"0", "1", "32", "33", "31", "2"}[s] }

// sequence returns the escape sequence that selects the style.
func (s Style) sequence() string { return "\x1b[" + s.String() + "m" }

// Render escapes unstyled text, and applies a style to each of its lines if colours are enabled.
func (s Screen) Render(style Style, text string) string {
	text = EscapeLines(text)
	if !s.Color || style == Plain || text == "" {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		if l != "" {
			lines[i] = style.sequence() + l + Plain.sequence()
		}
	}
	return strings.Join(lines, "\n")
}

// width returns the number of columns that unstyled text occupies. It counts runes, because names
// and addresses contain no wide characters.
func width(text string) int { return utf8.RuneCountInString(text) }

// Wrap escapes one line of unstyled text, and breaks it at spaces into lines that fit the screen.
// Every line except the first is prefixed with indent.
func (s Screen) Wrap(text, indent string) string {
	text = Escape(text)
	if s.Width == 0 {
		return text
	}
	return strings.Join(wrapLine(text, s.Width, s.Width-width(indent)), "\n"+indent)
}

// wrapLine splits line into a first line of at most firstWidth columns and further lines of at most
// restWidth columns. It breaks at a space if possible, otherwise after a comma or slash, and
// otherwise anywhere. Leading spaces on the first line are kept.
func wrapLine(line string, firstWidth, restWidth int) (out []string) {
	firstWidth = max(firstWidth, 1)
	restWidth = max(restWidth, 1)
	for width(line) > firstWidth {
		cut := breakIndex(line, firstWidth)
		out = append(out, strings.TrimRight(line[:cut], " "))
		line = strings.TrimLeft(line[cut:], " ")
		firstWidth = restWidth
	}
	return append(out, line)
}

// breakIndex returns the byte offset at which to break line so that the text before it occupies at
// most avail columns.
func breakIndex(line string, avail int) int {
	indented := len(line) - len(strings.TrimLeft(line, " "))
	end := 0
	space := 0
	mark := 0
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
