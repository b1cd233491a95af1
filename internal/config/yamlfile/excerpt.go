package yamlfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
	"github.com/quorate/quorate/internal/util/termui"
)

// A source has the lines of a file, so that errors can show them.
type source struct{ lines []string }

// breaks matches the end of a line as the YAML parser sees it.
var lineBreak = regexp.MustCompile("\r\n|[\n\r\u0085\u2028\u2029]")

func newSource(text string) *source { return &source{lineBreak.Split(text, -1)} }

// at returns the character at a place, or zero if there is none.
func (s *source) runeAt(p Pos) rune {
	if line := []rune(s.line(p.Line)); p.Column >= 1 && p.Column <= len(line) {
		return line[p.Column-1]
	}
	return 0
}

// These are how many columns of a line are shown, usually and on the narrowest screen.
const (
	maxExcerpt = 96
	minExcerpt = 24
)

// On returns the error for a screen, with the line of the file that it is about and a mark below the place.
func (e *Error) Render(s termui.Screen) string {
	msg := e.Error()
	if location, rest, ok := strings.Cut(msg, e.Text); ok {
		msg = s.Render(termui.Strong, location) + s.Render(termui.Bad, e.Text) + rest
	}
	line, mark := e.excerpt(s.Width - len("      | …") - 1)
	if mark == "" {
		return msg
	}
	return fmt.Sprintf("%s\n%s%s\n%s%s", msg, s.Render(termui.Dim, fmt.Sprintf("%5d | ", e.Line)), line, s.Render(termui.Dim, "      | "), s.Render(termui.Bad, mark))
}

// excerpt returns the line of the file that the error is about, and a second line that marks the place below it. Both are empty
// if the error has no place.
//
// A character that cannot be printed is replaced, and a password is masked. If the line has more columns than room, only the part
// around the place is shown. If room is not positive, the usual number of columns counts.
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
	if strings.TrimSpace(string(all)) == "" {
		return "", "" // something is missing at the end of the file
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

// length returns how many characters of the line the error is about. That is the value, or the word or quoted text that begins
// there.
func (e *Error) markLen(rest []rune) int {
	if value := []rune(e.Value); len(value) > 0 && len(value) <= len(rest) && slices.Equal(value, rest[:len(value)]) {
		return len(value)
	}
	if e.Path == "" || e.Text == msgRequired || len(rest) == 0 {
		return 1
	}
	if rest[0] == '"' || rest[0] == '\'' {
		return quotedLen(rest)
	}
	for i, r := range rest {
		last := i+1 == len(rest)
		if strings.ContainsRune(" \t,[]{}", r) || r == ':' && (last || rest[i+1] == ' ') {
			return max(i, 1)
		}
	}
	return len(rest)
}

// quoted returns the length of a text that begins with a quote.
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

// shown returns a character in a form that can be printed. A tab becomes an arrow. Other characters that only look like a space
// become a bracket. One that a terminal would react to is replaced.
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

// cells knows how wide characters are on a terminal. It does not ask for the language of this process.
var runeWidths = &runewidth.Condition{StrictEmojiNeutral: true}

// columns returns how many columns a text takes when it is shown.
func displayWidth(text ...rune) (n int) {
	for _, r := range text {
		n += runeWidths.StringWidth(displayRune(r))
	}
	return n
}

// secretKey matches a key whose value is probably a password, even if the key is misspelt.
var secretKey = regexp.MustCompile(`(?i)(pas{1,3}w|pswd|pwd|passphrase|auth_pass|secret)[a-z_-]*["']?\s*:|auth_pass\s`)

// masked returns a line without the passwords in it. Nobody knows where a mistyped value ends. So everything after such a key is
// masked, and also a next line that may belong to it.
func (s *source) maskedLine(line int) []rune {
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

// stars replaces each character that is no space.
func maskRunes(text []rune) {
	for i, r := range text {
		if !unicode.IsSpace(r) {
			text[i] = '*'
		}
	}
}
