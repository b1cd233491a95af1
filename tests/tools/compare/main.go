// Command compare runs the deterministic simulators of two commits with the same seeds, and compares
// the committed assignments and the fence writes of each run.
//
//	go run ./tests/tools/compare [flags] BASE [OTHER]
//
// OTHER defaults to the working tree. The exit code is 0 if all runs are identical, 1 if a run
// differs, and 2 if the commits could not be compared.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
)

// A simulator is a test package and the runs to request from it.
type simulator struct {
	pkg     string
	pattern string
	seeds   int
}

func main() {
	seeds := flag.Int("seeds", 100, "number of seeds for tests/sim; 0 skips that simulator")
	pattern := flag.String("run", "", "run only the tests of tests/sim that match this pattern")
	crowd := flag.Int("crowd", 5, "number of seeds for tests/sim/crowd; 0 skips that simulator")
	flag.Parse()
	if flag.NArg() < 1 || flag.NArg() > 2 || max(*seeds, *crowd) == 0 || min(*seeds, *crowd) < 0 {
		fmt.Fprintln(os.Stderr, "usage: compare [flags] BASE [OTHER], with at least one seed")
		flag.PrintDefaults()
		os.Exit(2)
	}
	simulators := []simulator{{"tests/sim", *pattern, *seeds}, {"tests/sim/crowd", "^TestChaos$", *crowd}}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	identical, err := run(ctx, flag.Arg(0), flag.Arg(1), simulators)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "compare: %v\n", err)
		os.Exit(2)
	}
	if !identical {
		os.Exit(1)
	}
}

// run prints the comparison for each simulator, and reports whether all runs were identical.
func run(ctx context.Context, baseCommit, otherCommit string, simulators []simulator) (bool, error) {
	tmp, err := os.MkdirTemp("", "quorate-compare-")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(tmp)
	base, err := newCheckout(ctx, baseCommit, filepath.Join(tmp, "base"))
	if err != nil {
		return false, err
	}
	other, err := newCheckout(ctx, otherCommit, filepath.Join(tmp, "other"))
	if err != nil {
		return false, err
	}
	identical := true
	for _, sim := range simulators {
		if sim.seeds == 0 {
			continue
		}
		res, err := compareSimulator(ctx, base, other, sim)
		if err != nil {
			return false, fmt.Errorf("%s: %w", sim.pkg, err)
		}
		res.print(os.Stdout, sim.pkg)
		identical = identical && len(res.differences) == 0
	}
	return identical, nil
}

func compareSimulator(ctx context.Context, base, other checkout, sim simulator) (result, error) {
	var both sync.WaitGroup
	var baseErr, otherErr error
	both.Go(func() { baseErr = base.record(ctx, sim) })
	both.Go(func() { otherErr = other.record(ctx, sim) })
	both.Wait()
	if err := errors.Join(baseErr, otherErr); err != nil {
		return result{}, err
	}
	return compareLogs(os.DirFS(base.logDir(sim)), os.DirFS(other.logDir(sim)))
}
