package scenarios

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestPausedOwnerKeepsConnections pauses the owner of a group with keep_connections_on_failover
// until it has been replaced. Its IPv4 and IPv6 connections must continue when it returns, and
// there must never be two owners.
func TestPausedOwnerKeepsConnections(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{
		IPv6:           true,
		Lease:          lab.DefaultLease,
		ExtraGroupKeys: "keep_connections_on_failover: 1m",
	})
	for _, tt := range []struct {
		name       string
		movedFirst bool // the owner got the group in a planned move just before
		isolated   bool // the whole host is paused, and not only its daemon
	}{
		{name: "the host is paused", isolated: true},
		{name: "the daemon stalls after a planned move", movedFirst: true},
	} {
		attempt := func(t *testing.T, w *stallWatch) error {
			if old := ownerOf(t, c); tt.movedFirst {
				must.Do(t, old.Move(t.Context(), c.OtherNode(old)))
				waitHealthy(t, c)
			}
			waitUntil(t, "no earlier owner has connections", 5*time.Second, func() bool {
				return !anyKeepsConnections(t, c)
			})
			paused := ownerOf(t, c)
			streams, err := c.StartStreams(10, 100, 100*time.Millisecond)
			if err != nil {
				return fmt.Errorf("connect to the VIP: %w", err)
			}
			defer func() { _ = streams.Close() }()
			w.expectLoss(paused)
			if tt.isolated {
				must.Do(t, paused.Host.Isolate())
			}
			must.Do(t, paused.Process().Freeze())
			waitHealthy(t, c.Without(paused))
			must.Do(t, paused.Host.ClearLoss())
			must.Do(t, paused.Process().Thaw())
			echoed := streams.BytesEchoed.Load()
			waitUntil(t, "the paused owner's connections transfer more data or fail", 20*time.Second, func() bool {
				return streams.BytesEchoed.Load() > echoed+20*10*100 || streams.NumFailed() > 0
			})
			if err := streams.Close(); err != nil {
				return fmt.Errorf("%d of the paused owner's 20 connections broke, want none: %.300v",
					len(streams.Errors), err)
			}
			return nil
		}
		t.Run(tt.name, func(t *testing.T) {
			// Load can also delay the relay until a connection is reset, without a trace in the
			// logs.
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
				if err := repeatOnStall(t, c, func(w *stallWatch) error { return attempt(t, w) }); err != nil {
					retry("%v", err)
				}
			})
		})
	}
	t.Run("an earlier owner still has connections", func(t *testing.T) {
		eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { pauseAfterDrain(t, c, retry) })
	})
}

// pauseAfterDrain pauses the owner while its drained predecessor still has connections. The third
// node relays for only one host, so the paused owner's connections must be reset rather than hang,
// and those of the drained node must continue.
func pauseAfterDrain(t *testing.T, c *lab.Cluster, retry eventually.RetryFunc) {
	waitHealthy(t, c)
	drained := ownerOf(t, c)
	kept, err := c.StartStreams(2, 100, 20*time.Millisecond)
	if err != nil {
		retry("connect to the VIP: %v", err)
		return
	}
	defer func() { _ = kept.Close() }()
	mustCLI(t, c, c.OtherNode(drained), "drain", drained.Name)
	defer mustCLI(t, c, drained, "undrain", drained.Name)
	waitHealthy(t, c)
	paused := ownerOf(t, c)
	lost, err := c.StartStreams(2, 100, 20*time.Millisecond)
	if err != nil {
		retry("connect to the VIP: %v", err)
		return
	}
	const numStreams = 4 // two each for IPv4 and IPv6
	echoesMore := func(s *lab.TCPStreams, blocks int64) func() bool {
		want := s.BytesEchoed.Load() + numStreams*blocks*100
		return func() bool { return s.BytesEchoed.Load() > want }
	}
	must.Do(t, paused.Host.Isolate())
	must.Do(t, paused.Process().Freeze())
	onOtherHost := echoesMore(lost, 10) // the group had moved again before they were opened
	waitUntil(t, "the paused owner's connections are closed", 5*time.Second, func() bool {
		return lost.NumFailed() == numStreams || onOtherHost()
	})
	must.Do(t, paused.Host.ClearLoss())
	must.Do(t, paused.Process().Thaw())
	if err := lost.Close(); len(lost.Errors) < numStreams || !errors.Is(err, syscall.ECONNRESET) {
		retry("%d of the paused owner's %d connections ended, with %.300v; want all to be reset",
			len(lost.Errors), numStreams, err)
	}
	waitHealthy(t, c)
	continued := echoesMore(kept, 10)
	waitUntil(t, "the drained node's connections continue", 20*time.Second, func() bool {
		return continued() || kept.NumFailed() > 0
	})
	if err := kept.Close(); err != nil {
		retry("connections of the drained node broke, want all to continue: %.300v", err)
	}
}

// anyKeepsConnections reports whether a previous owner of the group still has connections.
func anyKeepsConnections(t *testing.T, c *lab.Cluster) bool {
	t.Helper()
	for _, n := range c.Nodes {
		if groupOf(t, n).OldConnections != nil {
			return true
		}
	}
	return false
}
