// Command bench benchmarks quorate against real keepalived and FRR in network namespaces on one
// machine.
//
// All contenders undergo the same faults, and are measured in the same way; see
// docs/maintainers/benchmarks.md. The results are written to out/bench.json and out/bench.svg and,
// with -page, to a page of the manual. The exit code is 0 unless quorate had two owners or a
// measurement could not be made.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// options holds the command-line flags.
type options struct {
	binary string
	out    string
	page   string
	from   string
	only   string
	limit  time.Duration
	runs   int
	large  hostSize
}

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate", "path of the quorate binary")
	flag.StringVar(&opt.out, "out", "out", "directory for bench.json and bench.svg")
	flag.StringVar(&opt.page, "page", "", "also write this manual page, and its chart and "+furtherPage+" beside it")
	flag.StringVar(&opt.from, "from", "", "read the results from this bench.json instead of measuring")
	flag.StringVar(&opt.only, "only", "", "run only the parts whose title contains this text; "+
		"with -page it must be "+strings.Join(sectionTitles(), " or ")+", and only that section is updated")
	flag.DurationVar(&opt.limit, "time", 29*time.Minute, "time budget; a larger one allows more runs of each fault")
	flag.IntVar(&opt.runs, "runs", 3, "minimum number of runs of each fault, even if they exceed -time")
	flag.IntVar(&opt.large.Routes, "routes", 1_000_000, "number of foreign routes on a large host")
	flag.IntVar(&opt.large.Interfaces, "interfaces", 500, "number of container interfaces on a large host")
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
	if opt.page != "" && opt.only != "" && !slices.Contains(sectionTitles(), opt.only) {
		return fmt.Errorf("cannot update %s from only %q: measure everything, or only %s",
			opt.page, opt.only, strings.Join(sectionTitles(), " or "))
	}
	r := &report{}
	var measureErr error
	if opt.from != "" {
		if err := r.read(opt.from); err != nil {
			return err
		}
	} else if measureErr = r.measure(ctx, opt); len(r.Series) == 0 && len(r.measuredSections()) == 0 {
		return measureErr
	}
	fmt.Print("\n", r.table(), "\n", r.Machine.Busy(), "\n")
	err := r.write(opt.out)
	if opt.page != "" && measureErr == nil {
		err = errors.Join(err, r.writePage(opt.page))
	}
	return errors.Join(measureErr, err)
}

// measure runs the selected parts of the benchmark. It continues after a part fails.
func (r *report) measure(ctx context.Context, opt options) error {
	binary, err := filepath.Abs(opt.binary)
	if err != nil {
		return fmt.Errorf("find %s: %w", opt.binary, err)
	}
	if info, err := os.Stat(binary); err != nil || info.IsDir() {
		return fmt.Errorf("%s does not exist: run `make build` first, or use -binary", opt.binary)
	}
	if _, err := lab.CleanUpStale(); err != nil {
		return err
	}
	b := &benchmark{
		report: r, binary: binary, started: time.Now(), limit: opt.limit, minRuns: opt.runs, largeSize: opt.large,
	}
	if b.logDir, err = os.MkdirTemp("", "quorate-bench-"); err != nil {
		return err
	}
	if r.Machine, err = describeMachine(ctx, binary); err != nil {
		return err
	}
	fmt.Printf("%s\n\n", r.Machine)
	var errs []error
	for _, part := range b.parts() {
		if !strings.Contains(part.title, opt.only) {
			continue
		}
		b.logf("%s", part.title)
		if err := part.run(ctx, b.deadline(part.share)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", part.title, err))
			b.logf("  failed: %v", err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	r.Took = time.Since(b.started).Round(time.Second).String()
	errs = append(errs, r.splitBrainError())
	if errors.Join(errs...) != nil {
		return fmt.Errorf("%w\nlogs and configurations of the daemons: %s", errors.Join(errs...), b.logDir)
	}
	return os.RemoveAll(b.logDir)
}

// A benchmark holds the state of one invocation.
type benchmark struct {
	*report
	binary    string
	started   time.Time
	limit     time.Duration
	minRuns   int // per fault
	largeSize hostSize
	logDir    string
	labs      atomic.Int64 // number of labs created so far
}

// newLab creates a lab whose logs are kept until the benchmark ends.
func (b *benchmark) newLab() (*lab.Lab, error) {
	dir := filepath.Join(b.logDir, strconv.FormatInt(b.labs.Add(1), 10))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	return lab.New(lab.Options{Dir: dir})
}

// A part is a section of the benchmark with its own share of the time budget.
type part struct {
	title string
	share float64 // cumulative fraction of the time budget at which this part ends
	run   func(ctx context.Context, until time.Time) error
}

func (b *benchmark) parts() []part {
	return []part{
		{"one address, at the heartbeat of the default lease", 0.11, b.faultsAt(baseHeartbeat)},
		{toleranceTitle, 0.18, b.tolerance},
		{"one address, at a heartbeat of 50 ms", 0.24, b.faultsAt(fastHeartbeat)},
		{cableTitle, 0.27, b.cable},
		{disksTitle, 0.31, b.disks},
		{"idle", 0.44, b.idle},
		{"many addresses", 0.49, b.takeOvers},
		{"a routed fabric", 0.55, b.fabric},
		{packetsTitle, 0.58, b.packets},
		{largeTitle, 0.67, b.large},
		{connectionsTitle, 0.78, b.connections},
		{yearTitle, 0.94, b.year},
		{pausesTitle, 1, b.pauses},
	}
}

// deadline returns the time at which the given fraction of the time budget is used up.
func (b *benchmark) deadline(share float64) time.Time {
	return b.started.Add(time.Duration(share * float64(b.limit)))
}

// logf prints a progress line, prefixed with the elapsed time.
func (b *benchmark) logf(format string, args ...any) {
	fmt.Printf("%7.1f s  %s\n", time.Since(b.started).Seconds(), fmt.Sprintf(format, args...))
}
