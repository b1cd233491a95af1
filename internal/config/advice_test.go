package config

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/samples"
)

// literal matches a value in an advice. It does not match words about a value.
var literal = regexp.MustCompile(`(?:^use|^add|^did you mean|such as| or|,) ("[^"]+"|\[[^\]]+\]|\{[^}]+\}|[^ ,;?\[\]]*[0-9][^ ,;?\[\]]*)(?:[ ,;?]|$)`)

// TestSuggestedValuesAreAccepted checks that a value which a message proposes is accepted when
// somebody writes it.
func TestSuggestedValuesAreAccepted(t *testing.T) {
	data := samples.Read(t, "testdata")
	tried := 0
	for f, text := range data.Files(t, "*.yaml") {
		_, err := host().Parse(f, text)
		var all Errors
		if !errors.As(err, &all) {
			continue
		}
		for _, e := range all {
			do, _, _ := strings.Cut(e.Hint, "; ")
			for _, m := range literal.FindAllStringSubmatch(do, -1) {
				lines := strings.Split(string(text), "\n")
				if strings.HasSuffix(m[1], ":") || !follow(lines, e, m[1]) {
					continue
				}
				tried++
				_, err := host().Parse(f, []byte(strings.Join(lines, "\n")))
				var again Errors
				errors.As(err, &again)
				for _, o := range again {
					if o.Text == e.Text && o.Path == e.Path || strings.HasPrefix(o.Text, "invalid YAML") ||
						o.Path == e.Path && strings.HasPrefix(o.Text, "must be") {
						t.Errorf("%s\nfollowed with %s:\n%s", e.Error(), m[1], o.Error())
					}
				}
			}
		}
	}
	if tried < 50 {
		t.Errorf("%d advices have a value", tried)
	}
}

// follow writes another value in the place of the one that the error is about. It reports whether
// the file has that value in one piece.
func follow(lines []string, e *Error, value string) bool {
	if e.Line == 0 || e.Value == "" {
		return false
	}
	line := []rune(lines[e.Line-1])
	for _, quote := range []string{"", `"`, "'"} {
		if rest, ok := strings.CutPrefix(string(line[e.Column-1:]), quote+e.Value+quote); ok {
			lines[e.Line-1] = string(line[:e.Column-1]) + value + rest
			return true
		}
	}
	return false
}
