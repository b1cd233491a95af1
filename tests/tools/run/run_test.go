package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/sim/misses"
	"github.com/quorate/quorate/tests/testutil/must"
)

// examples is a module whose packages pass or fail in every possible way.
var examples = map[string]string{
	"go.mod":         "module " + module + "/x\ngo 1.27\n",
	"good/a_test.go": "package a\nimport \"testing\"\nfunc TestGood(t *testing.T) { t.Log(\"quiet\") }\n",
	"bad/a_test.go": `package a
import "testing"
func TestGood(t *testing.T) {}
func TestBad(t *testing.T) {
	t.Run("passes", func(t *testing.T) { t.Log("quiet") })
	t.Run("it's (odd)", func(t *testing.T) { t.Log("a note"); t.Error("the reason") })
}
`,
	"panics/a_test.go": "package a\nimport \"testing\"\nfunc TestPanic(t *testing.T) { panic(\"what now\") }\n",
	"cut/a_test.go": "package a\nimport (\"os\"; \"testing\")\n" +
		"func TestCut(t *testing.T) { t.Run(\"off\", func(t *testing.T) { os.Exit(1) }) }\n",
	"ends/a_test.go": "package a\nimport (\"os\"; \"testing\")\n" +
		"func TestMain(m *testing.M) { m.Run(); os.Exit(3) }\nfunc TestGood(t *testing.T) {}\n",
	"broken/a_test.go": "package a\nfunc TestBroken(t *testing.T) {}\n",
}

// enterModule writes the files to a new directory and changes to it. A step finds them in the
// directory x.
func enterModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		must.Do(t, os.MkdirAll(filepath.Dir(name), 0o755))
		must.Do(t, os.WriteFile(name, []byte(text), 0o644))
	}
	must.Do(t, os.Symlink(".", "x"))
}

// TestFailures checks that the summary lists every failure with the command that reproduces it, and
// that a resumed run skips what has passed.
func TestFailures(t *testing.T) {
	enterModule(t, examples)
	s := step{name: "some", dir: "x", packages: []string{"./good", "./bad", "./panics", "./cut", "./ends", "./broken"}}
	var out, noted bytes.Buffer
	r := &runner{report: report{out: &out, passed: &noted}}
	r.runLane([]step{s, {
		name:     "tool",
		niced:    true,
		tool:     []string{"sh", "-c"},
		packages: []string{"echo a finding; false"},
	}})
	if r.summarize() {
		t.Error("summarize() = true after failing steps, want false")
	}
	progress, summary, _ := strings.Cut(out.String(), " FAILED:\n")
	for _, want := range []string{
		"the reason", "what now", "a finding", "undefined: testing", "ok  \t" + module + "/x/good",
	} {
		if !strings.Contains(progress, want) {
			t.Errorf("the output before the list of failures lacks %q:\n%s", want, progress)
		}
	}
	if strings.Contains(progress, "quiet") {
		t.Errorf("the output contains the log of a test that passed, want only those of failed tests:\n%s", progress)
	}
	for _, want := range []string{
		"./bad TestBad/it's_(odd)\n        a_test.go:6: a note\n        a_test.go:6: the reason\n" +
			"rerun:  cd x && go test ./bad -run '^TestBad$/^it'\\''s_\\(odd\\)$'\n",
		"./panics TestPanic\n", "./cut TestCut/off\n", "./ends\n", "./broken\n",
		"tool\n        exit status 1\nrerun:  sh -c echo a finding; false\n",
	} {
		if !strings.Contains(summary, "FAILED  "+want) {
			t.Errorf("the list of failures lacks %q:\n%s", want, summary)
		}
	}
	if got := strings.Count(summary, "FAILED  "); got != 6 {
		t.Errorf("the summary lists %d failures, want 6:\n%s", got, summary)
	}
	if want := "\n3 passed, 6 failed\n"; !strings.HasSuffix(summary, want) {
		t.Errorf("the summary does not end with %q:\n%s", want, summary)
	}

	before := parsePassed(noted.String())
	var left []string
	for _, call := range before.remaining(s) {
		left = append(left, strings.Join(append(call.skip, call.packages...), " "))
	}
	if want := []string{"TestGood ./bad", "./panics ./cut ./ends ./broken"}; !slices.Equal(left, want) {
		t.Errorf("the skipped tests and the packages of the resumed steps = %q, want %q", left, want)
	}
}

// TestAffected checks which packages make changed selects for a changed file.
func TestAffected(t *testing.T) {
	all := []pkg{
		{Dir: "fsm", ImportPath: "m/fsm"},
		{
			Dir:        "house",
			ImportPath: "m/house",
			Imports:    []string{"m/fsm"},
			references: []string{"docs/manual.md", "deploy"},
		},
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
			t.Errorf("affected(%s) returned the changed packages %q, want %q", tt.file, got, tt.own)
		}
		if got := strings.Join(importers, " "); got != tt.importers {
			t.Errorf("affected(%s) returned the importers %q, want %q", tt.file, got, tt.importers)
		}
	}
}

// TestSummary checks that the summary names skipped tests and retries, and ends with the totals.
func TestSummary(t *testing.T) {
	enterModule(t, map[string]string{
		"go.mod": examples["go.mod"],
		"a/a_test.go": `package a
import "testing"
func TestRetried(t *testing.T) { t.Run("move", func(t *testing.T) { t.Attr("retry", "n1 stalled") }) }
func TestSkipped(t *testing.T) { t.Log("a note"); t.Skip("needs root") }
func TestPartly(t *testing.T) { t.Run("kernel", func(t *testing.T) { t.Skip("needs root") }) }
`,
	})
	const want = `
2 skipped:
    2  needs root
       ./x/a TestPartly/kernel, ./x/a TestSkipped

1 RETRIED; a busy machine or an intermittent defect made an attempt fail:
RETRIED ./x/a TestRetried/move: n1 stalled

2 passed, 0 failed
`
	if got := summaryOf(t, step{name: "some", dir: "x", packages: []string{"./a"}}); !strings.HasSuffix(got, want) {
		t.Errorf("the runner printed:\n%s\nwant it to end with:\n%s", got, want)
	}
}

// TestSkipIsNotCached checks that a test that was skipped for lack of a program runs once the
// program has been installed.
func TestSkipIsNotCached(t *testing.T) {
	programs := t.TempDir()
	t.Setenv("PATH", programs+string(os.PathListSeparator)+os.Getenv("PATH"))
	enterModule(t, map[string]string{
		"go.mod": examples["go.mod"],
		"a/a_test.go": `package a
import ("os/exec"; "testing")
func TestTool(t *testing.T) { if _, err := exec.LookPath("some-tool"); err != nil { t.Skip(err) } }
`,
	})
	s := step{name: "some", dir: "x", packages: []string{"./a"}}
	summaryOf(t, s)
	if got := summaryOf(t, s); !strings.Contains(got, "(cached)") || !strings.Contains(got, "1 skipped") {
		t.Errorf("the second run without the program printed:\n%s\nwant a cached skip", got)
	}
	must.Do(t, os.WriteFile(filepath.Join(programs, "some-tool"), nil, 0o755))
	if got := summaryOf(t, s); !strings.HasSuffix(got, "\n1 passed, 0 failed\n") {
		t.Errorf("the run with the program printed:\n%s\nwant the test to pass", got)
	}
}

// summaryOf runs a step that must pass, and returns the runner's output.
func summaryOf(t *testing.T, s step) string {
	t.Helper()
	t.Setenv("GOFLAGS", strings.ReplaceAll(os.Getenv("GOFLAGS"), "-count=1", "")) // keeps the test cache on
	var out bytes.Buffer
	r := &runner{report: report{out: &out, passed: io.Discard}}
	r.runLane([]step{s})
	if !r.summarize() {
		t.Fatalf("step %s failed, want it to pass:\n%s", s.name, &out)
	}
	return out.String()
}

// TestSeedsRunsEverySearch checks that a failed search skips no other, and that the summary lists misses.
func TestSeedsRunsEverySearch(t *testing.T) {
	const search = `package a
import ("flag"; "testing")
func init() {
	for _, name := range []string{"seeds", "first", "bubble.seeds", "bubble.first"} { flag.Int(name, 0, "") }
	flag.Bool("allow-misses", false, "")
	flag.Int("conditions", 0, "")
}
func TestChaos(t *testing.T) { t.Attr("` + misses.Attr + `", "seed 7: late"); t.Error("two owners") }
`
	packages := []string{"./tests/sim", "./tests/sim/crowd", bubblePackage}
	files := map[string]string{"go.mod": "module " + module + "\ngo 1.27\n"}
	for _, p := range packages {
		files[p+"/a_test.go"] = search
	}
	enterModule(t, files)
	var out bytes.Buffer
	r := &runner{report: report{out: &out, passed: io.Discard}}
	r.runPhase(seedsPhase(2000, 5))
	if r.summarize() {
		t.Error("summarize() = true after failed searches, want false")
	}
	for _, p := range packages {
		for _, want := range []string{"FAILED  " + p + " TestChaos\n", "MISSED  " + p + " TestChaos: seed 7: late\n"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the summary lacks %q:\n%s", want, &out)
			}
		}
	}
}
