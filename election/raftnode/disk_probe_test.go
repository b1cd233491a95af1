package raftnode

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A full disk is reported even while nothing is written to the log, and so is its recovery.
func TestDiskProbe(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var told []DiskHealth
		w := newDiskMonitor(time.Second, func(h DiskHealth) { told = append(told, h) })
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go w.runProbes(ctx, dir+"/missing")
		time.Sleep(3 * probeInterval)
		synctest.Wait()
		if len(told) != 1 || told[0].Healthy() || !strings.Contains(told[0].Err.Error(), "cannot write to the disk") {
			t.Fatalf("reported %+v, want once that it takes no writes", told)
		}
		stop()
		synctest.Wait()
		go w.runProbes(t.Context(), dir)
		time.Sleep(probeInterval + 1)
		synctest.Wait()
		if len(told) != 2 || !told[1].Healthy() {
			t.Errorf("reported %+v, want that it works again", told)
		}
	})
}
