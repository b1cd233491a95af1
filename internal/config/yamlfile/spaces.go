package yamlfile

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// likeSpace has the characters that look like a space or like nothing, but that YAML reads as letters. They come with text that
// was copied from a web page or a word processor.
const likeSpace = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u200b\u202f\u205f\u2060\u3000\ufeff"

// Spaced returns a text with a plain space in place of each such character, and the first of them. It is 0 if there is none.
func Spaced(s string) (plain string, first rune) {
	plain = strings.Map(func(r rune) rune {
		if !strings.ContainsRune(likeSpace, r) {
			return r
		}
		first = cmp.Or(first, r)
		return ' '
	}, s)
	return plain, first
}

// instead matches such a character where a line is indented, or where YAML needs a space.
var instead = regexp.MustCompile(`^[ \t]*(?:- +)*-?([` + likeSpace + `])|:([` + likeSpace + `])`)

// likeSpaces reports each value without quotes that begins or ends with such a character, or has one after a colon.
func (r *Report) likeSpaces(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Style == 0 {
		at := -1
		switch first := strings.IndexAny(n.Value, likeSpace); {
		case first == 0, first == 1 && n.Value[0] == '-', first > 0 && n.Value[first-1] == ':':
			at = first
		case first > 0 && strings.TrimRight(n.Value, likeSpace) != n.Value:
			at = len(strings.TrimRight(n.Value, likeSpace))
		}
		if at >= 0 {
			r.likeSpace(Pos{n.Line, n.Column + utf8.RuneCountInString(n.Value[:at])}, n.Value[at:])
		}
	}
	for _, c := range n.Content {
		r.likeSpaces(c)
	}
}

// likeSpaceIn returns the first such character in the lines where the parser failed.
func (r *Report) likeSpaceIn(from, to int) (found bool) {
	for line := max(from, 1); line <= to; line++ {
		text := r.src.line(line)
		m := instead.FindStringSubmatchIndex(text)
		if m == nil {
			continue
		}
		at := max(m[2], m[4])
		r.likeSpace(Pos{line, 1 + utf8.RuneCountInString(text[:at])}, text[at:])
		return true
	}
	return false
}

func (r *Report) likeSpace(at Pos, text string) {
	c, _ := utf8.DecodeRuneInString(text)
	if c == '\u00a0' {
		r.unread(at, "a non-breaking space, which YAML takes for a letter",
			`write a plain space; in the whole file: sed -i 's/\xC2\xA0/ /g' FILE`)
		return
	}
	r.unread(at, fmt.Sprintf("the character U+%04X, which looks like a space or like nothing, and is a letter to YAML", c),
		"write a plain space, or remove it")
}
