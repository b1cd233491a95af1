package lanwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
)

// A fakeHelloSocket is a device on which another node hears this one, as long as that node is there.
type fakeHelloSocket struct {
	mu     sync.Mutex
	said   []time.Time
	there  bool
	closed int
}

// hellos returns the hellos that were sent so far.
func (g *fakeHelloSocket) hellos() []time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.said)
}

func (g *fakeHelloSocket) Broadcast(hello.Hello) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.said = append(g.said, time.Now())
	return nil
}

func (g *fakeHelloSocket) Poll(take func(time.Duration, hello.Hello)) (bool, error) {
	g.mu.Lock()
	there := g.there
	g.mu.Unlock()
	if there {
		take(0, hello.Hello{Cluster: 9, From: 2, Hears: []hello.Tag{1}})
	}
	return false, nil
}

func (g *fakeHelloSocket) MACOf(hello.Tag) net.HardwareAddr { return nil }

func (g *fakeHelloSocket) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed++
	return nil
}

// leave removes the other node, so that nobody hears this one any more.
func (g *fakeHelloSocket) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.there = false
}

// greeting runs the hellos of a node with one device in virtual time.
func greeting(t *testing.T, f *fakeLAN, test func(w *Watcher, told func() []hello.State)) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var told []hello.State
		tell := func(ev core.Event) {
			mu.Lock()
			defer mu.Unlock()
			told = append(told, ev.(core.HelloResult).State)
		}
		began := time.Now()
		w := newWatcher(f, func() fsm.Document { return fsm.Document{} }, tell, slog.New(slog.DiscardHandler))
		w.now = func() election.Instant { return election.Instant(time.Hour + time.Since(began)) }
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- w.RunHellos(ctx) }()
		synctest.Wait()
		w.SetHelloLinks(core.SetHelloLinks{
			Cluster: 9,
			Self:    1,
			Nodes:   []hello.Tag{1, 2},
			Links: []core.HelloLink{
				{
					Link:     "eth1",
					Gen:      1,
					HasPeers: true,
					Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
				},
			},
		})
		synctest.Wait()
		test(w, func() []hello.State {
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(told)
		})
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func TestHellos(t *testing.T) {
	g := &fakeHelloSocket{there: true}
	f := &fakeLAN{greeter: g, watched: map[string]int{}}
	f.table.Neighbours = []vipctl.Neighbour{{Addr: netip.MustParseAddr("10.0.0.7"), MAC: vipctl.MAC{2}}}
	greeting(t, f, func(w *Watcher, told func() []hello.State) {
		time.Sleep(10*time.Second + time.Millisecond)
		if n := len(g.hellos()); n < 9 || n > 11 {
			t.Errorf("%d hellos in 10 s", n)
		}
		if got := told(); !slices.Equal(got, []hello.State{hello.Reachable}) {
			t.Errorf("it is told %v", got)
		}
		g.leave()
		f.answer(true)
		time.Sleep(10 * time.Second)
		if got := told(); len(got) != 1 || len(f.told) == 0 {
			t.Errorf("neighbours answer, and it is told %v; asked %v", got, f.told)
		}
		f.answer(false)
		time.Sleep(5500 * time.Millisecond)
		if got := told(); got[len(got)-1] != hello.Lost {
			t.Errorf("nobody answers, and it is told %v", got)
		}
	})
	if g.closed != 1 {
		t.Errorf("the device is closed %d times", g.closed)
	}
}

// TestUnansweredVIPIsReported: an address that is silent while its owner is heard on the LAN counts
// after some turns, and as long as the same owner has it.
func TestUnansweredVIPIsReported(t *testing.T) {
	g := &fakeHelloSocket{there: true}
	f := &fakeLAN{greeter: g}
	greeting(t, f, func(w *Watcher, _ func() []hello.State) {
		st := nodestatus.Status{
			Node: "n1",
			Members: []nodestatus.MemberStatus{
				{Name: "n1", Instance: fmt.Sprintf("%08d%024d", 1, 0)},
				{Name: "n2", Instance: fmt.Sprintf("%08d%024d", 2, 0)},
			},
			VIPs: []nodestatus.VIPStatus{
				{Name: "web", Owner: "n2", Epoch: 5, Open: true, Addresses: []string{"10.0.0.200/24"}},
			},
		}
		var mu sync.Mutex
		ctx, stop := context.WithCancel(context.Background()) // the outer test's is of another bubble
		ended := make(chan error)
		go func() {
			ended <- w.ProbeRemoteVIPs(func(context.Context) (nodestatus.Status, error) {
				mu.Lock()
				defer mu.Unlock()
				return st, nil
			})(ctx)
		}()
		wants := func(when string, after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			now := st
			now.VIPs = slices.Clone(st.VIPs)
			if w.AnnotateStatus(&now); !slices.Equal(now.VIPs[0].Unanswered, want) {
				t.Errorf("%s: %q get no answer, want %q", when, now.VIPs[0].Unanswered, want)
			}
		}
		f.answer(false)
		wants("silent for a moment", vipProbeInterval+vipReprobeInterval/2)
		wants("silent", 3*time.Second, "n1")
		mu.Lock()
		st.VIPs = slices.Clone(st.VIPs)
		st.VIPs[0].Epoch++
		mu.Unlock()
		wants("another owner", vipReprobeInterval*3/2)
		wants("silent again", 3*time.Second, "n1")
		f.answer(true)
		wants("answered", vipProbeInterval+time.Second)
		f.answer(false)
		g.leave()
		wants("cut off", 20*time.Second)
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// If no hellos can be sent on an interface, the node's connectivity there is unknown, and the agent
// must not count that against the node.
func TestHelloSocketUnavailable(t *testing.T) {
	greeting(t, &fakeLAN{failing: errors.ErrUnsupported}, func(_ *Watcher, told func() []hello.State) {
		if got := told(); !slices.Equal(got, []hello.State{0}) {
			t.Errorf("it is told %v", got)
		}
	})
}
