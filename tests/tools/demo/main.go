// Command demo compares keepalived and quorate under faults. It first freezes the master of a
// keepalived pair and shows that two hosts answer for the VIP. It then replaces the pair with a
// three-node quorate cluster, injects each fault in its table on the owner, and reports what the
// same probe, a client and a neighboring keepalived observed.
//
// It requires root, keepalived, iproute2 and nftables; `make demo` installs the packages. The demo
// fails if two hosts answered for the VIP at once, or if the cluster did not recover from a fault.
// Anything else, such as an outage that exceeds its bound on a busy machine, is only flagged.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// options are the command line.
type options struct {
	binary string
	out    string
	lease  time.Duration
	ipv6   bool
}

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate", "path of the quorate binary")
	flag.StringVar(&opt.out, "out", "out", "directory for demo.json and demo.html")
	flag.DurationVar(&opt.lease, "lease", 250*time.Millisecond, "lease duration")
	flag.BoolVar(&opt.ipv6, "ipv6", true, "also give the group an IPv6 address")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := demo(ctx, opt)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "\ndemo: %v\n", err)
		os.Exit(1)
	}
}

// demo runs the whole of it, and leaves nothing behind but its reports, and the logs
// when something went wrong.
func demo(ctx context.Context, opt options) (err error) {
	if err := ready(opt.binary); err != nil {
		return err
	}
	if _, err := lab.CleanUpStale(); err != nil {
		return err
	}
	l, err := lab.New(lab.Options{})
	if err != nil {
		return err
	}
	hasWarnings := false
	defer func() {
		err = errors.Join(err, l.Close())
		if err != nil {
			err = fmt.Errorf("%w\nlogs and configurations of the daemons: %s", err, l.Dir())
			return
		}
		if hasWarnings {
			fmt.Printf("The logs and configurations of the daemons are in %s\n", l.Dir())
			return
		}
		err = os.RemoveAll(l.Dir())
	}()
	s, err := play(ctx, l, opt)
	if err != nil && s == nil {
		return err
	}
	r := newReport(s)
	hasWarnings = len(r.Warnings) > 0
	fmt.Print("\n", r.table())
	return errors.Join(err, r.write(opt.out), r.failure())
}

// ready checks for what the demo cannot do without.
func ready(binary string) error {
	if os.Geteuid() != 0 {
		return errors.New("the demo creates network namespaces and needs root: run it with sudo")
	}
	if info, err := os.Stat(binary); err != nil || info.IsDir() {
		return fmt.Errorf("%s does not exist: run `make build` first, or use -binary", binary)
	}
	return nil
}

// A show is what happened.
type show struct {
	opt     options
	cluster *lab.Cluster
	began   lab.Instant     // when the first keepalived was started
	pair    lab.FaultResult // what two keepalived did
	started lab.Instant     // when the first daemon of quorate was started
	formed  lab.Instant     // when the group was first answered for
	ended   lab.Instant
	rows    []lab.FaultResult
	whole   lab.Verdict // of quorate, from the start to the end
	// The errors of faults from which the cluster has recovered nevertheless.
	disturbed []error
	aborted   bool // an error has ended the demo early
}

// play forms the cluster and goes through the faults. It returns what it has also when
// it fails on the way, and nil when there was nothing to see.
func play(ctx context.Context, l *lab.Lab, opt options) (*show, error) {
	binary, err := filepath.Abs(opt.binary)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", opt.binary, err)
	}
	s := &show{opt: opt, began: lab.Now()}
	fmt.Printf("A probe sends an ARP request for the VIP every %v, and a client sends requests to it.\n\n",
		lab.DefaultPeriod)
	s.cluster, err = lab.NewCluster(ctx, l, lab.ClusterOptions{
		Binary:         binary,
		Lease:          opt.lease,
		IPv6:           opt.ipv6,
		Keepalived:     true,
		Nice:           lab.PackagedNice,
		ExtraGroupKeys: "keep_connections: 10s",
	})
	if err != nil {
		return nil, err
	}
	s.say("keepalived on k1 and k2, with an advert every %v: freezing the VRRP process on k1", lab.PairAdvertInterval)
	if s.pair, err = s.cluster.RunFrozenKeepalived(ctx, frozenFor); err != nil {
		return nil, err
	}
	s.say("  %s with two owners", ms(s.pair.Verdict.TwoOwners))
	s.say("quorate on n1, n2 and n3, with a lease of %v, and a keepalived Backup of priority 100 on the same LAN",
		opt.lease)
	s.started = lab.Now()
	if err := s.cluster.Form(ctx); err != nil {
		return nil, err
	}
	first := s.cluster.Probes4[0].TraceBetween(s.started, lab.Now()).Replies[0]
	s.formed = first.At
	s.say("cluster formed: %s holds %s; keepalived started and is Backup", first.Host, lab.VIP4.Addr())
	for _, f := range append(lab.DemoFaults(), lab.MoveDuringTransfer()) {
		if err = s.try(ctx, f); err != nil {
			break
		}
	}
	s.aborted = err != nil
	s.ended = lab.Now()
	whole, jerr := s.cluster.Judge(s.started, s.ended)
	s.whole = whole
	return s, errors.Join(err, jerr)
}

// frozenFor is how long the keepalived is frozen: as long as quorate is after it.
const frozenFor = 5 * time.Second

// settleTime is the pause before each fault, so that a row measures only its own fault. A node that
// has just returned from the previous fault takes about 50 ms longer to take over.
const settleTime = time.Second

// attempts is how often a fault is tried when the machine disturbed the measurement.
const attempts = 3

// try does one fault and adds its row. It does it again when the probe itself paused
// and the outage is over its bound; what such an attempt says of two owners and of
// keepalived counts, since the whole run is judged as well.
func (s *show) try(ctx context.Context, f lab.Fault) error {
	if err := lab.Sleep(ctx, settleTime); err != nil {
		return err
	}
	s.say("%s", f.Title())
	for n := 1; ; n++ {
		row, err := s.cluster.RunFault(ctx, f)
		if err == nil && n < attempts && row.IsUnreliable() && !row.IsWithinBound() {
			s.say("    the machine was too busy to measure (the probe paused for %s); retrying",
				ms(row.Verdict.ProbeGap))
			continue
		}
		if err != nil {
			if row.Injected != 0 {
				row.Fault += " (disturbed)"
				s.rows = append(s.rows, row)
			}
			return s.awaitRecovery(ctx, err)
		}
		s.rows = append(s.rows, row)
		s.say("    fault on %s, %s took over: %s outage, %s with two owners",
			row.Owner, row.FinalOwner, ms(row.Outage()), ms(row.Verdict.TwoOwners))
		return nil
	}
}

// recoveryTimeout is how long the cluster may take to become healthy after a fault that did not go
// as planned.
const recoveryTimeout = time.Minute

// awaitRecovery handles the error of a fault. On a busy machine a command can time out, or a lease
// can expire and reset a kept connection. Such an error ends the demo only if the cluster does not
// serve the VIP again.
func (s *show) awaitRecovery(ctx context.Context, faultErr error) error {
	if ctx.Err() != nil {
		return faultErr
	}
	if err := s.cluster.WaitHealthy(ctx, recoveryTimeout); err != nil {
		return errors.Join(faultErr, err)
	}
	s.say("    the fault did not go as planned, but the VIP is up: %v", faultErr)
	s.disturbed = append(s.disturbed, faultErr)
	return nil
}

// say prints a line with the time since the beginning.
func (s *show) say(format string, args ...any) {
	fmt.Printf("%6.1f s  %s\n", lab.Now().Sub(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// ms gives milliseconds as a reader wants them: whole ones.
func ms(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

// keepalivedDid says what keepalived did.
func keepalivedDid(v lab.Verdict) string {
	if v.KeepalivedActive {
		return "LEFT BACKUP"
	}
	return "stayed Backup"
}

// owners gives the sequence of who answered.
func owners(v lab.Verdict) string { return strings.Join(v.Owners, " → ") }
