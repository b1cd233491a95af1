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
	onChange       func(DiskHealth) // called with mu held, which keeps the reports in order

	mu           sync.Mutex
	nextID       int
	inflight     map[int]time.Time // the start time of each write in progress
	health       DiskHealth
	writeLatency latencyRecorder // the durations of completed writes
	writeErr     error           // the result of the last write
	probeErr     error           // the result of the last probe
}

func newDiskMonitor(stallThreshold time.Duration, onChange func(DiskHealth)) *diskMonitor {
	return &diskMonitor{stallThreshold: stallThreshold, onChange: onChange, inflight: map[int]time.Time{}}
}

// trackWrite runs one write for hashicorp/raft and records its latency and result.
func (m *diskMonitor) trackWrite(write func() error) error {
	return m.track(write, func(err error, elapsed time.Duration) {
		m.writeLatency.add(elapsed)
		m.writeErr = err
	})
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

// An idle cluster may not write to its log for weeks, so each node periodically probes whether its
// disk is writable. The other nodes depend on its vote if one of them fails.
const (
	probeInterval      = 5 * time.Second
	probeRetryInterval = 500 * time.Millisecond // the delay after a failed probe
	// The temporary file used to test whether the disk is writable.
	fileProbe = "room"
	// Bytes; exceeds any single growth of the Raft log file.
	probeSize = 256 << 10
)

// probeData is the data that a disk write test uses. It is never modified, so it occupies no
// physical memory.
var probeData [probeSize]byte

// runProbes probes the disk periodically until ctx is done. A hung disk can block it forever, so
// callers must not wait for it to return.
func (m *diskMonitor) runProbes(ctx context.Context, dir string) {
	probe := func() error { return probeWrite(filepath.Join(dir, fileProbe)) }
	record := func(err error, _ time.Duration) { m.probeErr = err }
	for pause := probeInterval; syncx.Sleep(ctx, pause); {
		pause = syncx.AlignedDelay(probeInterval)
		if err := m.track(probe, record); err != nil {
			pause = probeRetryInterval
		}
	}
}

// probeWrite returns an error if the disk does not accept writes. The file is truncated before the
// sync, so only one byte is physically written.
func probeWrite(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(probeData[:])
	err = cmp.Or(err, f.Truncate(1), f.Sync())
	return cmp.Or(err, f.Close(), os.Remove(path))
}
