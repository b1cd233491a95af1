// Command run runs the project's tests and prints a summary of the slowest tests, the failures, and
// the commands to rerun them. `make test` uses it to run all tests, `make resume` to run those that
// have not passed yet, and `make changed` to run those affected by changed files.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// passedFile keeps what has passed, for make resume.
const passedFile = "out/passed"

func main() {
	resume := flag.Bool("resume", false, "run only what has not passed since all was begun")
	runs := flag.Int("runs", 1, "how often the lab does each fault")
	quick := flag.Bool("quick", false, "leave out what needs root or takes long")
	since := flag.String("since", "", "run only what belongs to the files that changed since this commit")
	flag.Parse()
	ok, err := run(*resume, *quick, *runs, *since)
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests/tools/run:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

func run(resume, quick bool, runs int, since string) (ok bool, err error) {
	all, err := list()
	if err != nil {
		return false, err
	}
	var packages []string
	for _, p := range all {
		packages = append(packages, "./"+p.Dir)
	}
	r := &runner{report: report{out: os.Stdout, passed: io.Discard}}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt) // the tests get it too, and end
	go func() {
		<-interrupted
		r.stop.Store(true)
	}()
	switch {
	case since != "":
		err = r.changed(since, all)
	case quick:
		if err = buildTested(); err == nil {
			r.inOrder(brief(packages))
		}
	default:
		if err := buildTested(); err != nil {
			return false, err
		}
		return r.everything(resume, all, runs)
	}
	return r.end() && !r.stop.Load(), err
}

// explained is the error of a command with what it said.
func explained(err error) error {
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return err
}

// A runner runs steps.
type runner struct {
	report
	before passed
	stop   atomic.Bool
}

// everything runs all tests, or all that have not passed before.
func (r *runner) everything(resume bool, all []pkg, runs int) (ok bool, err error) {
	mode := os.O_TRUNC
	if resume {
		mode = os.O_APPEND
		if r.before, err = readPassed(passedFile); err != nil {
			return false, fmt.Errorf("there is nothing to go on from; make test runs all: %w", err)
		}
	}
	if err := os.MkdirAll(filepath.Dir(passedFile), 0o755); err != nil {
		return false, err
	}
	f, err := os.OpenFile(passedFile, mode|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return false, err
	}
	defer f.Close()
	r.passed = f
	for _, p := range everything(all, runs) {
		r.runPhase(p)
	}
	ok = r.end() && !r.stop.Load()
	switch {
	case !ok:
		fmt.Println("\nmake resume runs these again, and what has not run yet.")
	case resume:
		fmt.Println("\nAll has passed, though not all since the last change: make test runs everything.")
	}
	return ok, nil
}

func (r *runner) runPhase(p phase) {
	var wg sync.WaitGroup
	for _, lane := range p {
		wg.Go(func() { r.inOrder(lane) })
	}
	wg.Wait()
}

func (r *runner) inOrder(steps []step) {
	for _, s := range steps {
		for _, call := range r.before.without(s) {
			if !r.stop.Load() {
				r.call(call)
			}
		}
	}
}

// call runs a step, or what is left of it.
func (r *runner) call(s step) {
	cmd := s.command()
	if s.tool != nil {
		begun := time.Now()
		out, err := cmd.CombinedOutput()
		r.endTool(s, string(out), err)
		r.endStep(s, time.Since(begun), cmd.ProcessState)
		return
	}
	cmd.Stderr = os.Stderr
	from, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	begun, failed := time.Now(), false
	if err == nil {
		failed = r.read(s, from)
		err = cmd.Wait()
	}
	if err != nil && !failed {
		r.fail(failure{"step " + s.name, err.Error(), strings.Join(cmd.Args, " ")})
	}
	r.endStep(s, time.Since(begun), cmd.ProcessState)
}

// passed is what has passed: a step and a package, and perhaps a test.
type passed map[string]bool

// whole, in the place of a test, says that the package failed and none of its tests did: all of
// them have to run again.
const whole = "*"

func readPassed(file string) (passed, error) {
	b, err := os.ReadFile(file)
	all := passed{}
	for line := range strings.Lines(string(b)) {
		all[strings.TrimSpace(line)] = true
	}
	return all, err
}

// without returns the calls that are left of a step: one for all packages of which nothing has
// passed, and one for each other.
func (p passed) without(s step) (calls []step) {
	rest := s
	rest.packages = nil
	for _, pkg := range s.packages {
		var tests []string
		for line := range p {
			if test, ok := strings.CutPrefix(line, s.name+" "+pkg+" "); ok {
				tests = append(tests, test)
			}
		}
		switch {
		case p[s.name+" "+pkg]:
		case len(tests) == 0 || slices.Contains(tests, whole):
			rest.packages = append(rest.packages, pkg)
		default:
			slices.Sort(tests)
			alone := s
			alone.packages = []string{pkg}
			alone.skip = slices.Concat(s.skip, tests)
			calls = append(calls, alone)
		}
	}
	if len(rest.packages) > 0 {
		calls = append(calls, rest)
	}
	return calls
}
