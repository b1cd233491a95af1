package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// bootScript turns this machine's Debian installation into a separate host without systemd. Changes
// to /etc, /usr and /var go to in-memory overlays. The shell keeps running as the init process and
// reaps orphans.
const bootScript = `set -e
cd "$0"
mount -t tmpfs host .
cd "$0"
for d in etc usr var; do
	mkdir $d .$d
	mount -t overlay -o lowerdir=/$d,upperdir=$0/$d,workdir=$0/.$d overlay /$d
done
mount -t tmpfs run /run
mkdir -m 1777 /run/lock
rm -rf /etc/quorate /var/lib/quorate
rm -f /var/lib/man-db/auto-update # keeps dpkg from indexing all manual pages, which is slow
hostname "$1"
touch "$2"
while sleep 1d; do :; done`

// A System is a host with its own mount, PID and UTS namespaces, so that its programs see separate
// files, processes and a separate host name.
type System struct {
	*Host
	enter []string // the command that runs its arguments inside the system
}

// Boot gives the host its own files, processes and host name. Closing the lab discards them.
func (h *Host) Boot(ctx context.Context) (*System, error) {
	own := filepath.Join(h.lab.dir, h.Name)
	up := filepath.Join(h.lab.dir, h.Name+".up")
	if err := os.Mkdir(own, 0o755); err != nil {
		return nil, fmt.Errorf("boot %s: %w", h.Name, err)
	}
	p, err := h.Start(Command{
		Name: "init",
		Args: []string{"unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc",
			"sh", "-c", bootScript, own, h.Name, up},
	})
	if err != nil {
		return nil, err
	}
	isUp := func() bool {
		_, err := os.Stat(up)
		return err == nil
	}
	if err := h.awaitBoot(ctx, p, isUp); err != nil {
		return nil, err
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Pid()))
	if err != nil {
		return nil, fmt.Errorf("boot %s: %w", h.Name, err)
	}
	initPID := strings.TrimSpace(string(b))
	return &System{h, []string{"nsenter", "--target", initPID, "--mount", "--uts", "--pid", "--net"}}, nil
}

// awaitBoot waits until isUp reports true. p is the process that boots the host.
func (h *Host) awaitBoot(ctx context.Context, p *Process, isUp func() bool) error {
	for deadline := Now().Add(eventually.Slack); !isUp(); {
		if !p.Running() || Now() > deadline {
			log, _ := os.ReadFile(p.Log)
			return fmt.Errorf("boot %s: the boot script exited or timed out: %s", h.Name, log)
		}
		if err := Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// Command returns a command that runs the given program and arguments inside the system.
func (s *System) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(s.enter[0], slices.Concat(s.enter[1:], args)...)
	cmd.Env = append(os.Environ(), "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "TERM=xterm")
	return cmd
}

// Run runs a shell command line inside the system and returns its combined output.
func (s *System) Run(line string) (string, error) {
	out, err := s.Command("sh", "-c", line).CombinedOutput()
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s# %s: %w: %s", s.Name, line, err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}
