package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/sim/misses"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// A report prints the progress of the tests and collects their results for the summary. It is safe
// for concurrent use.
type report struct {
	mu      sync.Mutex
	out     io.Writer
	passed  io.Writer // receives the lines of passedFile
	timings []timing
	failed  []failure
	steps   []string // the name and duration of each step

	numPassed int // top-level tests
	skipped   []note
	retries   []note
	misses    []note
}

// A note is the reason why a test was skipped, has repeated a step, or has missed a target.
type note struct {
	test   string // the package and the name
	reason string
}

// A timing is the duration of a top-level test.
type timing struct {
	pkg, test string
	took      time.Duration
}

// A failure is an entry of the summary's list of failures.
type failure struct {
	name   string // of the test, package or step
	detail string
	rerun  string // the command that reproduces the failure
}

// An event is a line of the output of go test -json. See go doc test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
	Key, Value                    string // of a test attribute
}

// An outputLine is a line of output and the test that printed it.
type outputLine struct{ test, text string }

// A packageRun is the state of a package whose tests are running.
type packageRun struct {
	output  []outputLine
	open    map[string]bool // unfinished tests: true if running, false if paused
	failed  map[string]bool
	started map[string]bool // all tests and subtests so far
	timings []timing
	cached  bool
}

// read processes a step's events until go test exits, and reports whether anything failed.
func (r *report) read(s step, from io.Reader) (failed bool) {
	all := map[string]*packageRun{}
	for lines := bufio.NewReader(from); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil { // the caller checks the exit status
			return failed
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			r.print(string(line))
			continue
		}
		if e.Action == "build-output" {
			r.print(e.Output)
		}
		if e.Package == "" {
			continue
		}
		p := all[e.Package]
		if p == nil {
			p = &packageRun{open: map[string]bool{}, failed: map[string]bool{}, started: map[string]bool{}}
			all[e.Package] = p
		}
		r.handleEvent(s, relative(e.Package, s.dir), p, e)
		failed = failed || e.Action == "fail"
	}
}

func (r *report) handleEvent(s step, pkg string, p *packageRun, e event) {
	name := "./" + path.Join(s.dir, pkg) + " " + e.Test
	switch e.Action {
	case "run", "cont":
		p.open[e.Test] = true
		p.started[e.Test] = true
	case "pause":
		p.open[e.Test] = false
	case "attr":
		switch e.Key {
		case eventually.RetryAttr:
			r.addNote(&r.retries, note{name, e.Value})
		case misses.Attr:
			r.addNote(&r.misses, note{name, e.Value})
		}
	case "output":
		p.cached = p.cached || e.Test == "" && strings.HasSuffix(e.Output, "(cached)\n")
		if !strings.HasPrefix(e.Output, "=== ") {
			p.output = append(p.output, outputLine{e.Test, e.Output})
		}
	case "pass", "fail", "skip":
		took := time.Duration(e.Elapsed * float64(time.Second))
		if e.Test == "" {
			r.endPackage(s, pkg, p, e.Action == "fail", took)
			return
		}
		delete(p.open, e.Test)
		if e.Action == "fail" {
			p.failed[e.Test] = true
		}
		if e.Action == "skip" {
			r.addSkip(s, pkg, e.Test, note{name, p.skipReason(e.Test)})
		}
		if !strings.Contains(e.Test, "/") {
			r.endTest(s, pkg, p, e.Test, e.Action, took)
		}
	}
}

// endTest records the result of a top-level test. It prints the output of the test and of its
// subtests if they have failed.
func (r *report) endTest(s step, pkg string, p *packageRun, test, action string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.timings = append(p.timings, timing{pkg, test, took})
	if action == "pass" {
		r.numPassed++
	}
	belongs := func(name string) bool { return name == test || strings.HasPrefix(name, test+"/") }
	if action != "fail" {
		fmt.Fprintln(r.passed, s.name, pkg, test)
	}
	for _, line := range p.output {
		if belongs(line.test) && p.failed[line.test] {
			fmt.Fprint(r.out, line.text)
		}
	}
	for name := range p.failed {
		if belongs(name) && !hasSubtest(name, maps.Keys(p.failed)) {
			r.failed = append(r.failed, failure{pkg + " " + name, p.failureDetail(name), s.rerunCommand(pkg, name)})
		}
	}
	p.output = slices.DeleteFunc(p.output, func(line outputLine) bool { return belongs(line.test) })
}

// failureDetail returns the last messages of a failed test. It returns several, because the very
// last ones often come from cleanup functions.
func (p *packageRun) failureDetail(test string) string {
	var lines []string
	for _, line := range p.output {
		if line.test == test && sourcePosition.MatchString(line.text) {
			lines = append(lines, strings.TrimSpace(line.text))
		}
	}
	return strings.Join(lines[max(0, len(lines)-8):], "\n        ")
}

// skipReason returns the first line of the last message that a skipped test has logged.
func (p *packageRun) skipReason(test string) string {
	for _, line := range slices.Backward(p.output) {
		if line.test == test && sourcePosition.MatchString(line.text) {
			return strings.TrimSpace(sourcePosition.ReplaceAllString(line.text, ""))
		}
	}
	return "no reason given"
}

// addSkip records a skipped test. A test that the step lists by name counts as failed instead, so
// that a missing program or a shallow clone cannot make the gate check less.
func (r *report) addSkip(s step, pkg, test string, skip note) {
	if !slices.Contains(s.only, test) {
		r.addNote(&r.skipped, skip)
		return
	}
	detail := fmt.Sprintf("skipped, but step %s requires it: %s", s.name, skip.reason)
	r.fail(failure{pkg + " " + test, detail, s.rerunCommand(pkg, test)})
}

// noSuchTest describes a test that a step lists, but that did not start. go test accepts a pattern
// that matches nothing.
const noSuchTest = "did not run; if it was renamed, update tests/tools/run/gate.go or the recorded seeds"

func (r *report) addNote(list *[]note, n note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, n)
}

// sourcePosition matches the file name and line that package testing puts before each message.
var sourcePosition = regexp.MustCompile(`^ *\w+\.go:\d+: `)

// endPackage prints a package's result. If the package has failed, it also prints the output that
// belongs to no finished test.
func (r *report) endPackage(s step, pkg string, p *packageRun, failed bool, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !p.cached {
		r.timings = append(r.timings, p.timings...)
	}
	if !failed {
		fmt.Fprintln(r.passed, s.name, pkg)
	}
	for _, line := range p.output {
		if failed || strings.HasPrefix(line.text, "ok ") {
			fmt.Fprint(r.out, line.text)
		}
	}
	if !failed {
		for _, test := range s.only {
			if !p.started[test] {
				r.failed = append(r.failed, failure{pkg + " " + test, noSuchTest, s.rerunCommand(pkg, test)})
			}
		}
		return
	}
	// A test that is still running at this point has timed out, or the test binary has crashed.
	known := len(p.failed)
	for test, runs := range p.open {
		if runs && !hasSubtest(test, maps.Keys(p.open)) {
			known++
			r.failed = append(r.failed, failure{
				name:   pkg + " " + test,
				detail: "still running when the test binary exited after " + took.Round(time.Second).String(),
				rerun:  s.rerunCommand(pkg, test),
			})
		}
	}
	if known == 0 {
		fmt.Fprintln(r.passed, s.name, pkg, allTests)
		r.failed = append(r.failed, failure{
			name:   pkg,
			detail: "the package does not build, or its test binary failed outside any test",
			rerun:  s.rerunCommand(pkg, ""),
		})
	}
}

// hasSubtest reports whether others contains a subtest of test.
func hasSubtest(test string, others iter.Seq[string]) bool {
	for other := range others {
		if strings.HasPrefix(other, test+"/") {
			return true
		}
	}
	return false
}

func (r *report) print(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprint(r.out, text)
}

// fail records a failure that belongs to no test.
func (r *report) fail(f failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed, f)
}

// endTool records the result of a step that is not go test, and prints its output if it has failed.
func (r *report) endTool(s step, output string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		fmt.Fprintln(r.passed, s.name, strings.Join(s.packages, " "))
		return
	}
	fmt.Fprint(r.out, output)
	r.failed = append(r.failed, failure{s.name, err.Error(), strings.Join(slices.Concat(s.tool, s.packages), " ")})
}

// endStep records a step's elapsed time and its CPU time, which does not depend on the machine's
// load.
func (r *report) endStep(s step, took time.Duration, state *os.ProcessState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := s.name + " " + took.Round(time.Second).String()
	if state != nil { // nil if the command could not be started
		line += fmt.Sprintf(" (CPU time %v)", (state.UserTime() + state.SystemTime()).Round(time.Second))
	}
	r.steps = append(r.steps, line)
}
