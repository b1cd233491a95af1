// Command vm tests quorate on virtual machines that run the kernel, systemd and ifupdown of a
// Debian release, emulated by QEMU without KVM.
//
// Three machines install the package and form a cluster, and time services correct their clocks.
// The owner is then killed, frozen, restarted, rebooted, upgraded and powered off, while an
// external probe records which host answers. Next the owner is paused together with its clock.
// Then the kernel-dependent tests run on the machines. Finally two new machines migrate a keepalived
// load balancer as docs/migrate-lvs.md says. The exit code is 0 only if two owners were never
// observed except for one lease after such a pause, every failover succeeded and all tests passed.
//
// With -member, a single machine of another platform runs beside two native nodes instead; see runMember.
//
// It requires root and the packages listed in the Makefile. The image is built once per release;
// see image.sh.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// options holds the command-line flags.
type options struct {
	binary string
	images string
	out    string
	debian string
	lease  time.Duration
	quick  bool
	fault  string
	member string
}

// platform returns the platform that the flags select.
func (o options) platform() (platform, error) {
	if o.member == "" {
		return debianPlatform(o.debian), nil
	}
	i := slices.IndexFunc(memberPlatforms, func(p platform) bool { return p.name == o.member })
	if i < 0 {
		return platform{}, fmt.Errorf("-member is %q, want arm64 or selinux", o.member)
	}
	return memberPlatforms[i], nil
}

// selects reports whether the flags select the fault.
func (o options) selects(f fault) bool {
	if o.fault != "" {
		return strings.Contains(f.name, o.fault)
	}
	return f.quick || !o.quick
}

// selectsCluster reports whether the flags select a test that needs the cluster of three machines.
func (o options) selectsCluster() bool {
	return slices.ContainsFunc(faults, o.selects) || slices.ContainsFunc(pauses, o.selectsPause)
}

func main() {
	var opt options
	flag.StringVar(&opt.binary, "binary", "bin/quorate",
		"path of a quorate binary for the host, used to generate the cluster key")
	flag.StringVar(&opt.images, "images", ".cache/vm", "cache directory for the disk images")
	flag.StringVar(&opt.out, "out", "out/vm", "directory for logs and vm.json; emptied first")
	flag.StringVar(&opt.debian, "debian", "bookworm",
		"Debian release: bullseye has Linux 5.10, bookworm 6.1, trixie 6.12")
	flag.DurationVar(&opt.lease, "lease", 10*time.Second, "lease duration; emulated machines need a long one")
	flag.BoolVar(&opt.quick, "quick", false,
		"run only the time services, a subset of the faults, and the fence's tests")
	flag.StringVar(&opt.fault, "fault", "", "run only the faults whose name contains this text, and no other tests")
	flag.StringVar(&opt.member, "member", "", "test only one machine of this platform, arm64 or selinux, beside two native nodes")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, opt)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "\nvm: %v\n", err)
		os.Exit(1)
	}
}

// run builds the image if necessary and runs the tests. On success it keeps only the image, the
// logs and the report.
func run(ctx context.Context, opt options) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("connecting the machines to a network namespace needs root: run it with sudo")
	}
	if !opt.selectsCluster() && !opt.selectsLVS() {
		return fmt.Errorf("no fault name contains %q; see faults.go, pause.go and lvs.go in tests/tools/vm for the list",
			opt.fault)
	}
	for _, path := range []*string{&opt.binary, &opt.images, &opt.out} {
		if *path, err = filepath.Abs(*path); err != nil {
			return fmt.Errorf("find %s: %w", *path, err)
		}
	}
	r := &report{started: time.Now(), Debian: opt.debian}
	if opt.member != "" {
		r.Debian = memberRelease
	}
	img, err := r.ensureImage(ctx, opt)
	if err != nil {
		return err
	}
	if _, err := lab.CleanUpStale(); err != nil {
		return err
	}
	if err := os.RemoveAll(opt.out); err != nil {
		return fmt.Errorf("empty %s: %w", opt.out, err)
	}
	if err := os.MkdirAll(opt.out, 0o755); err != nil {
		return fmt.Errorf("create %s: %w", opt.out, err)
	}
	switch {
	case opt.member != "":
		err = withLab(opt.out, func(l *lab.Lab, share string) error { return r.runMember(ctx, l, opt, img, share) })
	case opt.selectsCluster():
		err = withLab(opt.out, func(l *lab.Lab, share string) error { return r.runCluster(ctx, l, opt, img, share) })
	}
	if err == nil && opt.member == "" && opt.selectsLVS() {
		err = r.runLVS(ctx, opt, img)
	}
	err = errors.Join(err, r.write(filepath.Join(opt.out, "vm.json")), r.failure())
	if err != nil {
		return fmt.Errorf("%w\nthe logs and the machines' disks are in %s", err, opt.out)
	}
	return errors.Join(removeDisks(opt.out), removeDisks(filepath.Join(opt.out, lvsDir)))
}

// withLab calls f with a new lab in dir, and with the directory that its machines share.
func withLab(dir string, f func(l *lab.Lab, share string) error) error {
	share := filepath.Join(dir, "share")
	if err := os.MkdirAll(share, 0o755); err != nil {
		return fmt.Errorf("create the shared directory: %w", err)
	}
	l, err := lab.New(lab.Options{Dir: dir})
	if err != nil {
		return err
	}
	return errors.Join(f(l, share), l.Close())
}

// removeDisks removes the machines' disks and their shared directory from the directory of a lab.
func removeDisks(dir string) (err error) {
	disks, _ := filepath.Glob(filepath.Join(dir, "*.qcow2*")) // fails only for a malformed pattern
	for _, d := range append(disks, filepath.Join(dir, "share")) {
		err = errors.Join(err, os.RemoveAll(d))
	}
	return err
}

// A report is the content of vm.json.
type report struct {
	started time.Time
	Debian  string        `json:"debian"`
	Linux   string        `json:"linux"`
	Fence   string        `json:"fence"` // how the fence is attached
	Faults  []faultResult `json:"faults"`
	Whole   verdict       `json:"whole"` // from the installation to the end of the last fault
	Pauses  []pauseResult `json:"pauses"`
	Tests   []*suite      `json:"tests"`
}

// ensureImage returns the image of the selected platform. It builds the image unless a complete one exists.
func (r *report) ensureImage(ctx context.Context, opt options) (image, error) {
	p, err := opt.platform()
	if err != nil {
		return image{}, err
	}
	img := image{p, filepath.Join(opt.images, p.name)}
	release := filepath.Join(img.dir, "release")
	if _, err := os.Stat(release); errors.Is(err, os.ErrNotExist) {
		r.logf("building the image for %s (first run only; takes about 5 minutes)", p.name)
		cmd := exec.CommandContext(ctx, "tests/tools/vm/"+p.build[0], append([]string{img.dir}, p.build[1:]...)...)
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			return img, fmt.Errorf("build the image: %w", err)
		}
	}
	b, err := os.ReadFile(release)
	if err != nil {
		return img, fmt.Errorf("read the image's release: %w", err)
	}
	r.Linux = strings.TrimSpace(string(b))
	return img, nil
}

// runCluster boots the machines, injects the faults, and runs the test suites.
func (r *report) runCluster(ctx context.Context, l *lab.Lab, opt options, img image, share string) error {
	r.logf("booting %d machines with Linux %s", nodes, r.Linux)
	packages := suites
	switch {
	case opt.fault != "":
		packages = nil
	case opt.quick:
		packages = suites[:1]
	}
	machines, err := bootMachines(ctx, l, nodes, img, func() (err error) {
		if r.Tests, err = compile(ctx, packages, share); err != nil {
			return err
		}
		return buildPackages(ctx, share)
	})
	if err != nil {
		return err
	}
	if err := r.testCluster(ctx, l, opt, machines, share); err != nil || opt.fault != "" {
		return err
	}
	return r.runSuites(ctx, machines, opt.out)
}

// testCluster forms a cluster, and runs the time services, the faults and the pauses.
func (r *report) testCluster(ctx context.Context, l *lab.Lab, opt options, machines []*machine, share string) error {
	outside, err := l.AddHost("outside", lab.MaxHost)
	if err != nil {
		return err
	}
	p, err := startProbe(outside, lab.VIP4.Addr(), namesByMAC(machines))
	if err != nil {
		return err
	}
	defer p.close()
	server, err := startTimeServer(outside)
	if err != nil {
		return err
	}
	defer func() { _ = server.conn.Close() }() // the run is over
	r.logf("forming a cluster with a lease of %s", opt.lease)
	from := lab.Now()
	c, err := startCluster(ctx, machines, outside, p, share, opt)
	if err != nil {
		return err
	}
	r.Fence = c.fenceKind
	r.logf("formed; the fence is attached with %s", c.fenceKind)
	services := timeServices
	if opt.fault != "" {
		services = nil
	}
	for _, s := range services {
		r.logf("%s corrects all clocks by %s", s.name, clockOffset)
		result, err := c.correctClocks(ctx, s, server)
		if err != nil {
			return err
		}
		r.Faults = append(r.Faults, result)
		r.logf("  %s", result.verdict)
	}
	for _, f := range faults {
		if !opt.selects(f) {
			continue
		}
		r.logf("%s", f.name)
		result, err := c.runFault(ctx, f)
		if err != nil {
			return err
		}
		r.Faults = append(r.Faults, result)
		r.logf("  %s", result.verdict)
	}
	if r.Whole, err = p.evaluate(from, lab.Now()); err != nil {
		return err
	}
	return r.runPauses(ctx, c, opt)
}

// runSuites runs the test suites on two machines in parallel. It removes the cluster first, because
// the two would interfere.
func (r *report) runSuites(ctx context.Context, machines []*machine, out string) error {
	const parallel = 2
	for _, m := range machines[parallel:] {
		if err := m.cutPower(); err != nil {
			return err
		}
	}
	queue := make(chan *suite, len(r.Tests))
	for _, s := range r.Tests {
		queue <- s
	}
	close(queue)
	r.logf("running the tests of %d packages", len(r.Tests))
	var g errgroup.Group
	for _, m := range machines[:parallel] {
		g.Go(func() error {
			if _, err := m.run(ctx, purgeScript); err != nil {
				return err
			}
			for s := range queue {
				if err := s.run(ctx, m, filepath.Join(out,
					strings.ReplaceAll(s.Package, "/", "-")+".log")); err != nil {
					return err
				}
				r.logf("  %s", s)
			}
			return nil
		})
	}
	return g.Wait()
}

// logf prints a progress line, prefixed with the elapsed time.
func (r *report) logf(format string, args ...any) {
	fmt.Printf("%5.0f s  %s\n", time.Since(r.started).Seconds(), fmt.Sprintf(format, args...))
}

// String formats the verdict for progress output.
func (v verdict) String() string {
	two := "never two owners"
	if v.TwoOwners > 0 {
		two = fmt.Sprintf("TWO OWNERS for %s", v.TwoOwners.Round(time.Millisecond))
	}
	return fmt.Sprintf("%s: VIP down for %.1f s, %s", strings.Join(v.Owners, " → "), v.Outage.Seconds(), two)
}

// String formats the test results for progress output.
func (s *suite) String() string {
	out := fmt.Sprintf("%s: %d passed, %d failed, %d skipped, in %.0f s",
		s.Package, s.Passed, len(s.Failed), s.Skipped, s.Took.Seconds())
	for _, name := range s.Failed {
		out += "\n         FAILED " + name
	}
	return out
}

func (r *report) write(file string) error {
	b, err := json.MarshalIndent(r, "", "\t")
	if err == nil {
		err = os.WriteFile(file, append(b, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// failure returns an error if there were two owners or a test failed.
func (r *report) failure() error {
	var errs []error
	if r.Whole.TwoOwners > 0 {
		errs = append(errs, fmt.Errorf("two owners for %s", r.Whole.TwoOwners))
	}
	for _, f := range r.Faults {
		if f.TwoOwners > 0 {
			errs = append(errs, fmt.Errorf("%s: two owners for %s", f.Fault, f.TwoOwners))
		}
	}
	for _, s := range r.Tests {
		if len(s.Failed) > 0 {
			errs = append(errs, fmt.Errorf("%s: failed: %s", s.Package, strings.Join(s.Failed, ", ")))
		}
	}
	return errors.Join(errs...)
}
