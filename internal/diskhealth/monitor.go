// Package diskhealth watches the disk on which a voter stores its votes. A node and a shared witness
// both use it to learn whether they could vote now, and how long that would take.
package diskhealth

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/syncx"
)

// Health describes a disk. The zero value means healthy.
type Health struct {
	// StalledSince is the start time of the oldest write that has been running for longer than the
	// stall threshold, or zero if there is none.
	StalledSince time.Time
	// Err is the error of the last write or probe, such as "no space left on device".
	Err error
}

// Problem returns why the disk cannot store a vote, or nil if the disk is healthy.
func (h Health) Problem() error {
	if h.Err == nil && !h.StalledSince.IsZero() {
		return fmt.Errorf("a write has been pending since %s", h.StalledSince.Format(time.TimeOnly))
	}
	return h.Err
}

// A Monitor times the writes to one disk, and records whether the last one failed. It is safe for
// concurrent use.
type Monitor struct {
	// OnChange and OnSyncTime receive each new result of Health and SyncTime. They may be replaced
	// before the first write. They are called with a lock held, which keeps the reports in order, so
	// they must not block or call the monitor.
	OnChange   func(Health)
	OnSyncTime func(time.Duration)

	stallThreshold time.Duration
	writeFailed    syncx.Signal // wakes RunProbes

	mu       sync.Mutex
	nextID   int
	inflight map[int]time.Time // the start time of each write in progress
	health   Health
	syncs    syncMeter
	writeErr error // the result of the last write
	probeErr error // the result of the last probe
}

// NewMonitor returns a Monitor for which a write counts as stalled after stallThreshold.
func NewMonitor(stallThreshold time.Duration) *Monitor {
	return &Monitor{
		OnChange:       func(Health) {},
		OnSyncTime:     func(time.Duration) {},
		stallThreshold: stallThreshold,
		writeFailed:    syncx.NewSignal(),
		inflight:       map[int]time.Time{},
	}
}

// Health returns the current health of the disk.
func (m *Monitor) Health() Health {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.health
}

// SyncTime returns the median duration of the recent syncs in whole milliseconds, or zero if there
// have been too few.
func (m *Monitor) SyncTime() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncs.median
}

// TrackWrite runs one write while watching for a stall, and records its result.
func (m *Monitor) TrackWrite(write func() error) error { return m.track(write, m.recordWriteLocked) }

// RecordFailure records the error of a write that did not run under TrackWrite.
func (m *Monitor) RecordFailure(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recordWriteLocked(err)
	m.updateHealthLocked()
}

func (m *Monitor) recordWriteLocked(err error) {
	m.writeErr = err
	if err != nil {
		m.writeFailed.Notify()
	}
}

// RecordSyncs takes a sample of the sync time from a successful write that synced the given number
// of times.
func (m *Monitor) RecordSyncs(syncs int, elapsed time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if changed := m.syncs.add(elapsed / time.Duration(syncs)); changed {
		m.OnSyncTime(m.syncs.median)
	}
}

// track runs write while watching for a stall, and then calls record with m.mu held.
func (m *Monitor) track(write func() error, record func(error)) error {
	m.mu.Lock()
	id := m.nextID
	m.nextID++
	m.inflight[id] = time.Now()
	m.mu.Unlock()
	stallTimer := time.AfterFunc(m.stallThreshold, m.checkStalls)
	err := write()
	stallTimer.Stop()
	m.mu.Lock()
	defer m.mu.Unlock()
	record(err)
	delete(m.inflight, id)
	m.updateHealthLocked()
	return err
}

// checkStalls updates the health after a write may have exceeded the stall threshold.
func (m *Monitor) checkStalls() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateHealthLocked()
}

func (m *Monitor) updateHealthLocked() {
	h := Health{Err: cmp.Or(m.writeErr, m.probeErr)}
	for _, start := range m.inflight {
		if time.Since(start) >= m.stallThreshold && (h.StalledSince.IsZero() || start.Before(h.StalledSince)) {
			h.StalledSince = start
		}
	}
	same := h.StalledSince.Equal(m.health.StalledSince) && fmt.Sprint(h.Err) == fmt.Sprint(m.health.Err)
	m.health = h
	if !same {
		m.OnChange(h)
	}
}
