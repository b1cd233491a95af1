package yamlfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
	"github.com/quorate/quorate/internal/termui"
)

// A source holds the lines of a file, for excerpts in error messages.
type source struct {
	lines []string
	// lastMasked caches the last result of maskedLine. All errors may be on one very long line.
	lastMasked atomic.Pointer[numberedLine]
}

type numberedLine struct {
	number int
	text   []rune
}

// toNewlines replaces the line breaks that the YAML parser recognizes.
var toNewlines = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028", "\n", "\u2029", "\n")

func splitLines(text string) []string { return strings.Split(toNewlines.Replace(text), "\n") }

func newSource(text string) *source { return &source{lines: splitLines(text)} }

// runeAt returns the character at p, or zero if p is out of range.
func (s *source) runeAt(p Pos) rune {
	if line := []rune(s.line(p.Line)); p.Column >= 1 && p.Column <= len(line) {
		return line[p.Column-1]
	}
	return 0
}

// Width of an excerpt in columns: maxExcerpt by default, and at least minExcerpt on a narrow
// terminal.
const (
	maxExcerpt = 96
	minExcerpt = 24
)

// Render formats the error for the terminal s, followed by the offending line of the file and a
// marker under the position.
func (e *Error) Render(s termui.Screen) string {
	msg := e.headline(s)
	line, mark := e.excerpt(s.Width - len("      | …") - 1)
	if mark == "" {
		return msg
	}
	return fmt.Sprintf("%s\n%s%s\n%s%s",
		msg, s.Render(termui.Dim, fmt.Sprintf("%5d | ", e.Line)), line, s.Render(termui.Dim, "      | "),
		s.Render(termui.Bad, mark))
}

// excerpt returns the offending line of the file and a marker line to print below it. Both are
// empty if the error has no position.
//
// Unprintable characters are replaced and passwords are masked. A line that is wider than width
// columns is cut to the part around the position. If width is not positive, maxExcerpt is used.
func (e *Error) excerpt(width int) (line, mark string) {
	if width <= 0 || width > maxExcerpt {
		width = maxExcerpt
	}
	width = max(width, minExcerpt)
	leftWidth := width * 5 / 8
	if e.src == nil || e.Line < 1 || e.Line > len(e.src.lines) {
		return "", ""
	}
	all := e.src.maskedLine(e.Line)
	if !slices.ContainsFunc(all, func(r rune) bool { return !unicode.IsSpace(r) }) {
		return "", "" // the parser reached the end of the file while expecting more
	}
	start := min(max(e.Column-1, 0), len(all))
	end := start + e.markLen(all[start:])
	from := start
	for left := 0; from > 0 && left+displayWidth(all[from-1]) <= leftWidth; from-- {
		left += displayWidth(all[from-1])
	}
	if len(all) <= 2*width && displayWidth(all...) <= width {
		from = 0
	}
	until := from
	for used := 0; until < len(all) && used+displayWidth(all[until]) <= width; until++ {
		used += displayWidth(all[until])
	}
	var text, marker strings.Builder
	if from > 0 {
		text.WriteRune('…')
		marker.WriteByte(' ')
	}
	for i, r := range all[from:until] {
		text.WriteString(displayRune(r))
		i += from
		switch {
		case i < start:
			marker.WriteString(strings.Repeat(" ", displayWidth(r)))
		case i < end:
			marker.WriteString(strings.Repeat("^", displayWidth(r)))
		}
	}
	if until < len(all) {
		text.WriteRune('…')
	}
	if !strings.HasSuffix(marker.String(), "^") {
		marker.WriteByte('^')
	}
	return strings.TrimRight(text.String(), " "), marker.String()
}

// markLen returns how many characters of rest, the line from the error's position on, the marker
// covers: the offending value, or else the word or quoted string that starts there.
func (e *Error) markLen(rest []rune) int {
	if value := []rune(e.Value); len(value) > 0 && len(value) <= len(rest) && slices.Equal(value, rest[:len(value)]) {
		return len(value)
	}
	if e.Path == "" || e.missingKey || len(rest) == 0 {
		return 1
	}
	if rest[0] == '"' || rest[0] == '\'' {
		return quotedLen(rest)
	}
	for i, r := range rest {
		last := i+1 == len(rest)
		endsKey := r == ':' && (last || rest[i+1] == ' ')
		if strings.ContainsRune(" \t,[]{}", r) || endsKey {
			return max(i, 1)
		}
	}
	return len(rest)
}

// quotedLen returns the length of the quoted string at the start of text, including the quotes.
func quotedLen(text []rune) int {
	for i := 1; i < len(text); i++ {
		if text[i] == '\\' && text[0] == '"' {
			i++
		} else if text[i] == text[0] {
			return i + 1
		}
	}
	return len(text)
}

// displayRune returns a printable form of r. A tab becomes an arrow, a character in fakeSpaces
// becomes a visible space symbol, and other unprintable characters, which a terminal might
// interpret, become U+FFFD.
func displayRune(r rune) string {
	switch {
	case r == '\t':
		return "→"
	case strings.ContainsRune(fakeSpaces, r):
		return "␣"
	case !unicode.IsPrint(r) && !unicode.Is(unicode.Mn, r):
		return "\ufffd"
	}
	return string(r)
}

// runeWidths measures characters in terminal columns, independently of the process's locale.
var runeWidths = &runewidth.Condition{StrictEmojiNeutral: true}

// displayWidth returns the number of terminal columns that text occupies in an excerpt.
func displayWidth(text ...rune) (n int) {
	for _, r := range text {
		n += runeWidths.StringWidth(displayRune(r))
	}
	return n
}

// secretKey matches a key whose value is probably a password, even if the key is misspelled.
var secretKey = regexp.MustCompile(`(?i)(pas{1,3}w|pswd|pwd|passphrase|auth_pass|secret)[a-z_-]*["']?\s*:|auth_pass\s`)

// maskedLine returns the given line with passwords masked. Because the end of a malformed value
// cannot be determined, it masks everything after a password key, as well as lines that may
// continue the value. The caller must not modify the result.
func (s *source) maskedLine(line int) []rune {
	last := s.lastMasked.Load()
	if last == nil || last.number != line {
		last = &numberedLine{line, s.mask(line)}
		s.lastMasked.Store(last)
	}
	return last.text
}

func (s *source) mask(line int) []rune {
	plain := s.lines[line-1]
	text := []rune(plain)
	for before := line - 1; before > 0 && before > line-20; before-- {
		if above := s.lines[before-1]; secretKey.MatchString(above) && !strings.Contains(plain, ": ") {
			maskRunes(text)
		} else if strings.Contains(above, ":") {
			break
		}
	}
	if m := secretKey.FindStringIndex(plain); m != nil {
		maskRunes(text[utf8.RuneCountInString(plain[:m[1]]):])
	}
	return text
}

// maskRunes replaces every character of text except white space with an asterisk.
func maskRunes(text []rune) {
	for i, r := range text {
		if !unicode.IsSpace(r) {
			text[i] = '*'
		}
	}
}
