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

// manual returns the pages that people read, by their paths.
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
	// ourCommand is a command line of quorate's within code: at the beginning, or behind a prompt,
	// another command or a shell's sign.
	ourCommand = regexp.MustCompile("(?m)(?:^|`|[#$&|(] |sudo |quorate\\d |/quorate -- |host +)quorate ([a-z-][^`|#;&>)\n]*)")
)

// TestManual checks that every command line in the manual uses an existing command, with valid
// flags and a valid number of arguments.
func TestManual(t *testing.T) {
	count := 0
	for page, text := range manual(t) {
		for _, code := range codeInText.FindAllString(text, -1) {
			for _, m := range ourCommand.FindAllStringSubmatch(code, -1) {
				count++
				root := newRootCommand()
				root.InitDefaultCompletionCmd()
				cmd, rest, err := root.Find(strings.Fields(m[1]))
				if err == nil {
					err = cmd.ParseFlags(rest)
				}
				// A text may name a command without its arguments.
				if args := cmd.Flags().Args(); err == nil && len(args) > 0 {
					err = cmd.ValidateArgs(args)
				}
				// Or a flag at the end without its value.
				var valueless *pflag.ValueRequiredError
				if err != nil && !errors.Is(err, pflag.ErrHelp) && !errors.As(err, &valueless) {
					t.Errorf("%s: quorate %s: %v", page, m[1], err)
				}
			}
		}
	}
	if count < 150 {
		t.Errorf("only %d commands were found", count)
	}
}

// TestGoInstall follows the manual's instructions for installing with Go instead of a package,
// using the sources of this checkout.
func TestGoInstall(t *testing.T) {
	tier.Long(t)
	m := regexp.MustCompile(`(?m)^go install (\S+)@latest$`).FindStringSubmatch(manual(t)["../../docs/install.md"])
	if m == nil {
		t.Fatal("docs/install.md does not say how to install by go install")
	}
	dir := t.TempDir()
	install := exec.Command("go", "install", m[1])
	install.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0") // with it, as the race detector has it, all would be compiled once more
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := exec.Command(filepath.Join(dir, "quorate"), "version").CombinedOutput(); err != nil ||
		!strings.HasPrefix(string(out), "quorate ") {
		t.Errorf("quorate version: %v: %s", err, out)
	}
}

// TestDocumentedJSON runs the jq examples in docs/commands.md on command output recorded by other tests.
func TestDocumentedJSON(t *testing.T) {
	examples := regexp.MustCompile(`(?m)^quorate (\w+) --json.*? \| (jq .*)$`).FindAllStringSubmatch(manual(t)["../../docs/commands.md"],
		-1)
	if len(examples) < 5 {
		t.Errorf("there are only %d examples", len(examples))
	}
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("needs jq (apt-get install jq)")
	}
	for _, e := range examples {
		jq := exec.Command("sh", "-c", e[2])
		jq.Stdin = strings.NewReader(printed(t, e[1]))
		if out, err := jq.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", e[0], err, out)
		}
	}
}

// printed returns what a command printed: for a release if that was kept, else in another test.
func printed(t *testing.T, command string) string {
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
