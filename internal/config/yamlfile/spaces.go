package yamlfile

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// fakeSpaces lists the characters that look like a space or are invisible, but that YAML does not
// treat as white space. They typically come from text copied from a web page or word processor.
const fakeSpaces = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a" +
	"\u200b\u202f\u205f\u2060\u3000\ufeff"

// NormalizeSpaces replaces invisible and space-like Unicode characters with ASCII spaces. It also
// returns the first character that it replaced, or 0 if there was none.
func NormalizeSpaces(s string) (plain string, first rune) {
	plain = strings.Map(func(r rune) rune {
		if !strings.ContainsRune(fakeSpaces, r) {
			return r
		}
		first = cmp.Or(first, r)
		return ' '
	}, s)
	return plain, first
}

// misplacedFakeSpace matches a character of fakeSpaces in the indentation, or after a dash or colon
// where YAML requires a space.
var misplacedFakeSpace = regexp.MustCompile(`^[ \t]*(?:- +)*-?([` + fakeSpaces + `])|:([` + fakeSpaces + `])`)

// reportFakeSpaces reports each unquoted scalar in the tree n that has a character of fakeSpaces at
// its start, at its end or after a colon.
func (r *Report) reportFakeSpaces(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Style == 0 {
		offset := -1
		switch first := strings.IndexAny(n.Value, fakeSpaces); {
		case first == 0, first == 1 && n.Value[0] == '-', first > 0 && n.Value[first-1] == ':':
			offset = first
		case first > 0 && strings.TrimRight(n.Value, fakeSpaces) != n.Value:
			offset = len(strings.TrimRight(n.Value, fakeSpaces))
		}
		if offset >= 0 {
			r.addFakeSpaceError(Pos{n.Line, n.Column + utf8.RuneCountInString(n.Value[:offset])}, n.Value[offset:])
		}
	}
	for _, c := range n.Content {
		r.reportFakeSpaces(c)
	}
}

// reportFakeSpaceInLines looks for a misplaced character of fakeSpaces in the given range of lines,
// where the parser failed. It records an error for the first one and returns whether it found any.
func (r *Report) reportFakeSpaceInLines(from, to int) (found bool) {
	for line := max(from, 1); line <= to; line++ {
		text := r.src.line(line)
		m := misplacedFakeSpace.FindStringSubmatchIndex(text)
		if m == nil {
			continue
		}
		offset := max(m[2], m[4])
		r.addFakeSpaceError(Pos{line, 1 + utf8.RuneCountInString(text[:offset])}, text[offset:])
		return true
	}
	return false
}

func (r *Report) addFakeSpaceError(pos Pos, text string) {
	c, _ := utf8.DecodeRuneInString(text)
	if c == '\u00a0' {
		r.addFileError(pos, "non-breaking space, which YAML does not treat as whitespace",
			`replace it with a plain space; to fix the whole file: sed -i 's/\xC2\xA0/ /g' FILE`)
		return
	}
	problem := fmt.Sprintf("invisible or space-like character U+%04X, which YAML does not treat as whitespace", c)
	r.addFileError(pos, problem, "replace it with a plain space, or remove it")
}
