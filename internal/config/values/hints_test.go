package values

import (
	"strings"
	"testing"
)

func withoutValue[T any](parse func(string) (T, string, string)) func(string) (string, string) {
	return func(s string) (string, string) {
		_, text, hint := parse(s)
		return text, hint
	}
}

// TestSuggestionsAreValid checks that a hint never proposes a value that would be rejected too.
func TestSuggestionsAreValid(t *testing.T) {
	var inputs []string
	for _, host := range []string{
		"10.0.0.1", "10.0.0.0", "10.0.0.300", "0.0.0.0", "127.0.0.1", "224.0.0.1", "255.255.255.255", "::", "fd00::1",
		"fe80::1%eth0", "ff02::1%eth0", "::ffff:10.0.0.1", "::ffff:224.0.0.1", "::ffff:0.0.0.0", "db1@", "db 1", "db1\n",
	} {
		for _, form := range []string{
			"X", "X/0", "X/24", "X:0", "X:7950", "[X]:0", "[X]:7950", "HTTP://X", "httpx://X", "http://X:0/a b",
			"/bin/X.", "X.SERVICE",
		} {
			inputs = append(inputs, strings.Replace(form, "X", host, 1))
		}
	}
	for name, check := range map[string]func(string) (string, string){
		"ParseVIP":          withoutValue(ParseVIP),
		"ParseNetwork":      withoutValue(ParseNetwork),
		"ParseRuleSelector": withoutValue(ParseRuleSelector),
		"ParseNextHop":      withoutValue(ParseNextHop),
		"ParseUnicastPeer":  withoutValue(ParseUnicastPeer),
		"ParseAddrPort":     withoutValue(ParseAddrPort),
		"ParseHTTPAddress":  withoutValue(ParseHTTPAddress),
		"CheckURL":          CheckURL,
		"CheckHost":         CheckHost,
		"CheckHostPort":     CheckHostPort,
		"CheckProcessName":  CheckProcessName,
		"CheckUnit":         CheckUnit,
	} {
		suggestions := 0
		for _, input := range inputs {
			_, hint := check(input)
			value, _, _ := strings.Cut(strings.TrimPrefix(hint, "use "), " ")
			value = strings.Trim(value, `",`)
			if !strings.ContainsAny(value, "0123456789/") {
				continue // the hint names no value
			}
			suggestions++
			if problem, _ := check(value); problem != "" {
				t.Errorf("%s(%q) suggests %q, which %s; want a valid value", name, input, value, problem)
			}
		}
		if suggestions == 0 {
			t.Errorf("%s suggested no value for any input, want at least one", name)
		}
	}
}
