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

// Usage is what a daemon and its children have taken: processor time in all, how often a thread of theirs was given a processor for it, and
// memory now.
type Usage struct {
	CPUTime time.Duration
	Wakeups int
	Memory  int // bytes
	At      Instant
}

// Share is how much of one processor, in percent, was taken from an earlier reading to this one.
func (u Usage) CPUPercent(since Usage) float64 {
	return 100 * float64(u.CPUTime-since.CPUTime) / float64(u.At.Sub(since.At))
}

// Wakes is how often in a second a thread was woken from an earlier reading to this one. On a busy machine it is more, since a thread that had to
// make room counts once more.
func (u Usage) WakeupsPerSecond(since Usage) float64 {
	return float64(u.Wakeups-since.Wakeups) / u.At.Sub(since.At).Seconds()
}

// Usage reads it from /proc. The processor time is what the scheduler has measured for each
// thread: the sum in stat is sampled, and a program that runs for microseconds at a time on
// the clock's tick looks twice as busy in it.
func (p *Process) Usage() (u Usage, err error) {
	for _, pid := range append(descendants(p.Pid()), p.Pid()) {
		if err := u.add(filepath.Join("/proc", strconv.Itoa(pid))); err != nil {
			return u, fmt.Errorf("read what %s (pid %d) takes: %w", p.Name, pid, err)
		}
	}
	u.At = Now()
	return u, nil
}

// add adds one process.
func (u *Usage) add(dir string) error {
	threads, err := filepath.Glob(filepath.Join(dir, "task", "*", "schedstat"))
	if err != nil {
		return err
	}
	for _, thread := range threads {
		text, err := os.ReadFile(thread)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it has ended
		}
		if err != nil {
			return err
		}
		var ran time.Duration
		var waited, times int
		if _, err := fmt.Sscan(string(text), &ran, &waited, &times); err != nil {
			return fmt.Errorf("%s has %q: %w", thread, text, err)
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
		return fmt.Errorf("%s/statm has %q", dir, text)
	}
	pages, err := strconv.Atoi(fields[1])
	u.Memory += pages * os.Getpagesize()
	return err
}
