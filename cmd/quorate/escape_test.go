package main

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	controlText = "/bin/x\x1b[2J\u009b\u202e\nOK: forged"
	escapedText = `/bin/x\x1b[2J\u009b\u202e\nOK: forged`
)

func TestControlCharactersAreEscaped(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.VIPs[0].HookFailure = controlText
	f.state.Members[1].Role = controlText
	f.report = doctor.Report{Node: "n1", Daemon: true, Findings: []doctor.Finding{
		{ID: "hook-failed", Severity: finding.Warning, Message: controlText},
	}}
	f.move = func(*nodestatus.Status, string, string) error { return errors.New("refused\x1b[2J") }
	_, socket := startDaemon(t, f)

	for _, color := range []string{"never", "always"} {
		for command, want := range map[string]string{
			"status":      escapedText,
			"members":     escapedText,
			"doctor":      escapedText,
			"move web n2": `refused\x1b[2J`,
		} {
			_, stdout, stderr := quorate(t, append(strings.Fields(command), "--socket", socket, "--color", color)...)
			if got := stdout + stderr; !strings.Contains(got, want) || strings.Contains(got, "\x1b[2J") {
				t.Errorf("%s --color %s printed %q, want only the escaped form %s", command, color, got, want)
			}
		}
	}

	_, stdout, _ := quorate(t, "status", "--json", "--socket", socket)
	if want := must.Get(json.Marshal(controlText))(t); !strings.Contains(stdout, string(want)) {
		t.Errorf("status --json printed %q, want it to contain %q", stdout, want)
	}
}

// `quorate history` and `quorate import` print YAML that operators apply.
func TestEscapedYAMLKeepsItsMeaning(t *testing.T) {
	for _, arg := range []string{controlText, "a\u202eb", "a\u2028b", "a\u0085b", "a\tb"} {
		argv := []string{"/bin/echo", arg}
		doc := fsm.Document{Checks: []fsm.Check{{Name: "c", Command: &fsm.CommandCheck{Argv: argv}}}}
		printed := termui.EscapeLines(string(config.RenderDocument(doc)))
		var file struct {
			Checks map[string]struct{ Command []string }
		}
		must.Do(t, yaml.Unmarshal([]byte(printed), &file))
		if got := file.Checks["c"].Command; !slices.Equal(got, argv) {
			t.Errorf("the printed YAML %q has the command %q, want %q", printed, got, argv)
		}
	}
}
