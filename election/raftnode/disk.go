package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/syncx"
)

// DiskHealth describes the disk under data_dir. The zero value means that it works well.
type DiskHealth struct {
	// StalledSince is when the oldest write began that has taken longer than Config.DiskStall. It is zero if there is none. A
	// leader whose disk hangs stays the leader and can commit nothing, so another node must campaign.
	StalledSince time.Time
	Err          error // the error of the last write, such as "no space left on device"; nil if it succeeded
}

// Well reports whether writes succeed in time.
func (h DiskHealth) Well() bool { return h.StalledSince.IsZero() && h.Err == nil }

// A diskWatch times the writes in progress, and remembers whether the last one failed.
type diskWatch struct {
	limit  time.Duration
	report func(DiskHealth) // called under the lock, so that order is kept

	mu    sync.Mutex
	next  int
	began map[int]time.Time // when each write in progress began
	now   DiskHealth
	took  latency // how long the others took
	last  error   // of the last write
	room  error   // why there was no room when it was last looked for
}

func newDiskWatch(limit time.Duration, report func(DiskHealth)) *diskWatch {
	return &diskWatch{limit: limit, report: report, began: map[int]time.Time{}}
}

// do runs one write of the library.
func (w *diskWatch) do(write func() error) error {
	return w.run(write, func(err error, took time.Duration) {
		w.took.add(took)
		w.last = err
	})
}

// run runs one write, and notes its result under the lock.
func (w *diskWatch) run(write func() error, note func(error, time.Duration)) error {
	w.mu.Lock()
	id := w.next
	w.next++
	w.began[id] = time.Now()
	w.mu.Unlock()
	late := time.AfterFunc(w.limit, w.check)
	err := write()
	late.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	note(err, time.Since(w.began[id]))
	delete(w.began, id)
	w.judge()
	return err
}

// failed notes a failed write that was not timed.
func (w *diskWatch) failed(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = err
	w.judge()
}

// check looks for writes that take too long.
func (w *diskWatch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.judge()
}

func (w *diskWatch) judge() {
	h := DiskHealth{Err: cmp.Or(w.last, w.room)}
	for _, at := range w.began {
		if time.Since(at) >= w.limit && (h.StalledSince.IsZero() || at.Before(h.StalledSince)) {
			h.StalledSince = at
		}
	}
	same := h.StalledSince.Equal(w.now.StalledSince) && fmt.Sprint(h.Err) == fmt.Sprint(w.now.Err)
	w.now = h
	if !same {
		w.report(h)
	}
}

// Nothing is written to the log of an idle cluster, sometimes for weeks. So a node looks now and then whether it could write. The others count
// on its vote for when one of them fails.
const (
	tryEvery = 5 * time.Second
	tryAgain = 500 * time.Millisecond // when there was no room
	fileTry  = "room"                 // is written for that, and removed
	tryRoom  = 256 << 10              // bytes: more than the log grows by at once
)

// zeros is what is written. Nobody changes it, so it takes no memory.
var zeros [tryRoom]byte

// tryOut tries the disk until ctx ends. A disk that hangs may keep it for ever, so nobody may wait for it.
func (w *diskWatch) tryOut(ctx context.Context, dir string) {
	for pause := tryEvery; syncx.After(ctx, pause); {
		pause = syncx.Soon(tryEvery)
		if w.run(func() error { return tryWrite(filepath.Join(dir, fileTry)) }, func(err error, _ time.Duration) { w.room = err }) != nil {
			pause = tryAgain
		}
	}
}

// tryWrite reports why the disk takes no writes. Only a single byte gets as far as the disk itself.
func tryWrite(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err == nil {
		_, err = f.Write(zeros[:])
		err = cmp.Or(err, f.Truncate(1), f.Sync())
		err = cmp.Or(err, f.Close(), os.Remove(path))
	}
	if err != nil {
		return fmt.Errorf("the disk under data_dir takes no writes: %w", err)
	}
	return nil
}
