package relay

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vipctl/traffic"
)

// TestInterruptedStopRelay treats each VIP as a group, and takes the first one back while the old
// host is resetting the clients of both. The takeover must wait for neither abort, and the other
// group's client must still be reset.
func TestInterruptedStopRelay(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{container: true}) // only an abort resets these clients
	old := r.old
	returning := old.vips()[:1]
	staying := old.vips()[1:]
	conns := r.connect(r.client, "a")
	r.move()
	r.echo(conns, "hello")

	// Hold the aborts back, as clients that do not respond would.
	started := make(chan struct{}, 2)
	resume := make(chan struct{})
	resumeAborts := sync.OnceFunc(func() { close(resume) })
	old.relay.abortConns = func(k *kernel.Kernel, link kernel.LinkInfo, conns []traffic.Conn,
		encapsulate func(netip.Addr, []byte) []byte) error {
		started <- struct{}{}
		<-resume
		return traffic.AbortConnections(k, link, conns, encapsulate)
	}
	var stops sync.WaitGroup
	defer stops.Wait()
	defer resumeAborts()
	stop := func(ctx context.Context, i int) <-chan struct{} {
		done := make(chan struct{})
		stops.Go(func() {
			defer close(done)
			if n, err := old.relay.StopRelay(ctx, old.vips()[i:i+1]); n != 1 || err != nil {
				t.Errorf("StopRelay(%s) = %d, %v; want 1 connection reset and no error", rigVIPs[i], n, err)
			}
		})
		awaitSignal(t, started, "StopRelay starts to reset the clients")
		return done
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	stayingDone := stop(t.Context(), 1)
	returningDone := stop(ctx, 0)
	interrupt()
	awaitSignal(t, returningDone, "the interrupted StopRelay returns")
	if parked := old.relay.filterParked(old.vips()); len(parked) != 1 || parked[0] != staying[0].Prefix.Addr() {
		t.Fatalf("after the interrupted StopRelay returned, the parked VIPs = %v, want only the other group's %s",
			parked, staying[0].Prefix.Addr())
	}

	must.Do(t, r.next.fence.SetUntil(rigVIPs[:1], 0))
	must.Do(t, old.fence.SetUntil(rigVIPs[:1], clock.Read().Boot+vipctl.Boottime(time.Hour)))
	must.Do(t, old.kernel.AddAddresses(returning, time.Hour))
	must.Do(t, lan.Of(old.kernel).Announce(old.link, rigVIPs[:1]))
	fresh := r.dial(r.client)[:1]
	r.expect(fresh, "a")

	resumeAborts()
	awaitSignal(t, stayingDone, "the StopRelay that was not interrupted returns")
	r.expectReset(conns[1:])
	old.relay.batches.Wait()
	r.echo(fresh, "hello")
}

// TestStopRelayIsInterruptedBeforeReset takes the VIPs back while the old host is still counting its
// connections, which takes seconds if there are very many. The takeover must not wait for that, and
// the pending reset must not hit the new connections.
func TestStopRelayIsInterruptedBeforeReset(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	old := r.old
	r.connect(r.client, "a")
	r.move()
	r.stopPolling()
	old.relay.countMu.Lock()
	finishCounting := sync.OnceFunc(old.relay.countMu.Unlock)
	defer finishCounting()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		_, _ = old.relay.StopRelay(ctx, old.vips()) // filterParked shows a failure
	}()
	awaitSignal(t, returned, "the interrupted StopRelay returns")
	if parked := old.relay.filterParked(old.vips()); len(parked) > 0 {
		t.Fatalf("after the interrupted StopRelay returned, the parked VIPs = %v, want none", parked)
	}

	must.Do(t, r.next.fence.SetUntil(rigVIPs, 0))
	r.serveVIPs(old)
	fresh := r.connect(r.client, "a")
	finishCounting()
	old.relay.batches.Wait()
	r.echo(fresh, "hello")
}

func awaitSignal(t *testing.T, signal <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-signal:
	case <-time.After(eventually.Slack):
		t.Fatalf("timed out waiting until %s", what)
	}
}
