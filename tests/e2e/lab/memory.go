package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrNoMemoryCgroups indicates that memory cgroups cannot be created on this machine.
var ErrNoMemoryCgroups = errors.New("this machine cannot create memory cgroups")

// A MemoryCgroup is a control group with a memory limit. It uses cgroup v1 or v2, whichever the
// machine has. The kernel kills processes in the cgroup if they exceed the limit.
type MemoryCgroup struct {
	cgroup
	limitFile, usageFile, eventsFile string // file names within dir
}

// NewMemoryCgroup creates a cgroup without a limit. Closing the lab removes it. The error wraps
// [ErrNoMemoryCgroups] if the machine does not provide memory cgroups.
func (l *Lab) NewMemoryCgroup(name string) (*MemoryCgroup, error) {
	g := &MemoryCgroup{
		limitFile:  "memory.limit_in_bytes",
		usageFile:  "memory.usage_in_bytes",
		eventsFile: "memory.failcnt",
	}
	root := "/sys/fs/cgroup/memory"
	if _, err := os.Stat(filepath.Join(root, g.limitFile)); err != nil {
		root = "/sys/fs/cgroup"
		g.limitFile = "memory.max"
		g.usageFile = "memory.current"
		g.eventsFile = "memory.events"
		// The write fails if the controller is already enabled or may not be enabled. The check for
		// the limit file below is what matters.
		_ = os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte("+memory"), 0)
	}
	g.dir = filepath.Join(root, l.id+"-"+name)
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoMemoryCgroups, err)
	}
	l.addFinalizer(g.remove)
	if _, err := os.Stat(filepath.Join(g.dir, g.limitFile)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoMemoryCgroups, err)
	}
	return g, nil
}

// LimitHeadroom sets the cgroup's limit to its current usage plus the given number of bytes.
func (g *MemoryCgroup) LimitHeadroom(bytes int) error {
	b, err := os.ReadFile(filepath.Join(g.dir, g.usageFile))
	if err != nil {
		return fmt.Errorf("read the usage of a memory cgroup: %w", err)
	}
	used, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return fmt.Errorf("parse the usage of a memory cgroup: %w", err)
	}
	return g.setLimit(used + bytes)
}

// RemoveLimit removes the memory limit.
func (g *MemoryCgroup) RemoveLimit() error { return g.setLimit(-1) }

// setLimit sets the limit in bytes. A negative value removes the limit.
func (g *MemoryCgroup) setLimit(limit int) error {
	text := strconv.Itoa(limit)
	if limit < 0 && g.limitFile == "memory.max" {
		text = "max"
	}
	if err := os.WriteFile(filepath.Join(g.dir, g.limitFile), []byte(text), 0); err != nil {
		return fmt.Errorf("set the limit of a memory cgroup: %w", err)
	}
	return nil
}

// LimitHits returns how many times the cgroup has reached its limit since it was created.
func (g *MemoryCgroup) LimitHits() (int, error) {
	b, err := os.ReadFile(filepath.Join(g.dir, g.eventsFile))
	if err != nil {
		return 0, fmt.Errorf("read the limit hits of a memory cgroup: %w", err)
	}
	text := string(b) // v1 has a single number; v2 has lines of keys and values
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, "max "); ok {
			text = rest
		}
	}
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return 0, fmt.Errorf("parse the limit hits of a memory cgroup: %w", err)
	}
	return n, nil
}

// rereadCommand returns a command that reads a file in an endless loop. If the file is larger than
// the cgroup's headroom, the kernel constantly reclaims memory from the cgroup.
func rereadCommand(path string) []string {
	return []string{"sh", "-c", `while :; do cat "$0" > /dev/null; done`, path}
}

// createUncachedFile writes a file of the given size and evicts it from the page cache, so that its
// pages are charged to the cgroup of the first reader.
func createUncachedFile(path string, size int) error {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("create an uncached file: %w", err)
	}
	defer func() { _ = f.Close() }()
	block := make([]byte, 1<<20)
	for left := size; err == nil && left > 0; left -= len(block) {
		_, err = f.Write(block)
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}
	if err != nil {
		return fmt.Errorf("write an uncached file: %w", err)
	}
	return nil
}

// memoryHogCommand returns a command that allocates memory without limit.
func memoryHogCommand() []string {
	return []string{"tail", "/dev/zero"} // tail buffers its input while waiting for a newline
}

// preferForOOMKill makes the process the OOM killer's first choice.
func (p *Process) preferForOOMKill() error {
	if err := os.WriteFile(p.procPath("oom_score_adj"), []byte("1000"), 0); err != nil {
		return fmt.Errorf("set oom_score_adj of %s: %w", p.Name, err)
	}
	return nil
}
