package raftnode

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A full disk is reported even while nothing is written to the log, and so is its recovery.
func TestDiskProbe(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var reports []DiskHealth
		m := newDiskMonitor(time.Second, func(h DiskHealth) { reports = append(reports, h) })
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go m.runProbes(ctx, dir+"/missing")
		time.Sleep(3 * probeInterval)
		synctest.Wait()
		// The error is only the cause. The node's status puts its own summary in front of it.
		want := "open " + dir + "/missing/" + fileProbe + ": no such file or directory"
		if len(reports) != 1 || reports[0].Err == nil || reports[0].Err.Error() != want {
			t.Fatalf("disk health reports after failed probes = %+v, want one with the error %q", reports, want)
		}
		stop()
		synctest.Wait()
		go m.runProbes(t.Context(), dir)
		time.Sleep(probeInterval + 1)
		synctest.Wait()
		if len(reports) != 2 || !reports[1].Healthy() {
			t.Errorf("disk health reports after a successful probe = %+v, want a second one that is healthy", reports)
		}
	})
}
