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
	diskTime   = 1200 * time.Millisecond // how long to wait for the writes; none begins in the second half
	diskBlock  = 4 << 10                 // in bytes; a commit of Raft writes a few such blocks
	diskFile   = "doctor.tmp"
)

// trying is full during the writes. If one hangs, it cannot be ended, and another one would only hang too.
var trying = make(chan struct{}, 1)

// tryDisk writes as Raft does: a block at a time, and then it waits until the block is on the disk.
func tryDisk(ctx context.Context, dir string) doctor.Disk {
	d := doctor.Disk{Path: dir}
	ctx, cancel := context.WithTimeout(ctx, diskTime)
	defer cancel()
	begun := time.Now()
	var took []time.Duration
	var err error
	ended := make(chan struct{})
	select {
	case trying <- struct{}{}: // another doctor may have been at it
		go func() {
			took, err = writes(filepath.Join(dir, diskFile))
			<-trying
			close(ended)
		}()
	case <-ctx.Done():
	}
	select {
	case <-ended:
	case <-ctx.Done():
		d.PendingMS = election.Millis(time.Since(begun))
		return d
	}
	if err != nil {
		d.Problem = err.Error()
	}
	if d.Writes = len(took); d.Writes > 0 {
		slices.Sort(took)
		d.MedianMS, d.WorstMS = election.Millis(took[len(took)/2]), election.Millis(took[len(took)-1])
	}
	return d
}

// writes returns how long each write took.
func writes(path string) (took []time.Duration, err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("make a file to try the disk with: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(path)) }()
	for begun := time.Now(); len(took) < diskWrites && time.Since(begun) < diskTime/2; {
		at := time.Now()
		_, err := f.Write(make([]byte, diskBlock))
		if err = errors.Join(err, f.Sync()); err != nil {
			return took, fmt.Errorf("write to it: %w", err)
		}
		took = append(took, time.Since(at))
	}
	return took, nil
}
