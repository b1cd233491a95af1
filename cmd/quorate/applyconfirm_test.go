package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
)

const (
	outageText        = "web: check app fails on n2: it printed \x1b[2J"
	escapedOutageText = `web: check app fails on n2: it printed \x1b[2J`
)

// A guardedAdmin refuses a change with its error code, unless the change is a dry run or is forced.
type guardedAdmin struct {
	*fakeAdmin
	code string
	got  []submission
}

func (a *guardedAdmin) submit(s submission) (api.Applied, error) {
	a.got = append(a.got, s)
	if !s.dryRun && !s.force {
		return api.Applied{}, fmt.Errorf("refused:\n%w", api.KeyError{Key: "vips.web", Text: outageText, Code: a.code})
	}
	return api.Applied{PrevRevision: 4, Revision: 5, Diff: "+changed\n", DryRun: s.dryRun}, nil
}

func (a *guardedAdmin) Apply(_ context.Context, r api.ApplyRequest, _ string) (api.Applied, error) {
	return a.submit(submission{r.BaseRevision, r.DryRun, r.Force})
}

func (a *guardedAdmin) Rollback(_ context.Context, r api.RollbackRequest, _ string) (api.Applied, error) {
	return a.submit(submission{r.BaseRevision, r.DryRun, r.Force})
}

// forApplyAndRollback runs test with the command line of each of the two commands, and a new daemon.
func forApplyAndRollback(t *testing.T, name, code string, test func(*testing.T, *guardedAdmin, []string)) {
	t.Helper()
	for _, command := range []string{"apply", "rollback"} {
		t.Run(command+" "+name, func(t *testing.T) {
			a := &guardedAdmin{fakeAdmin: &fakeAdmin{}, code: code}
			dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
			writeFiles(t, dir)
			arg := map[string]string{"apply": filepath.Join(dir, "f.yaml"), "rollback": "1"}[command]
			test(t, a, []string{command, arg, "--socket", socket})
		})
	}
}

func TestOutageWithoutTerminal(t *testing.T) {
	const down = api.CodeWouldTakeDown
	refused := []submission{{}}
	forced := []submission{{}, {force: true}}
	for name, tc := range map[string]struct {
		flags          []string
		code           string
		want           []submission
		exit           int
		stdout, stderr string
	}{
		"no flag":   {nil, down, refused, exitFailed, "", "add --yes"},
		"--json":    {[]string{"--json"}, down, refused, exitFailed, "", escapedOutageText},
		"--dry-run": {[]string{"--dry-run", "--yes"}, down, []submission{{dryRun: true}}, exitOK, "dry run", ""},
		"--yes": {
			[]string{"--yes"}, down, forced, exitOK, "WARNING: this change takes down " + escapedOutageText, "",
		},
		"--yes --json": {[]string{"--yes", "--json"}, down, forced, exitOK, `"this change takes down web`, ""},
		"--yes --seen": {
			[]string{"--yes", "--seen=3"}, down, []submission{{seen: 3}, {seen: 3, force: true}}, exitOK, "→ 5", "",
		},
		"--yes and another refusal": {[]string{"--yes"}, "no-subnet", refused, exitFailed, "", "refused"},
	} {
		forApplyAndRollback(t, name, tc.code, func(t *testing.T, a *guardedAdmin, args []string) {
			var stdout, stderr strings.Builder
			exit := execute(t.Context(), append(args, tc.flags...), &stdout, &stderr)
			hasOutput := strings.Contains(stdout.String(), tc.stdout) && strings.Contains(stderr.String(), tc.stderr)
			if exit != tc.exit || !hasOutput {
				t.Errorf("exit code %d, stdout %q and stderr %q, want %d, %q and %q",
					exit, &stdout, &stderr, tc.exit, tc.stdout, tc.stderr)
			}
			if !slices.Equal(a.got, tc.want) {
				t.Errorf("the daemon received %+v, want %+v", a.got, tc.want)
			}
		})
	}
}

func TestOutageOnTerminal(t *testing.T) {
	for answer, want := range map[string][]submission{
		"no":  {{dryRun: true}, {}},
		"yes": {{dryRun: true}, {}, {seen: 4, force: true}},
	} {
		forApplyAndRollback(t, answer, api.CodeWouldTakeDown, func(t *testing.T, a *guardedAdmin, args []string) {
			output, err := runOnTerminal(t, answer, args...)
			if (err == nil) != (answer == "yes") {
				t.Errorf("the command returned %v after the answer %q, want success only after yes", err, answer)
			}
			preview, _, asked := strings.Cut(output, confirmationPrompt)
			if !asked || !strings.Contains(preview, escapedOutageText) || !strings.Contains(preview, "+changed") {
				t.Errorf("the command printed:\n%s\nwant the diff and %q before a prompt", output, escapedOutageText)
			}
			if !slices.Equal(a.got, want) {
				t.Errorf("the daemon received %+v, want %+v", a.got, want)
			}
		})
	}
}
