package readme

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A host is a fresh machine on which the tests follow the documentation.
type host struct {
	*lab.System
	dir string // the working directory of commands
}

// shrinkPackageDatabase reduces the host's private dpkg database to the package's one dependency.
// Otherwise every run of dpkg takes seconds to read the file lists of the whole machine.
const shrinkPackageDatabase = `cd /var/lib/dpkg && dpkg-query -s passwd >status.new && mv status.new status && : >triggers/File`

func newHost(t *testing.T, l *lab.Lab, n int, dir string) *host {
	t.Helper()
	h := must.Get(l.AddHost(fmt.Sprintf("n%d", n), n))(t)
	s := must.Get(h.Boot(t.Context()))(t)
	must.Get(s.Run(shrinkPackageDatabase))(t)
	// Container images have a policy that forbids packages to restart services. Servers have none.
	must.Get(s.Run("rm -f /usr/sbin/policy-rc.d"))(t)
	return &host{s, dir}
}

// run runs a shell command line on the host, and returns its output.
func (h *host) run(line string) (string, error) {
	return h.enter("sh", "-c", "cd "+h.dir+" && "+line)
}

// runInteractive runs a shell command line on a terminal, and types keys into it.
func (h *host) runInteractive(line, keys string) (string, error) {
	return h.enter("sh", "-c", `cd "$0" && printf "$2" | script --quiet --return --command "$1" /dev/null`,
		h.dir, line, keys)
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
