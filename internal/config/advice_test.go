package config

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/samples"
)

// suggestedValue matches a concrete value in a hint, as opposed to a description of a value.
var suggestedValue = regexp.MustCompile(`(?:^use|^add|^did you mean|such as| or|,) ` +
	`("[^"]+"|\[[^\]]+\]|\{[^}]+\}|[^ ,;?\[\]]*[0-9][^ ,;?\[\]]*)(?:[ ,;?]|$)`)

// TestSuggestedValuesAreAccepted checks that a value that a hint suggests is accepted when it is
// put into the file.
func TestSuggestedValuesAreAccepted(t *testing.T) {
	data := samples.Read(t, "testdata")
	tried := 0
	for f, text := range data.Files(t, "*.yaml") {
		_, err := testHost().Parse(f, text)
		var all Errors
		if !errors.As(err, &all) {
			continue
		}
		for _, e := range all {
			advice, _, _ := strings.Cut(e.Hint, "; ")
			for _, m := range suggestedValue.FindAllStringSubmatch(advice, -1) {
				lines := strings.Split(string(text), "\n")
				if strings.HasSuffix(m[1], ":") || !replaceValue(lines, e, m[1]) {
					continue
				}
				tried++
				_, err := testHost().Parse(f, []byte(strings.Join(lines, "\n")))
				var remaining Errors
				errors.As(err, &remaining)
				for _, o := range remaining {
					if o.Text == e.Text && o.Path == e.Path || strings.HasPrefix(o.Text, "invalid YAML") ||
						o.Path == e.Path && strings.HasPrefix(o.Text, "must be") {
						t.Errorf("the error remains after following its hint, want it fixed\nerror: %s\nwith the suggested value %s: %s",
							e.Error(), m[1], o.Error())
					}
				}
			}
		}
	}
	if tried < 50 {
		t.Errorf("tested %d hints that suggest a value, want at least 50", tried)
	}
}

// replaceValue replaces the value that e is about. It returns false if that value does not appear
// literally at the error's position.
func replaceValue(lines []string, e *Error, value string) bool {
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
