// Command soak injects random, overlapping faults into a real cluster for a given duration. It
// stops at the first violated guarantee and reports the information needed to diagnose it.
//
// It requires root and the prerequisites of [github.com/quorate/quorate/tests/e2e/lab]. The seed
// determines the fault schedule, so -seed and -from repeat the same faults, subject to the timing
// of a real machine. The exit code is 1 if a guarantee was violated, and 130 if the run was
// interrupted before any violation.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

// options are the command line.
type options struct {
	binary   string
	out      string
	duration time.Duration
	starved  time.Duration
	seed     uint64
	from     int
	nodes    int
	lease    time.Duration
	nice     int
	groups   int
}

const interrupted = 130 // 128 and the number of SIGINT, as a shell has it

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate", "the quorate to be tried")
	flag.StringVar(&opt.out, "out", "out", "directory below which soak-TIME is made")
	flag.DurationVar(&opt.duration, "duration", 10*time.Minute, "how long")
	flag.DurationVar(&opt.starved, "starved", 0, "go on until it was starved without any fault for so long")
	flag.Uint64Var(&opt.seed, "seed", 0, "of the schedule; 0: one at random")
	flag.IntVar(&opt.from, "from", 0, "number of the first phase")
	flag.IntVar(&opt.nodes, "nodes", 3, "how many nodes, 3 to 9")
	flag.DurationVar(&opt.lease, "lease", 250*time.Millisecond, "lease of the cluster")
	flag.IntVar(&opt.nice, "nice", 0, "of the daemons, against busy loops of 0; the packages' unit says -10")
	flag.IntVar(&opt.groups, "groups", 1, "how many groups the cluster has, 1 to 1000")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	go func() {
		<-ctx.Done()
		stop() // a second signal ends it at once
	}()
	err := run(ctx, opt)
	if err != nil {
		fmt.Fprintf(os.Stderr, "\nsoak: %v\n", err)
		if errors.Is(err, errInterrupted) {
			os.Exit(interrupted)
		}
		os.Exit(1)
	}
}

// errInterrupted says that nothing was broken until somebody ended it.
var errInterrupted = errors.New("interrupted")

// run checks the command line and runs the soak.
func run(ctx context.Context, opt options) (err error) {
	const fewest, most = 3, 9
	if os.Geteuid() != 0 {
		return errors.New("the soak makes network namespaces and needs root: run it with sudo")
	}
	if opt.nodes < fewest || opt.nodes > most {
		return fmt.Errorf("-nodes %d is outside %d to %d", opt.nodes, fewest, most)
	}
	if opt.groups < 1 || opt.groups > 1000 {
		return fmt.Errorf("-groups %d is outside 1 to 1000", opt.groups)
	}
	if opt.from < 0 {
		return fmt.Errorf("-from %d is below 0", opt.from)
	}
	if info, err := os.Stat(opt.binary); err != nil || info.IsDir() {
		return fmt.Errorf("there is no program %s: run `make build` first, or name it by -binary", opt.binary)
	}
	if opt.binary, err = filepath.Abs(opt.binary); err != nil {
		return fmt.Errorf("find the program: %w", err)
	}
	for opt.seed == 0 {
		opt.seed = rand.Uint64N(1 << 32) // short enough to be read aloud
	}
	s, err := newSoak(opt)
	if err != nil {
		return err
	}
	err = s.run(ctx)
	return errors.Join(err, s.report(err))
}
