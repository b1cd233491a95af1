package raftnode

import (
	"time"

	"github.com/quorate/quorate/internal/diskhealth"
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
func (h DiskHealth) Healthy() bool { return diskhealth.Health(h).Problem() == nil }

func newDiskMonitor(stallThreshold time.Duration, onChange func(DiskHealth)) *diskhealth.Monitor {
	m := diskhealth.NewMonitor(stallThreshold)
	m.OnChange = func(h diskhealth.Health) { onChange(DiskHealth(h)) }
	return m
}

// unwatchedDisk returns the monitor for stores that no running node uses.
func unwatchedDisk() *diskhealth.Monitor {
	return newDiskMonitor(defaultDiskStall, func(DiskHealth) {})
}
