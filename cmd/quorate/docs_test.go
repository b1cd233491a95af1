package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestGoInstall follows the manual's instructions for installing with Go instead of a package,
// using the sources of this checkout.
func TestGoInstall(t *testing.T) {
	tier.Long(t)
	line := regexp.MustCompile(`(?m)^CGO_ENABLED=0 go install (\S+)@latest$`)
	m := line.FindStringSubmatch(manual.Read(t, "../../docs/install.md")[0].Text)
	if m == nil {
		t.Fatal("docs/install.md has no line of the form `CGO_ENABLED=0 go install PACKAGE@latest`")
	}
	dir := t.TempDir()
	install := exec.Command("go", "install", m[1])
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
	examples := jqExample.FindAllStringSubmatch(manual.Read(t, "../../docs/commands.md")[0].Text, -1)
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
	page := manual.Read(t, "../../docs/commands.md")[0].Text
	for _, cmd := range newRootCommand().Commands() {
		if !cmd.Hidden && !regexp.MustCompile("(?m)^\\| `quorate "+cmd.Name()+"[ `]").MatchString(page) {
			t.Errorf("docs/commands.md has no row for quorate %s", cmd.Name())
		}
	}
}
