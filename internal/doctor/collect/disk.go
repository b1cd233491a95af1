package collect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/doctor"
)

const (
	diskWrites = 9
	// Time limit of the test; writes are started only in its first half.
	diskTestTimeout = 1200 * time.Millisecond
	diskBlockSize   = 4 << 10 // in bytes; a Raft commit writes a few such blocks
	diskFile        = "doctor.tmp"
)

// diskTestSem allows one disk test at a time. A hung write cannot be interrupted, and a second test
// would only hang as well.
var diskTestSem = make(chan struct{}, 1)

// measureDisk measures the write latency in dir. Like Raft, it syncs after each block that it
// writes.
func measureDisk(ctx context.Context, dir string) doctor.Disk {
	d := doctor.Disk{Path: dir}
	ctx, cancel := context.WithTimeout(ctx, diskTestTimeout)
	defer cancel()
	start := time.Now()
	var latencies []time.Duration
	var err error
	done := make(chan struct{})
	select {
	case diskTestSem <- struct{}{}: // wait for any other disk test to finish
		go func() {
			latencies, err = timeWrites(filepath.Join(dir, diskFile))
			<-diskTestSem
			close(done)
		}()
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
		d.PendingMS = election.Millis(time.Since(start))
		return d
	}
	if err != nil {
		d.Problem = err.Error()
	}
	d.Writes = len(latencies)
	if d.Writes > 0 {
		slices.Sort(latencies)
		d.MedianMS = election.Millis(latencies[len(latencies)/2])
		d.MaxMS = election.Millis(latencies[len(latencies)-1])
	}
	return d
}

// timeWrites writes and syncs blocks to a temporary file at path, and returns the latency of each
// write.
func timeWrites(path string) (latencies []time.Duration, err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create a file to test the disk: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(path)) }()
	for start := time.Now(); len(latencies) < diskWrites && time.Since(start) < diskTestTimeout/2; {
		writeStart := time.Now()
		_, err := f.Write(make([]byte, diskBlockSize))
		if err = errors.Join(err, f.Sync()); err != nil {
			return latencies, fmt.Errorf("write the test file: %w", err)
		}
		latencies = append(latencies, time.Since(writeStart))
	}
	return latencies, nil
}
