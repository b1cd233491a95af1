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

// options holds the command-line flags.
type options struct {
	binary   string
	out      string
	duration time.Duration
	starved  time.Duration
	seed     uint64
	from     int
	nodes    int
	lease    time.Duration
	renew    time.Duration
	nice     int
	groups   int
}

const exitInterrupted = 130 // 128 + SIGINT, by shell convention

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate", "path of the quorate binary")
	flag.StringVar(&opt.out, "out", "out", "parent of the output directory soak-TIME")
	flag.DurationVar(&opt.duration, "duration", 10*time.Minute, "how long to run")
	flag.DurationVar(&opt.starved, "starved", 0,
		"keep running until the phases with CPU starvation and no faults total this long")
	flag.Uint64Var(&opt.seed, "seed", 0, "seed of the fault schedule; 0 picks a random one")
	flag.IntVar(&opt.from, "from", 0, "number of the first phase")
	flag.IntVar(&opt.nodes, "nodes", 3, "number of nodes, 3 to 9")
	flag.DurationVar(&opt.lease, "lease", 250*time.Millisecond, "lease duration")
	flag.DurationVar(&opt.renew, "renew", 0, "interval between renewals; 0 selects the daemon's default")
	flag.IntVar(&opt.nice, "nice", 0, "nice value of the daemons; the busy loops use 0, and the systemd unit uses -10")
	flag.IntVar(&opt.groups, "groups", 1, "number of groups, 1 to 1000")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	go func() {
		<-ctx.Done()
		stop() // a second signal terminates the process immediately
	}()
	err := run(ctx, opt)
	if err != nil {
		fmt.Fprintf(os.Stderr, "\nsoak: %v\n", err)
		if errors.Is(err, errInterrupted) {
			os.Exit(exitInterrupted)
		}
		os.Exit(1)
	}
}

// errInterrupted means that the run was interrupted before any violation.
var errInterrupted = errors.New("interrupted")

// run validates the flags and runs the soak.
func run(ctx context.Context, opt options) (err error) {
	const minNodes, maxNodes = 3, 9
	if os.Geteuid() != 0 {
		return errors.New("the soak creates network namespaces and needs root: run it with sudo")
	}
	if opt.nodes < minNodes || opt.nodes > maxNodes {
		return fmt.Errorf("-nodes %d must be between %d and %d", opt.nodes, minNodes, maxNodes)
	}
	if opt.groups < 1 || opt.groups > 1000 {
		return fmt.Errorf("-groups %d must be between 1 and 1000", opt.groups)
	}
	if opt.from < 0 {
		return fmt.Errorf("-from %d must not be negative", opt.from)
	}
	if info, err := os.Stat(opt.binary); err != nil || info.IsDir() {
		return fmt.Errorf("%s does not exist: run `make build` first, or use -binary", opt.binary)
	}
	if opt.binary, err = filepath.Abs(opt.binary); err != nil {
		return fmt.Errorf("resolve the path of the binary: %w", err)
	}
	for opt.seed == 0 {
		opt.seed = rand.Uint64N(1 << 32) // keep the seed short
	}
	s, err := newSoak(opt)
	if err != nil {
		return err
	}
	err = s.run(ctx)
	return errors.Join(err, s.report(err))
}
