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
type When string

const (
	Auto   When = "auto"   // on a terminal, unless NO_COLOR is set or TERM is dumb
	Always When = "always" // whatever the output is
	Never  When = "never"
)

// Whens are all of them.
var Whens = []string{string(Auto), string(Always), string(Never)}

// String returns the word for --color.
func (w *When) String() string { return string(*w) }

// Set reads the word that was given to --color.
func (w *When) Set(text string) error {
	if !slices.Contains(Whens, text) {
		return fmt.Errorf("must be auto, always or never, got %q", text)
	}
	*w = When(text)
	return nil
}

// Type returns what help texts show as the flag's values.
func (w *When) Type() string { return strings.Join(Whens, "|") }

// A Screen describes an output. The zero value is for files and pipes: lines may have any
// length, and there are no colours.
type Screen struct {
	Width  int // in columns; zero means that lines may have any length
	Colour bool
}

// Is reports whether an input or output is a terminal.
func Is(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && xterm.IsTerminal(int(f.Fd()))
}

// Of returns the Screen of an output. Its width is the variable COLUMNS if that is set, and
// else the width of the terminal.
func Of(w io.Writer, when When) Screen {
	terminal := Is(w)
	var s Screen
	if n, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && n > 0 {
		s.Width = n
	} else if terminal {
		s.Width, _, _ = xterm.GetSize(int(w.(*os.File).Fd())) // For a terminal this does not fail. If it did, there would be no limit.
	}
	// NO_COLOR counts if it is set and not empty, see https://no-color.org.
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	s.Colour = when == Always || when != Never && terminal && !plain
	return s
}

// A Paint is the look of a piece of text. It tells the reader how important or how good something is.
type Paint uint8

const (
	Plain  Paint = iota
	Strong       // headings
	Good         // all is well
	Warn         // somebody should look at it
	Bad          // something is broken
	Dim          // less important
)

// String returns the SGR parameter (ECMA-48). The colours are the terminal's own, so they
// fit its background.
func (p Paint) String() string { return [...]string{"0", "1", "32", "33", "31", "2"}[p] }

// Paint gives each line of the text a look.
func (s Screen) Paint(p Paint, text string) string {
	if !s.Colour || p == Plain || text == "" {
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
		room := s.Width
		if i > 0 {
			room -= width(indent)
		}
		for j, l := range fold(line, room, s.Width-width(indent)) {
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
func fold(line string, room, rest int) (out []string) {
	room, rest = max(room, 1), max(rest, 1)
	for width(line) > room {
		cut := cutAt(line, room)
		out = append(out, strings.TrimRight(line[:cut], " "))
		line, room = strings.TrimLeft(line[cut:], " "), rest
	}
	return append(out, line)
}

// cutAt returns the index in bytes at which the line is to be broken. The text before it
// has at most room columns.
func cutAt(line string, room int) int {
	indented := len(line) - len(strings.TrimLeft(line, " "))
	end, space, mark := 0, 0, 0
	for i, r := range line {
		if r == ' ' && i > indented {
			space = i
		}
		if room == 0 {
			end = i
			break
		}
		if r == ',' || r == '/' {
			mark = i + 1
		}
		room--
	}
	switch {
	case space > 0:
		return space
	case mark > indented+1 && mark <= end:
		return mark
	}
	return end
}
