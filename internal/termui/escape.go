package termui

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Output contains text from configuration files, peers and programs. Two rules keep that text from
// controlling the terminal or forging a line:
//
//   - An Output and a Page escape every control character except line breaks and tabs.
//   - Whatever formats a line or a table cell also escapes the line breaks in its values.

// isControl reports whether r can move the cursor, start an escape sequence, or reorder text.
func isControl(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}

// Escape replaces control characters, including line breaks, and invalid UTF-8 with Go's escape
// sequences. It leaves backslashes alone, so escaping twice changes nothing.
func Escape(text string) string { return escape(text, "") }

// EscapeLines is like Escape, but keeps line breaks and tabs.
func EscapeLines(text string) string { return escape(text, "\n\t") }

func escape(text, keep string) string {
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		char := text[:size]
		text = text[size:]
		invalid := r == utf8.RuneError && size == 1
		if invalid || isControl(r) && !strings.ContainsRune(keep, r) {
			char = strings.Trim(strconv.Quote(char), `"`)
		}
		b.WriteString(char)
	}
	return b.String()
}

// Sprintf is like fmt.Sprintf, but escapes the arguments that are strings or errors. Only the
// format can break a line.
func Sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the callers
	}
	escaped := slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			escaped[i] = Escape(arg)
		case error:
			escaped[i] = Escape(arg.Error())
		}
	}
	return fmt.Sprintf(format, escaped...)
}

// An Output is a standard stream that passes all text through EscapeLines. A write must not end
// within a character.
type Output struct{ stream io.Writer }

// NewOutput returns an Output that writes to stream.
func NewOutput(stream io.Writer) Output { return Output{stream} }

// Write implements io.Writer.
func (o Output) Write(b []byte) (int, error) {
	if _, err := io.WriteString(o.stream, EscapeLines(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Raw returns the stream behind w if w is an Output, and otherwise w. It is for data that must stay
// intact, such as JSON, and for text that is escaped already, such as a Page or a log.
func Raw(w io.Writer) io.Writer {
	if o, ok := w.(Output); ok {
		return o.stream
	}
	return w
}
