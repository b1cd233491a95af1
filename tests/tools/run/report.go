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

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// A report prints what people read of the tests, and remembers what they are told in the end.
// Several steps may write to it at once.
type report struct {
	mu     sync.Mutex
	out    io.Writer
	passed io.Writer // the lines by which a later run goes on
	ended  []ended
	failed []failure
	steps  []string // with the time that each took

	numPassed int // top-level tests
	skipped   []note
	retries   []note
}

// A note is the reason why a test was skipped or has repeated a step.
type note struct {
	test   string // the package and the name
	reason string
}

type ended struct {
	pkg, test string
	took      time.Duration
}

type failure struct {
	what, said, again string
}

// An event is a line of go test -json; go doc test2json has its fields.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
	Key, Value                    string // of a test attribute
}

// A spoken is a line of output, and the test that it is of.
type spoken struct{ test, text string }

// A running is a package whose tests run.
type running struct {
	said   []spoken
	open   map[string]bool // tests: whether they run, or wait for others
	failed map[string]bool
	ended  []ended
	cached bool
}

// read reads what go test says of a step until it ends, and reports whether a package failed.
func (r *report) read(s step, from io.Reader) (failed bool) {
	all := map[string]*running{}
	for lines := bufio.NewReader(from); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil { // go test has ended, and says how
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
			p = &running{open: map[string]bool{}, failed: map[string]bool{}}
			all[e.Package] = p
		}
		r.take(s, relative(e.Package, s.dir), p, e)
		failed = failed || e.Action == "fail"
	}
}

func (r *report) take(s step, pkg string, p *running, e event) {
	name := "./" + path.Join(s.dir, pkg) + " " + e.Test
	switch e.Action {
	case "run", "cont":
		p.open[e.Test] = true
	case "pause":
		p.open[e.Test] = false
	case "attr":
		if e.Key == eventually.RetryAttr {
			r.addNote(&r.retries, note{name, e.Value})
		}
	case "output":
		p.cached = p.cached || e.Test == "" && strings.HasSuffix(e.Output, "(cached)\n")
		if !strings.HasPrefix(e.Output, "=== ") {
			p.said = append(p.said, spoken{e.Test, e.Output})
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
			r.addNote(&r.skipped, note{name, p.skipReason(e.Test)})
		}
		if !strings.Contains(e.Test, "/") {
			r.endTest(s, pkg, p, e.Test, e.Action, took)
		}
	}
}

// endTest ends a test that is no part of another one. If it failed, all is printed that it said,
// and its parts that failed too.
func (r *report) endTest(s step, pkg string, p *running, test, how string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.ended = append(p.ended, ended{pkg, test, took})
	if how == "pass" {
		r.numPassed++
	}
	of := func(name string) bool { return name == test || strings.HasPrefix(name, test+"/") }
	if how != "fail" {
		fmt.Fprintln(r.passed, s.name, pkg, test)
	}
	for _, line := range p.said {
		if of(line.test) && p.failed[line.test] {
			fmt.Fprint(r.out, line.text)
		}
	}
	for name := range p.failed {
		if of(name) && !hasPart(name, maps.Keys(p.failed)) {
			r.failed = append(r.failed, failure{pkg + " " + name, p.why(name), s.rerunCommand(pkg, name)})
		}
	}
	p.said = slices.DeleteFunc(p.said, func(line spoken) bool { return of(line.test) })
}

// why is the last lines that a failed test began with their place. What it said before were mostly
// notes, and the very last are often those of its clean-up.
func (p *running) why(test string) string {
	var lines []string
	for _, line := range p.said {
		if line.test == test && place.MatchString(line.text) {
			lines = append(lines, strings.TrimSpace(line.text))
		}
	}
	return strings.Join(lines[max(0, len(lines)-8):], "\n        ")
}

// skipReason returns the first line of the last message that a skipped test has logged.
func (p *running) skipReason(test string) string {
	for _, line := range slices.Backward(p.said) {
		if line.test == test && place.MatchString(line.text) {
			return strings.TrimSpace(place.ReplaceAllString(line.text, ""))
		}
	}
	return "no reason given"
}

func (r *report) addNote(list *[]note, n note) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, n)
}

// place is the place in a source that package testing puts before what a test says.
var place = regexp.MustCompile(`^ *\w+\.go:\d+: `)

// endPackage prints the line of a package, and what was said outside of tests that ended if it
// failed.
func (r *report) endPackage(s step, pkg string, p *running, failed bool, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !p.cached {
		r.ended = append(r.ended, p.ended...)
	}
	if !failed {
		fmt.Fprintln(r.passed, s.name, pkg)
	}
	for _, line := range p.said {
		if failed || strings.HasPrefix(line.text, "ok ") {
			fmt.Fprint(r.out, line.text)
		}
	}
	if !failed {
		return
	}
	// What still runs when its package ends took too long, or something ended the program.
	known := len(p.failed)
	for test, runs := range p.open {
		if runs && !hasPart(test, maps.Keys(p.open)) {
			known++
			r.failed = append(r.failed,
				failure{pkg + " " + test,
					"it still ran when its package ended, after " + took.Round(time.Second).String(),
					s.rerunCommand(pkg, test)})
		}
	}
	if known == 0 {
		fmt.Fprintln(r.passed, s.name, pkg, whole)
		r.failed = append(r.failed,
			failure{pkg, "it does not build, or ended before its tests", s.rerunCommand(pkg, "")})
	}
}

// hasPart reports whether a test has parts among others.
func hasPart(test string, others iter.Seq[string]) bool {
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

// fail notes what failed beside the tests themselves.
func (r *report) fail(f failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed, f)
}

// endTool notes how another tool than go test ended, and prints what it said if it found something.
func (r *report) endTool(s step, said string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		fmt.Fprintln(r.passed, s.name, strings.Join(s.packages, " "))
		return
	}
	fmt.Fprint(r.out, said)
	r.failed = append(r.failed, failure{s.name, err.Error(), strings.Join(slices.Concat(s.tool, s.packages), " ")})
}

// endStep notes how long a step took, and what it took of the processors, which does not depend on
// what else they do.
func (r *report) endStep(s step, took time.Duration, of *os.ProcessState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := s.name + " " + took.Round(time.Second).String()
	if of != nil { // it has started
		line += fmt.Sprintf(" (processors %v)", (of.UserTime() + of.SystemTime()).Round(time.Second))
	}
	r.steps = append(r.steps, line)
}
