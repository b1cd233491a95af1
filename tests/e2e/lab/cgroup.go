package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// A cgroup is a control group of any controller.
type cgroup struct{ dir string }

// remove deletes the cgroup. It retries, because the kernel can take a moment to notice that the
// last process has exited.
func (g *cgroup) remove() error {
	deadline := Now().Add(5 * time.Second)
	for {
		err := unix.Rmdir(g.dir)
		if err == nil || errors.Is(err, unix.ENOENT) {
			return nil
		}
		if Now() > deadline {
			return fmt.Errorf("remove cgroup %s: %w", g.dir, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// wrap returns a command line that joins the cgroup and then executes args.
func (g *cgroup) wrap(args []string) []string {
	return append([]string{"sh", "-c", `echo $$ > "$0" && exec "$@"`, filepath.Join(g.dir, "cgroup.procs")}, args...)
}

// removeTree deletes the cgroup and all cgroups below it.
func (g *cgroup) removeTree() error {
	entries, _ := os.ReadDir(g.dir) // remove reports any error that matters
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		child := cgroup{filepath.Join(g.dir, e.Name())}
		if err := child.removeTree(); err != nil {
			return err
		}
	}
	return g.remove()
}

// cgroup2Root returns the mount point of the cgroup v2 hierarchy.
func cgroup2Root() (string, error) {
	dirs := []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"}
	for _, dir := range dirs {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC {
			return dir, nil
		}
	}
	return "", fmt.Errorf("hosts with systemd need cgroup v2: mount it on one of %q", dirs)
}

// cleanUpStaleCgroups removes the cgroups that killed test runs have left in the v2 hierarchy.
func cleanUpStaleCgroups() error {
	root, err := cgroup2Root()
	if err != nil {
		return nil // no run can have created one
	}
	entries, err := os.ReadDir(root)
	for _, e := range entries {
		if pid, ok := creatorPID(e.Name()); ok && !isAlive(pid) {
			stale := cgroup{filepath.Join(root, e.Name())}
			err = errors.Join(err, stale.removeTree())
		}
	}
	return err
}
