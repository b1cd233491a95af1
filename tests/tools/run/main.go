// Command run runs the project's tests and prints a summary: the slowest tests, the skipped ones,
// the retries, the misses, and each failure with the command that repeats it. It implements make test,
// make gate, make test-all, make resume, make changed and make seeds.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// options holds the command-line flags.
type options struct {
	gate   bool
	all    bool
	suite  string
	resume bool
	runs   int
	since  string
	seeds  uint64
	first  uint64
}

func main() {
	var opt options
	flag.BoolVar(&opt.gate, "gate", false, "run the gate instead of the short tier")
	flag.BoolVar(&opt.all, "all", false, "run lint and the long tier instead of the short tier")
	flag.StringVar(&opt.suite, "suite", "", "with -all, run only this suite: "+strings.Join(suites, ", "))
	flag.BoolVar(&opt.resume, "resume", false, "with -all, run only what has not passed in the last run")
	flag.IntVar(&opt.runs, "runs", 1, "with -all, how often the scenarios inject each fault")
	flag.StringVar(&opt.since, "since", "", "test only the packages that have changed since this commit")
	flag.Uint64Var(&opt.seeds, "seeds", 0, "run only the simulators, with this many seeds")
	flag.Uint64Var(&opt.first, "first", 0, "with -seeds, the first seed")
	flag.Parse()
	ok, err := run(opt)
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests/tools/run:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// run runs the selected tests, and reports whether all of them have passed.
func run(opt options) (ok bool, err error) {
	if opt.suite != "" && !slices.Contains(suites, opt.suite) {
		return false, fmt.Errorf("unknown suite %q; use one of %s", opt.suite, strings.Join(suites, ", "))
	}
	packages, err := listPackages()
	if err != nil {
		return false, err
	}
	r := &runner{report: report{out: os.Stdout, passed: io.Discard}, suite: opt.suite}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt) // the tests receive the signal too, and exit
	go func() {
		<-interrupted
		r.stop.Store(true)
	}()
	switch {
	case opt.since != "":
		err = r.testChanged(opt.since, packages)
	case opt.seeds > 0:
		r.runPhase(seedsPhase(opt.seeds, opt.first))
	case opt.gate:
		err = r.runGate(packages)
	case opt.all:
		err = r.runLong(longPlan(packages, opt.runs), opt.resume)
	default:
		err = r.runPlan(shortPlan(packages))
	}
	if err != nil {
		return false, err
	}
	ok = r.summarize()
	if r.stop.Load() {
		return false, errors.New("interrupted before all tests had run")
	}
	return ok, nil
}

// withStderr adds the standard error output of a failed command to its error.
func withStderr(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return err
}

// A runner runs steps and collects their results.
type runner struct {
	report
	suite  string // if not empty, steps of other suites are left out
	before passed // what has passed in the run that is being resumed
	stop   atomic.Bool
}

func (r *runner) runGate(all []pkg) error {
	plan, err := gatePlan(all)
	if err != nil {
		return err
	}
	return r.runPlan(plan)
}

// runLong is like runPlan, and records its progress for make resume.
func (r *runner) runLong(plan []phase, resume bool) error {
	f, before, err := openPassed(resume)
	if err != nil {
		return err
	}
	defer f.Close()
	r.passed = f
	r.before = before
	if err := r.runPlan(plan); err != nil {
		return err
	}
	switch {
	case len(r.failed) > 0 || r.stop.Load():
		r.print("\nmake resume runs the tests that have failed or have not run yet.\n")
	case resume:
		r.print("\nThe other tests passed in an earlier run. Run make test-all to repeat them.\n")
	}
	return nil
}

// runPlan builds the binary under test, and runs the phases in order.
func (r *runner) runPlan(plan []phase) error {
	if err := buildTested(); err != nil {
		return err
	}
	for _, p := range plan {
		r.runPhase(p)
	}
	return nil
}

// runPhase runs every step of the phase, even after another step has failed.
func (r *runner) runPhase(p phase) {
	var wg sync.WaitGroup
	for _, lane := range p {
		wg.Go(func() { r.runLane(lane) })
	}
	wg.Wait()
}

func (r *runner) runLane(steps []step) {
	for _, s := range steps {
		if r.suite != "" && s.suite != r.suite {
			continue
		}
		for _, call := range r.before.remaining(s) {
			if !r.stop.Load() {
				r.runStep(call)
			}
		}
	}
}

func (r *runner) runStep(s step) {
	cmd := s.command()
	start := time.Now()
	defer func() { r.endStep(s, time.Since(start), cmd.ProcessState) }()
	if s.tool != nil {
		out, err := cmd.CombinedOutput()
		r.endTool(s, string(out), err)
		return
	}
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	reported := false
	if err == nil {
		reported = r.read(s, events)
		err = cmd.Wait()
	}
	if err != nil && !reported {
		r.fail(failure{"step " + s.name, err.Error(), strings.Join(cmd.Args, " ")})
	}
}
