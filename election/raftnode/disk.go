package raftnode

import (
	"cmp"
	"fmt"
	"sync"
	"time"
)

// DiskHealth describes the disk that holds the data directory. The zero value means healthy.
type DiskHealth struct {
	// StalledSince is the start time of the oldest write that has been running for longer than
	// Config.DiskStall, or zero if there is none. A leader with a hung disk remains the leader but
	// cannot commit, so another node must campaign.
	StalledSince time.Time
	// The error of the last write, such as "no space left on device"; nil if it succeeded.
	Err error
}

// Healthy reports whether the disk is healthy: writes succeed, and none is stalled.
func (h DiskHealth) Healthy() bool { return h.StalledSince.IsZero() && h.Err == nil }

// A diskMonitor times the writes in progress and records whether the last one failed.
type diskMonitor struct {
	stallThreshold time.Duration
	onChange       func(DiskHealth)    // called with mu held, which keeps the reports in order
	onSyncTime     func(time.Duration) // like onChange, for a new median of the syncs

	mu           sync.Mutex
	nextID       int
	inflight     map[int]time.Time // the start time of each write in progress
	health       DiskHealth
	writeLatency latencyRecorder // the durations of completed writes
	syncs        syncMeter
	writeErr     error // the result of the last write
	probeErr     error // the result of the last probe
}

func newDiskMonitor(stallThreshold time.Duration, onChange func(DiskHealth)) *diskMonitor {
	return &diskMonitor{
		stallThreshold: stallThreshold,
		onChange:       onChange,
		onSyncTime:     func(time.Duration) {},
		inflight:       map[int]time.Time{},
	}
}

// trackWrite runs one write for hashicorp/raft and records its latency and result.
func (m *diskMonitor) trackWrite(write func() error) error {
	return m.track(write, func(err error, elapsed time.Duration) {
		m.writeLatency.add(elapsed)
		m.writeErr = err
	})
}

// measureSyncs returns a function that calls write, which syncs the given number of times, and takes
// a sample of the sync time if write succeeds.
func (m *diskMonitor) measureSyncs(syncs int, write func() error) func() error {
	return func() error {
		began := time.Now()
		if err := write(); err != nil {
			return err
		}
		sample := time.Since(began) / time.Duration(syncs)
		m.mu.Lock()
		defer m.mu.Unlock()
		if changed := m.syncs.add(sample); changed {
			m.onSyncTime(m.syncs.median)
		}
		return nil
	}
}

// track runs write while watching for a stall, and then calls record with m.mu held.
func (m *diskMonitor) track(write func() error, record func(error, time.Duration)) error {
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
	record(err, time.Since(m.inflight[id]))
	delete(m.inflight, id)
	m.updateHealthLocked()
	return err
}

// recordFailure records the error of a disk write whose duration was not measured.
func (m *diskMonitor) recordFailure(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writeErr = err
	m.updateHealthLocked()
}

func (m *diskMonitor) isHealthy() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.health.Healthy()
}

// checkStalls updates the health after a write may have exceeded the stall threshold.
func (m *diskMonitor) checkStalls() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateHealthLocked()
}

func (m *diskMonitor) updateHealthLocked() {
	h := DiskHealth{Err: cmp.Or(m.writeErr, m.probeErr)}
	for _, start := range m.inflight {
		if time.Since(start) >= m.stallThreshold && (h.StalledSince.IsZero() || start.Before(h.StalledSince)) {
			h.StalledSince = start
		}
	}
	same := h.StalledSince.Equal(m.health.StalledSince) && fmt.Sprint(h.Err) == fmt.Sprint(m.health.Err)
	m.health = h
	if !same {
		m.onChange(h)
	}
}
