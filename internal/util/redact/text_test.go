package redact

import "testing"

func TestQuoted(t *testing.T) {
	for message, want := range map[string]string{
		`no quotes`:                       `no quotes`,
		`invalid port ":pw" after host`:   `invalid port "…" after host`,
		`got ["a\"b" "" "c\\"] in header`: `got ["…" "…" "…"] in header`,
		`cut off: "pass\`:                 `cut off: "…"`,
		`instead of the ASCII "`:          `instead of the ASCII "`,
	} {
		if got := Quoted(message); got != want {
			t.Errorf("Quoted(%#q) = %#q, want %#q", message, got, want)
		}
	}
}

func TestProgram(t *testing.T) {
	for path, want := range map[string]string{
		"/usr/bin/check":              "/usr/bin/check",
		"/usr/bin/check --password x": "/usr/bin/check …",
		"/usr/bin/check,x":            "/usr/bin/check …",
		"/usr/bin/check--password=x":  "/usr/bin/check--password …",
		"/usr/bin/check\u00a0x":       "/usr/bin/check …",
	} {
		if got := Program(path); got != want {
			t.Errorf("Program(%q) = %q, want %q", path, got, want)
		}
	}
}
