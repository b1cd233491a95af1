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
type diskMonitor struct {
	stallThreshold time.Duration
	onChange       func(DiskHealth) // called under the lock, so that order is kept

	mu           sync.Mutex
	nextID       int
	inflight     map[int]time.Time // when each write in progress began
	health       DiskHealth
	writeLatency latencyRecorder // how long the others took
	writeErr     error           // of the last write
	probeErr     error           // why there was no room when it was last looked for
}

func newDiskMonitor(stallThreshold time.Duration, onChange func(DiskHealth)) *diskMonitor {
	return &diskMonitor{stallThreshold: stallThreshold, onChange: onChange, inflight: map[int]time.Time{}}
}

// do runs one write of the library.
func (w *diskMonitor) trackWrite(write func() error) error {
	return w.track(write, func(err error, elapsed time.Duration) {
		w.writeLatency.add(elapsed)
		w.writeErr = err
	})
}

// run runs one write, and notes its result under the lock.
func (w *diskMonitor) track(write func() error, record func(error, time.Duration)) error {
	w.mu.Lock()
	id := w.nextID
	w.nextID++
	w.inflight[id] = time.Now()
	w.mu.Unlock()
	stallTimer := time.AfterFunc(w.stallThreshold, w.checkStalls)
	err := write()
	stallTimer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	record(err, time.Since(w.inflight[id]))
	delete(w.inflight, id)
	w.updateHealthLocked()
	return err
}

// failed notes a failed write that was not timed.
func (w *diskMonitor) recordFailure(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeErr = err
	w.updateHealthLocked()
}

// check looks for writes that take too long.
func (w *diskMonitor) checkStalls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.updateHealthLocked()
}

func (w *diskMonitor) updateHealthLocked() {
	h := DiskHealth{Err: cmp.Or(w.writeErr, w.probeErr)}
	for _, start := range w.inflight {
		if time.Since(start) >= w.stallThreshold && (h.StalledSince.IsZero() || start.Before(h.StalledSince)) {
			h.StalledSince = start
		}
	}
	same := h.StalledSince.Equal(w.health.StalledSince) && fmt.Sprint(h.Err) == fmt.Sprint(w.health.Err)
	w.health = h
	if !same {
		w.onChange(h)
	}
}

// Nothing is written to the log of an idle cluster, sometimes for weeks. So a node looks now and then whether it could write. The others count
// on its vote for when one of them fails.
const (
	probeInterval      = 5 * time.Second
	probeRetryInterval = 500 * time.Millisecond // when there was no room
	fileProbe          = "room"                 // is written for that, and removed
	probeSize          = 256 << 10              // bytes: more than the log grows by at once
)

// zeros is what is written. Nobody changes it, so it takes no memory.
var probeData [probeSize]byte

// tryOut tries the disk until ctx ends. A disk that hangs may keep it for ever, so nobody may wait for it.
func (w *diskMonitor) runProbes(ctx context.Context, dir string) {
	for pause := probeInterval; syncx.Sleep(ctx, pause); {
		pause = syncx.AlignedDelay(probeInterval)
		if w.track(func() error { return probeWrite(filepath.Join(dir, fileProbe)) }, func(err error, _ time.Duration) { w.probeErr = err }) != nil {
			pause = probeRetryInterval
		}
	}
}

// tryWrite reports why the disk takes no writes. Only a single byte gets as far as the disk itself.
func probeWrite(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err == nil {
		_, err = f.Write(probeData[:])
		err = cmp.Or(err, f.Truncate(1), f.Sync())
		err = cmp.Or(err, f.Close(), os.Remove(path))
	}
	if err != nil {
		return fmt.Errorf("the disk under data_dir takes no writes: %w", err)
	}
	return nil
}
