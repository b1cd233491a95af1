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

// options holds the command-line flags.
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

// demo runs the demo and writes its reports. It keeps the daemons' logs only after an error or a
// warning.
func demo(ctx context.Context, opt options) (err error) {
	if err := checkPrerequisites(opt.binary); err != nil {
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
	d, err := runFaults(ctx, l, opt)
	if err != nil && d == nil {
		return err
	}
	r := newReport(d)
	hasWarnings = len(r.Warnings) > 0
	fmt.Print("\n", r.table())
	return errors.Join(err, r.write(opt.out), r.failure())
}

// checkPrerequisites checks for root privileges and the quorate binary.
func checkPrerequisites(binary string) error {
	if os.Geteuid() != 0 {
		return errors.New("the demo creates network namespaces and needs root: run it with sudo")
	}
	if info, err := os.Stat(binary); err != nil || info.IsDir() {
		return fmt.Errorf("%s does not exist: run `make build` first, or use -binary", binary)
	}
	return nil
}

// A demoRun holds the state and the results of the demo.
type demoRun struct {
	opt     options
	cluster *lab.Cluster
	began   lab.Instant     // when the first keepalived was started
	pair    lab.FaultResult // result of freezing the keepalived master
	started lab.Instant     // when the first quorate daemon was started
	formed  lab.Instant     // time of the first ARP reply from quorate
	ended   lab.Instant
	rows    []lab.FaultResult
	overall lab.Verdict // covers the whole quorate run
	// The errors of faults from which the cluster has recovered nevertheless.
	faultErrors []error
	aborted     bool // an error has ended the demo early
}

// runFaults forms the cluster and injects each fault. After an error it returns the partial
// results, or nil if the cluster never formed.
func runFaults(ctx context.Context, l *lab.Lab, opt options) (*demoRun, error) {
	binary, err := filepath.Abs(opt.binary)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", opt.binary, err)
	}
	d := &demoRun{opt: opt, began: lab.Now()}
	fmt.Printf("A probe sends an ARP request for the VIP every %v, and a client sends requests to it.\n\n",
		lab.DefaultPeriod)
	d.cluster, err = lab.NewCluster(ctx, l, lab.ClusterOptions{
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
	d.logf("keepalived on k1 and k2, with an advert every %v: freezing the VRRP process on k1", lab.PairAdvertInterval)
	if d.pair, err = d.cluster.RunFrozenKeepalived(ctx, freezeDuration); err != nil {
		return nil, err
	}
	d.logf("  %s with two owners", ms(d.pair.Verdict.TwoOwners))
	d.logf("quorate on n1, n2 and n3, with a lease of %v, and a keepalived Backup of priority 100 on the same LAN",
		opt.lease)
	d.started = lab.Now()
	if err := d.cluster.Form(ctx); err != nil {
		return nil, err
	}
	first := d.cluster.Probes4[0].TraceBetween(d.started, lab.Now()).Replies[0]
	d.formed = first.At
	d.logf("cluster formed: %s holds %s; keepalived started and is Backup", first.Host, lab.VIP4.Addr())
	for _, f := range append(lab.DemoFaults(), lab.MoveDuringTransfer()) {
		if err = d.runFault(ctx, f); err != nil {
			break
		}
	}
	d.aborted = err != nil
	d.ended = lab.Now()
	whole, jerr := d.cluster.Judge(d.started, d.ended)
	d.overall = whole
	return d, errors.Join(err, jerr)
}

// freezeDuration is how long keepalived is frozen. It equals the duration of quorate's freeze
// fault.
const freezeDuration = 5 * time.Second

// settleTime is the pause before each fault, so that a row measures only its own fault. A node that
// has just returned from the previous fault takes about 50 ms longer to take over.
const settleTime = time.Second

// maxAttempts limits how often a fault is injected when machine load disturbs the measurement.
const maxAttempts = 3

// runFault injects one fault and records its result. It retries if the probe itself stalled and the
// outage exceeds its bound. Two owners or a keepalived takeover in a discarded attempt still count,
// because the whole run is evaluated too.
func (d *demoRun) runFault(ctx context.Context, f lab.Fault) error {
	if err := lab.Sleep(ctx, settleTime); err != nil {
		return err
	}
	d.logf("%s", f.Title())
	for n := 1; ; n++ {
		row, err := d.cluster.RunFault(ctx, f)
		if err == nil && n < maxAttempts && row.IsUnreliable() && !row.IsWithinBound() {
			d.logf("    the machine was too busy to measure (the probe paused for %s); retrying",
				ms(row.Verdict.ProbeGap))
			continue
		}
		if err != nil {
			if row.Injected != 0 {
				row.Fault += " (disturbed)"
				d.rows = append(d.rows, row)
			}
			return d.awaitRecovery(ctx, err)
		}
		d.rows = append(d.rows, row)
		d.logf("    fault on %s, %s took over: %s outage, %s with two owners",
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
func (d *demoRun) awaitRecovery(ctx context.Context, faultErr error) error {
	if ctx.Err() != nil {
		return faultErr
	}
	if err := d.cluster.WaitHealthy(ctx, recoveryTimeout); err != nil {
		return errors.Join(faultErr, err)
	}
	d.logf("    the fault did not go as planned, but the VIP is up: %v", faultErr)
	d.faultErrors = append(d.faultErrors, faultErr)
	return nil
}

// logf prints a progress line, prefixed with the elapsed time.
func (d *demoRun) logf(format string, args ...any) {
	fmt.Printf("%6.1f s  %s\n", lab.Now().Sub(d.began).Seconds(), fmt.Sprintf(format, args...))
}

// ms formats d in whole milliseconds.
func ms(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

// keepalivedState describes whether the neighboring keepalived stayed in the Backup state.
func keepalivedState(v lab.Verdict) string {
	if v.KeepalivedActive {
		return "LEFT BACKUP"
	}
	return "stayed Backup"
}

// owners formats the sequence of hosts that held the VIP.
func owners(v lab.Verdict) string { return strings.Join(v.Owners, " → ") }
