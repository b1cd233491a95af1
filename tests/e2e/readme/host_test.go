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

// A host is one of a newcomer's.
type host struct {
	*lab.System
	folder string // where commands are typed
}

// shrinkPackageDatabase reduces the host's private dpkg database to the package's one dependency.
// Otherwise every run of dpkg takes seconds to read the file lists of the whole machine.
const shrinkPackageDatabase = `cd /var/lib/dpkg && dpkg-query -s passwd >status.new && mv status.new status && : >triggers/File`

func newHost(t *testing.T, l *lab.Lab, n int, folder string) *host {
	t.Helper()
	h := must.Get(l.AddHost(fmt.Sprintf("n%d", n), n))(t)
	s := must.Get(h.Boot(t.Context()))(t)
	must.Get(s.Run(shrinkPackageDatabase))(t)
	return &host{s, folder}
}

// run has a shell there run a line, and returns what it printed.
func (h *host) run(line string) (string, error) {
	return h.enter("sh", "-c", "cd "+h.folder+" && "+line)
}

// typed runs a line on a terminal there, on which somebody types.
func (h *host) typed(line, keys string) (string, error) {
	return h.enter("sh", "-c", `cd "$0" && printf "$2" | script --quiet --return --command "$1" /dev/null`, h.folder,
		line, keys)
}

func (h *host) enter(args ...string) (string, error) {
	out, err := h.Command(args...).CombinedOutput()
	return strings.ReplaceAll(string(out), "\r\n", "\n"), err
}

// until tries again until there is no error.
func until(t *testing.T, what string, try func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Log(err)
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
