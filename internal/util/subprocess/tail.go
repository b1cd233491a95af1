package subprocess

import (
	"strings"
	"unicode"
)

// A tailBuffer is a writer that keeps the last MaxOutput bytes written to it. The zero value is
// ready to use. It is not safe for concurrent use.
type tailBuffer struct {
	b []byte
}

// Write implements io.Writer and never fails.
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

// OneLine converts text to a single line without control characters, for use in logs and status
// output. If the result is longer than maxRunes runes, its beginning is replaced with an ellipsis.
func OneLine(text string, maxRunes int) string {
	blank := func(r rune) bool { return unicode.IsControl(r) || unicode.IsSpace(r) }
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), blank), " ")
	if r := []rune(text); len(r) > maxRunes {
		return "…" + string(r[len(r)-maxRunes+1:])
	}
	return text
}
