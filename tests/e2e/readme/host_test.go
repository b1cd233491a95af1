package readme

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A host is a fresh machine on which the tests follow the documentation.
type host struct {
	*lab.System
	systemd *lab.SystemdHost // nil on a host without systemd
	dir     string           // the working directory of commands, which holds the package
}

// shrinkPackageDatabase reduces the host's private dpkg database to the package's one dependency.
// Otherwise every run of dpkg takes seconds to read the file lists of the whole machine.
const shrinkPackageDatabase = `cd /var/lib/dpkg && dpkg-query -s passwd >status.new && mv status.new status && : >triggers/File`

// poseAsVM makes a host look like a virtual machine until it reboots, so that `quorate init` writes
// the same lease on every machine that runs the tests.
const poseAsVM = `sed '$a flags : hypervisor' /proc/cpuinfo >/run/cpuinfo && mount --bind /run/cpuinfo /proc/cpuinfo`

// newSystemdHosts boots the hosts n1 to nN, and copies the package to them.
func newSystemdHosts(t *testing.T, l *lab.Lab, n int) (hosts []*host) {
	t.Helper()
	for _, booted := range l.BootSystemdHosts(t, n) {
		h := &host{System: &booted.System, systemd: booted, dir: "/root"}
		h.copyPackage(t, currentDist(), h.dir)
		must.Get(h.Run(poseAsVM))(t)
		t.Cleanup(func() {
			if t.Failed() {
				journal, _ := h.run("journalctl -o short-precise -n 60 -u 'quorate*' -u keepalived -u haproxy")
				t.Logf("journal of %s:\n%s", h.Name, journal)
			}
		})
		hosts = append(hosts, h)
	}
	return hosts
}

// newPlainHosts is like newSystemdHosts, for hosts without an init system.
func newPlainHosts(t *testing.T, l *lab.Lab, n int) (hosts []*host) {
	t.Helper()
	for i := range n {
		hosts = append(hosts, newPlainHost(t, l, i+1))
	}
	return hosts
}

func newPlainHost(t *testing.T, l *lab.Lab, n int) *host {
	t.Helper()
	h := must.Get(l.AddHost(fmt.Sprintf("n%d", n), n))(t)
	s := must.Get(h.Boot(t.Context()))(t)
	must.Get(s.Run(shrinkPackageDatabase))(t)
	must.Get(s.Run(poseAsVM))(t)
	// Container images have a policy that forbids packages to restart services. Servers have none.
	must.Get(s.Run("rm -f /usr/sbin/policy-rc.d"))(t)
	return &host{System: s, dir: currentDist()}
}

// run runs a shell command line on the host, and returns its output.
func (h *host) run(line string) (string, error) {
	return h.enter("sh", "-c", "cd "+h.dir+" && "+line)
}

// mustRun is like run, but logs the output and fails the test on an error.
func (h *host) mustRun(t *testing.T, line string) string {
	t.Helper()
	return runAndLog(t, h, line, h.run)
}

// crash kills the program of a unit unless it has crashed already, and keeps systemd from restarting it.
func (h *host) crash(t *testing.T, unit string) {
	t.Helper()
	dropIn := "/run/systemd/system/" + unit + ".service.d/crash.conf"
	h.writeFile(t, dropIn, "[Service]\nRestart=no\n")
	h.mustRun(t, "systemctl daemon-reload")
	h.mustRun(t, "systemctl is-failed "+unit+" || systemctl kill --kill-whom=main --signal=KILL "+unit)
	h.await(t, "systemctl is-failed "+unit)
	h.mustRun(t, "rm "+dropIn+" && systemctl daemon-reload")
}

// longLease is the lease that init writes on a virtual machine, and import for advert_int 1.
const longLease = 3 * time.Second

// checkLongLease checks that the host's daemon runs with longLease and its renewal interval.
func (h *host) checkLongLease(t *testing.T) {
	t.Helper()
	if st, _ := h.status(); st.LeaseMS != election.Millis(longLease) || st.RenewMS != 250 {
		t.Errorf("the daemon on %s has a lease of %v ms and renews it every %v ms, want %v and 250 ms",
			h.Name, st.LeaseMS, st.RenewMS, longLease)
	}
}

// await repeats a command until it succeeds.
func (h *host) await(t *testing.T, line string) {
	t.Helper()
	until(t, "`"+line+"` succeeds on "+h.Name, func() error {
		_, err := h.Run(line)
		return err
	})
}

// runInteractive runs a shell command line on a terminal, and types keys into it.
func (h *host) runInteractive(line, keys string) (string, error) {
	return h.enter("sh", "-c", `cd "$0" && printf "$2" | script --quiet --return --command "$1" /dev/null`,
		h.dir, line, keys)
}

// runAsReader runs a command of the manual. Those that print or ask for a join token run on a terminal,
// and get joinToken at their prompt.
func (h *host) runAsReader(line, joinToken string) (string, error) {
	switch {
	case strings.HasPrefix(line, "quorate init --join -"):
		return h.runInteractive(line, joinToken+`\n`)
	case strings.HasPrefix(line, "quorate init --invite"), strings.HasPrefix(line, initByFlags):
		return h.runInteractive(line, "")
	}
	return h.run(line)
}

func (h *host) enter(args ...string) (string, error) {
	out, err := h.Command(args...).CombinedOutput()
	return strings.ReplaceAll(string(out), "\r\n", "\n"), err
}

// until calls try until it succeeds. On a timeout it fails the test and logs the last error.
func until(t *testing.T, what string, try func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Logf("last error: %v", err)
		}
	}()
	eventually.True(t, what, 0, func() bool { err = try(); return err == nil })
}

// exitStatus returns the exit status of a command that returned err, or -1 if it did not exit.
func exitStatus(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	if err != nil {
		return -1
	}
	return 0
}
