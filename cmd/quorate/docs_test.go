package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// manual returns the text of each page of the documentation, keyed by path.
func manual(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, pattern := range []string{"../../README*.md", "../../docs/*.md", "../../docs/maintainers/*.md",
		"../../deploy/*/*.md", "../../deploy/*/*/*.md"} {
		found := must.Get(filepath.Glob(pattern))(t)
		for _, page := range found {
			b := must.Get(os.ReadFile(page))(t)
			pages[page] = string(b)
		}
	}
	return pages
}

var (
	codeInText = regexp.MustCompile("(?s)```.*?\n```|`[^`\n]+`")
	// quorateCommand matches a quorate command line in code: at the start of a line, or after a
	// prompt, another command or a shell operator.
	quorateCommand = regexp.MustCompile(
		"(?m)(?:^|`|[#$&|(] |sudo |quorate\\d |/quorate -- |host +)quorate ([a-z-][^`|#;&>)\n]*)")
)

// TestManual checks that every command line in the manual uses an existing command, with valid
// flags and a valid number of arguments.
func TestManual(t *testing.T) {
	count := 0
	for page, text := range manual(t) {
		for _, code := range codeInText.FindAllString(text, -1) {
			for _, m := range quorateCommand.FindAllStringSubmatch(code, -1) {
				count++
				root := newRootCommand()
				root.InitDefaultCompletionCmd()
				cmd, rest, err := root.Find(strings.Fields(m[1]))
				if err == nil {
					err = cmd.ParseFlags(rest)
				}
				// The text may name a command without its arguments.
				if args := cmd.Flags().Args(); err == nil && len(args) > 0 {
					err = cmd.ValidateArgs(args)
				}
				// It may also end with a flag that lacks its value.
				var valueless *pflag.ValueRequiredError
				if err != nil && !errors.Is(err, pflag.ErrHelp) && !errors.As(err, &valueless) {
					t.Errorf("%s: `quorate %s` is not a valid command line: %v", page, m[1], err)
				}
			}
		}
	}
	if count < 150 {
		t.Errorf("found %d command lines in the manual, want at least 150", count)
	}
}

// TestGoInstall follows the manual's instructions for installing with Go instead of a package,
// using the sources of this checkout.
func TestGoInstall(t *testing.T) {
	tier.Long(t)
	m := regexp.MustCompile(`(?m)^go install (\S+)@latest$`).FindStringSubmatch(manual(t)["../../docs/install.md"])
	if m == nil {
		t.Fatal("docs/install.md has no line of the form `go install PACKAGE@latest`")
	}
	dir := t.TempDir()
	install := exec.Command("go", "install", m[1])
	// Without CGO_ENABLED=0, a run under the race detector would compile everything again.
	install.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install %s failed: %v\n%s", m[1], err, out)
	}
	out, err := exec.Command(filepath.Join(dir, "quorate"), "version").CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "quorate ") {
		t.Errorf("installed quorate version: error %v, output %q; want no error and the prefix \"quorate \"", err, out)
	}
}

// TestDocumentedJSON runs the jq examples in docs/commands.md on command output recorded by other
// tests.
func TestDocumentedJSON(t *testing.T) {
	jqExample := regexp.MustCompile(`(?m)^quorate (\w+) --json.*? \| (jq .*)$`)
	examples := jqExample.FindAllStringSubmatch(manual(t)["../../docs/commands.md"], -1)
	if len(examples) < 5 {
		t.Errorf("found %d jq examples in docs/commands.md, want at least 5", len(examples))
	}
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("needs jq (apt-get install jq)")
	}
	for _, e := range examples {
		jq := exec.Command("sh", "-c", e[2])
		jq.Stdin = strings.NewReader(recordedJSON(t, e[1]))
		if out, err := jq.CombinedOutput(); err != nil {
			t.Errorf("the example `%s` failed: %v\n%s", e[0], err, out)
		}
	}
}

// recordedJSON returns the JSON output of a command: that of an earlier release if it was recorded,
// and otherwise that of a golden file.
func recordedJSON(t *testing.T, command string) string {
	if b, err := os.ReadFile("../../tests/compat/testdata/add7414/" + command + ".json"); err == nil {
		return string(b)
	}
	b := must.Get(os.ReadFile("testdata/" + command + "-json.golden"))(t)
	_, text, _ := strings.Cut(string(b), "\n")
	text, _, _ = strings.Cut(text, "\n---")
	return strings.ReplaceAll(text, ": N", ": 1")
}

// TestCommandReference checks that docs/commands.md has a row for every command.
func TestCommandReference(t *testing.T) {
	page := manual(t)["../../docs/commands.md"]
	for _, cmd := range newRootCommand().Commands() {
		if !cmd.Hidden && !regexp.MustCompile("(?m)^\\| `quorate "+cmd.Name()+"[ `]").MatchString(page) {
			t.Errorf("docs/commands.md has no row for quorate %s", cmd.Name())
		}
	}
}
