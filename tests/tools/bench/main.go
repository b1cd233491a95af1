// Command bench benchmarks quorate against real keepalived and FRR in network namespaces on one
// machine. On the terminal it also compares the results with the project's performance targets.
//
// All contenders use the same heartbeat interval, undergo the same faults, and are measured by the
// same probe, which sends an ARP request for the VIP every millisecond. The results are written to
// out/bench.json and out/bench.svg and, with -page, to a page of the manual. A missed target is
// flagged but is not a failure. The exit code is 0 unless quorate had two owners or a measurement
// could not be made.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// options are the command line.
type options struct {
	binary string
	out    string
	page   string
	from   string
	only   string
	limit  time.Duration
	runs   int
}

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate", "the quorate to be measured")
	flag.StringVar(&opt.out, "out", "out", "directory for bench.json and bench.svg")
	flag.StringVar(&opt.page, "page", "", "write this page of the manual too, and its picture beside it")
	flag.StringVar(&opt.from, "from", "", "measure nothing, and take the figures of this bench.json")
	flag.StringVar(&opt.only, "only", "", "measure only the parts that have this word in their title; "+
		"with -page it must be "+pausesTitle+", and only that section is updated")
	flag.DurationVar(&opt.limit, "time", 29*time.Minute, "how long it may take; the more, the more runs of each fault")
	flag.IntVar(&opt.runs, "runs", 3, "runs of each fault at least, however long they take")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := bench(ctx, opt)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "\nbench: %v\n", err)
		os.Exit(1)
	}
}

func bench(ctx context.Context, opt options) error {
	if opt.page != "" && opt.only != "" && opt.only != pausesTitle {
		return fmt.Errorf("cannot update %s from only %q: measure everything, or only %s",
			opt.page, opt.only, pausesTitle)
	}
	r := &report{}
	var failed error
	if opt.from != "" {
		if err := r.read(opt.from); err != nil {
			return err
		}
	} else if failed = r.measure(ctx, opt); len(r.Series) == 0 && len(r.Pauses) == 0 {
		return failed
	}
	fmt.Print("\n", r.table(), "\n", r.Machine.Busy(), "\n")
	err := r.write(opt.out)
	if opt.page != "" && failed == nil {
		err = errors.Join(err, r.writePage(opt.page))
	}
	return errors.Join(failed, err)
}

// measure goes through all that is measured. What failed does not keep the rest from being
// measured.
func (r *report) measure(ctx context.Context, opt options) error {
	binary, err := filepath.Abs(opt.binary)
	if err != nil {
		return fmt.Errorf("find %s: %w", opt.binary, err)
	}
	if info, err := os.Stat(binary); err != nil || info.IsDir() {
		return fmt.Errorf("there is no program %s: run `make build` first, or name it by -binary", opt.binary)
	}
	if _, err := lab.CleanUpStale(); err != nil {
		return err
	}
	b := &run{report: r, binary: binary, began: time.Now(), limit: opt.limit, fewest: opt.runs}
	if b.logs, err = os.MkdirTemp("", "quorate-bench-"); err != nil {
		return err
	}
	if r.Machine, err = thisMachine(ctx, binary); err != nil {
		return err
	}
	fmt.Printf("%s\n\n", r.Machine)
	var errs []error
	for _, part := range b.parts() {
		if !strings.Contains(part.title, opt.only) {
			continue
		}
		b.say("%s", part.title)
		if err := part.do(ctx, b.until(part.share)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", part.title, err))
			b.say("  not measured: %v", err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	r.Took = time.Since(b.began).Round(time.Second).String()
	errs = append(errs, r.broken())
	if errors.Join(errs...) != nil {
		return fmt.Errorf("%w\nlogs and configurations of the daemons: %s", errors.Join(errs...), b.logs)
	}
	return os.RemoveAll(b.logs)
}

// A run is one call of the program.
type run struct {
	*report
	binary string
	began  time.Time
	limit  time.Duration
	fewest int    // runs of each fault
	logs   string // directory
	labs   int
}

// newLab makes a lab whose logs stay until the end.
func (b *run) newLab() (*lab.Lab, error) {
	b.labs++
	dir := filepath.Join(b.logs, strconv.Itoa(b.labs))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	return lab.New(lab.Options{Dir: dir})
}

// A part is one of those that share the time.
type part struct {
	title string
	share float64 // of the time, at the end of this part
	do    func(ctx context.Context, until time.Time) error
}

func (b *run) parts() []part {
	return []part{
		{"one address, at the heartbeat of the default lease", 0.28, b.faultsAt(usual)},
		{"one address, at a heartbeat of 50 ms", 0.48, b.faultsAt(quick)},
		{"idle", 0.64, b.idle},
		{"many addresses", 0.74, b.takeOvers},
		{"a routed fabric", 0.86, b.fabric},
		{pausesTitle, 1, b.pauses},
	}
}

// until is when a part is to end.
func (b *run) until(share float64) time.Time {
	return b.began.Add(time.Duration(share * float64(b.limit)))
}

// say prints a line with the time since the start.
func (b *run) say(format string, args ...any) {
	fmt.Printf("%7.1f s  %s\n", time.Since(b.began).Seconds(), fmt.Sprintf(format, args...))
}
