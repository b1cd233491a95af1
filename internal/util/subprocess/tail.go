package subprocess

import (
	"strings"
	"unicode"
)

// A tail keeps the last MaxOutput bytes of what is written to it. The zero value is
// ready to use, from one goroutine.
type tailBuffer struct {
	b []byte
}

// Write never fails.
func (t *tailBuffer) Write(p []byte) (int, error) {
	n := len(p)
	if n > MaxOutput {
		p = p[n-MaxOutput:]
	}
	t.b = append(t.b, p...)
	if over := len(t.b) - MaxOutput; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
	}
	return n, nil
}

func (t *tailBuffer) String() string { return string(t.b) }

// OneLine makes a text fit for a log line or a status: one line without control
// characters, of at most maxRunes runes, of which the last ones are kept.
func OneLine(text string, maxRunes int) string {
	blank := func(r rune) bool { return unicode.IsControl(r) || unicode.IsSpace(r) }
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), blank), " ")
	if r := []rune(text); len(r) > maxRunes {
		return "…" + string(r[len(r)-maxRunes+1:])
	}
	return text
}
