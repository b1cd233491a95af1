package redact

import (
	"regexp"
	"strings"
	"unicode"
)

// quoted matches a string as the verb %q formats it, also if its end has been cut off.
var quoted = regexp.MustCompile(`""|"(?:[^"\\]|\\.?)+"?`)

// Quoted empties every double-quoted string in message. Parsers use %q for the input that they
// reject, so the result says what is wrong without showing the input.
func Quoted(message string) string { return quoted.ReplaceAllLiteralString(message, `"…"`) }

// Program returns the first element of a command for use in a message. If the commas in a list such
// as [/usr/bin/check --password x] are missing, that element includes the arguments, so the result
// ends at the first white space.
func Program(path string) string {
	if i := strings.IndexFunc(path, unicode.IsSpace); i >= 0 {
		return path[:i] + " …"
	}
	return path
}
