package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// examples are packages of a module of their own, whose tests end in every way.
var examples = map[string]string{
	"go.mod":         "module " + module + "/x\ngo 1.26\n",
	"good/a_test.go": "package a\nimport \"testing\"\nfunc TestGood(t *testing.T) { t.Log(\"quiet\") }\n",
	"bad/a_test.go": `package a
import "testing"
func TestGood(t *testing.T) {}
func TestBad(t *testing.T) {
	t.Run("is well", func(t *testing.T) { t.Log("quiet") })
	t.Run("it's (odd)", func(t *testing.T) { t.Log("a note"); t.Error("the reason") })
}
`,
	"panics/a_test.go": "package a\nimport \"testing\"\nfunc TestPanic(t *testing.T) { panic(\"what now\") }\n",
	"cut/a_test.go":    "package a\nimport (\"os\"; \"testing\")\nfunc TestCut(t *testing.T) { t.Run(\"off\", func(t *testing.T) { os.Exit(1) }) }\n",
	"ends/a_test.go":   "package a\nimport (\"os\"; \"testing\")\nfunc TestMain(m *testing.M) { m.Run(); os.Exit(3) }\nfunc TestGood(t *testing.T) {}\n",
	"broken/a_test.go": "package a\nfunc TestBroken(t *testing.T) {}\n",
}

// TestFailures: every failure is told in the end, with its name and the command that repeats it,
// and what has passed is not run again.
func TestFailures(t *testing.T) {
	dir := t.TempDir()
	for name, text := range examples {
		file := filepath.Join(dir, name)
		must.Do(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must.Do(t, os.WriteFile(file, []byte(text), 0o644))
	}
	t.Chdir(dir)
	// A step in a folder of its own; here it is the present one.
	s := step{name: "some", dir: "x", packages: []string{"./good", "./bad", "./panics", "./cut", "./ends", "./broken"}}
	must.Do(t, os.Symlink(".", "x"))
	var out, noted bytes.Buffer
	r := &runner{report: report{out: &out, passed: &noted}}
	r.inOrder([]step{s, {name: "tool", niced: true, tool: []string{"sh", "-c"}, packages: []string{"echo a finding; false"}}})
	if r.end() {
		t.Error("all is said to be well")
	}
	said, told, _ := strings.Cut(out.String(), " FAILED:\n")
	for _, want := range []string{"the reason", "what now", "a finding", "undefined: testing", "ok  \t" + module + "/x/good"} {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not said:\n%s", want, said)
		}
	}
	if strings.Contains(said, "quiet") {
		t.Errorf("what a test said that passed:\n%s", said)
	}
	for _, want := range []string{
		"./bad TestBad/it's_(odd)\n        a_test.go:6: a note\n        a_test.go:6: the reason\nagain:  cd x && go test ./bad -run '^TestBad$/^it'\\''s_\\(odd\\)$'\n",
		"./panics TestPanic\n", "./cut TestCut/off\n", "./ends\n", "./broken\n",
		"tool\n        exit status 1\nagain:  sh -c echo a finding; false\n",
	} {
		if !strings.Contains(told, "FAILED  "+want) {
			t.Errorf("%q is not told:\n%s", want, told)
		}
	}
	if got := strings.Count(told, "FAILED  "); got != 6 {
		t.Errorf("%d failures, want 6:\n%s", got, told)
	}

	before := passed{}
	for line := range strings.Lines(noted.String()) {
		before[strings.TrimSpace(line)] = true
	}
	var left []string
	for _, call := range before.without(s) {
		left = append(left, strings.Join(append(call.skip, call.packages...), " "))
	}
	if want := []string{"TestGood ./bad", "./panics ./cut ./ends ./broken"}; !slices.Equal(left, want) {
		t.Errorf("left are %q, want %q", left, want)
	}
}

// TestAffected: which packages a file belongs to.
func TestAffected(t *testing.T) {
	all := []pkg{
		{Dir: "fsm", ImportPath: "m/fsm"},
		{Dir: "house", ImportPath: "m/house", Imports: []string{"m/fsm"}, names: []string{"docs/manual.md", "deploy"}},
		{Dir: "house/attic", ImportPath: "m/house/attic", XTestImports: []string{"m/house"}},
		{Dir: "tests/arch", ImportPath: "m/tests/arch"},
	}
	for _, tt := range []struct{ file, own, importers string }{
		{"fsm/a.go", "./fsm ./tests/arch", "./house"},
		{"fsm/a_test.go", "./fsm ./tests/arch", ""},
		{"fsm/testdata/deep/a.txt", "./fsm ./tests/arch", ""},
		{"house/static/page.html", "./tests/arch ./house", "./house/attic"},
		{"house/attic/gone.go", "./house/attic ./tests/arch", ""},
		{"docs/manual.md", "./tests/arch ./house", ""},
		{"docs/other.md", "./tests/arch", ""},
		{"deploy/x/y.yaml", "./tests/arch ./house", ""},
		{"go.mod", "./tests/arch", "./fsm ./house/attic ./house"},
	} {
		own, importers := affected([]string{tt.file}, slices.Clone(all))
		if got := strings.Join(own, " "); got != tt.own {
			t.Errorf("%s belongs to %s, want %s", tt.file, got, tt.own)
		}
		if got := strings.Join(importers, " "); got != tt.importers {
			t.Errorf("%s: importers are %s, want %s", tt.file, got, tt.importers)
		}
	}
}

// TestEverything: every package is in one step, and the steps that are to run alone are.
func TestEverything(t *testing.T) {
	t.Chdir("../../..")
	all := must.Get(list())(t)
	steps := map[string]int{"./tests/sim/bubble": -1} // it has more seeds without the race detector
	for _, p := range unraced {
		steps[p] = -1
	}
	lanes := slices.Concat(everything(all, 1)...)
	for _, s := range slices.Concat(lanes...) {
		for _, p := range s.packages {
			steps[p]++
		}
	}
	for _, p := range all {
		if name := "./" + p.Dir; steps[name] != 1 {
			t.Errorf("%s is in %d steps", name, steps[name])
		}
	}
}
