package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Usage is a sample of the resource usage of a daemon and its descendants: the total CPU time, the
// number of times that their threads were scheduled, and the current resident memory.
type Usage struct {
	CPUTime time.Duration
	Wakeups int
	Memory  int // bytes
	At      Instant
}

// CPUPercent returns the CPU usage between an earlier sample and u, as a percentage of one CPU.
func (u Usage) CPUPercent(since Usage) float64 {
	return 100 * float64(u.CPUTime-since.CPUTime) / float64(u.At.Sub(since.At))
}

// WakeupsPerSecond returns the rate of thread wakeups between an earlier sample and u. The rate is
// higher on a busy machine, because a thread is counted again after each preemption.
func (u Usage) WakeupsPerSecond(since Usage) float64 {
	return float64(u.Wakeups-since.Wakeups) / u.At.Sub(since.At).Seconds()
}

// Usage samples the resource usage of the process from /proc. The CPU time comes from each thread's
// schedstat. The total in stat is sampled on the clock tick, and overstates by a factor of two a
// program that runs for microseconds on each tick.
func (p *Process) Usage() (u Usage, err error) {
	for _, pid := range append(descendants(p.Pid()), p.Pid()) {
		if err := u.add(filepath.Join("/proc", strconv.Itoa(pid))); err != nil {
			return u, fmt.Errorf("read the resource usage of %s (pid %d): %w", p.Name, pid, err)
		}
	}
	u.At = Now()
	return u, nil
}

// add adds the usage of the process with the given /proc directory.
func (u *Usage) add(dir string) error {
	threads, err := filepath.Glob(filepath.Join(dir, "task", "*", "schedstat"))
	if err != nil {
		return err
	}
	for _, thread := range threads {
		text, err := os.ReadFile(thread)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the thread has exited
		}
		if err != nil {
			return err
		}
		var ran time.Duration
		var waited, times int
		if _, err := fmt.Sscan(string(text), &ran, &waited, &times); err != nil {
			return fmt.Errorf("parse %q from %s: %w", text, thread, err)
		}
		u.CPUTime += ran
		u.Wakeups += times
	}
	text, err := os.ReadFile(filepath.Join(dir, "statm"))
	if err != nil {
		return err
	}
	fields := strings.Fields(string(text))
	if len(fields) < 2 {
		return fmt.Errorf("%s/statm contains %q, want at least two fields", dir, text)
	}
	pages, err := strconv.Atoi(fields[1])
	u.Memory += pages * os.Getpagesize()
	return err
}
