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

// A fakeHelloSocket receives hellos that acknowledge this node, for as long as a peer is present.
type fakeHelloSocket struct {
	mu      sync.Mutex
	sentAt  []time.Time
	hasPeer bool
	closed  int
}

// hellos returns the times at which hellos were sent.
func (s *fakeHelloSocket) hellos() []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sentAt)
}

func (s *fakeHelloSocket) Broadcast(hello.Hello) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sentAt = append(s.sentAt, time.Now())
	return nil
}

func (s *fakeHelloSocket) Poll(receive func(time.Duration, hello.Hello)) (bool, error) {
	s.mu.Lock()
	hasPeer := s.hasPeer
	s.mu.Unlock()
	if hasPeer {
		receive(0, hello.Hello{Cluster: 9, From: 2, Hears: []hello.ShortID{1}})
	}
	return false, nil
}

func (s *fakeHelloSocket) MACOf(hello.ShortID) net.HardwareAddr { return nil }

func (s *fakeHelloSocket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed++
	return nil
}

// removePeer stops the peer's hellos.
func (s *fakeHelloSocket) removePeer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasPeer = false
}

// withHellos runs test in virtual time, while a Watcher exchanges hellos on one interface. reported
// returns the LAN states that the Watcher has posted to the agent.
func withHellos(t *testing.T, f *fakeLAN, test func(w *Watcher, reported func() []hello.State)) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var reported []hello.State
		post := func(ev core.Event) {
			mu.Lock()
			defer mu.Unlock()
			if result, ok := ev.(core.HelloResult); ok {
				reported = append(reported, result.State)
			}
		}
		began := time.Now()
		w := newWatcher(f, func() fsm.Document { return fsm.Document{} }, post, slog.New(slog.DiscardHandler))
		w.now = func() election.Instant { return election.Instant(time.Hour + time.Since(began)) }
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- w.RunHellos(ctx) }()
		synctest.Wait()
		w.SetHelloLinks(core.SetHelloLinks{
			Cluster: 9,
			Self:    1,
			Nodes:   []hello.ShortID{1, 2},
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
			return slices.Clone(reported)
		})
		stop()
		if err := <-done; err != nil {
			t.Errorf("RunHellos after cancellation = %v, want nil", err)
		}
	})
}

func TestHellos(t *testing.T) {
	sock := &fakeHelloSocket{hasPeer: true}
	f := &fakeLAN{socket: sock, watched: map[string]int{}}
	f.table.Neighbours = []vipctl.Neighbour{{Addr: netip.MustParseAddr("10.0.0.7"), MAC: vipctl.MAC{2}}}
	withHellos(t, f, func(w *Watcher, reported func() []hello.State) {
		time.Sleep(10*time.Second + time.Millisecond)
		if n := len(sock.hellos()); n < 9 || n > 11 {
			t.Errorf("sent %d hellos in 10 s, want 9 to 11", n)
		}
		if got := reported(); !slices.Equal(got, []hello.State{hello.Reachable}) {
			t.Errorf("while a peer acknowledges the hellos, the reported LAN states = %v, want [%v]",
				got, hello.Reachable)
		}
		sock.removePeer()
		f.setReplies(true)
		time.Sleep(10 * time.Second)
		if got := reported(); len(got) != 1 || len(f.sent) == 0 {
			t.Errorf("with the peer gone but a neighbour replying, the reported LAN states = %v and the probes = %v; "+
				"want no new state and at least one probe", got, f.sent)
		}
		f.setReplies(false)
		time.Sleep(5500 * time.Millisecond)
		if got := reported(); got[len(got)-1] != hello.Lost {
			t.Errorf("with no host replying, the reported LAN states = %v, want the last to be %v", got, hello.Lost)
		}
	})
	if sock.closed != 1 {
		t.Errorf("the hello socket was closed %d times, want once", sock.closed)
	}
}

// A VIP that does not reply to probes, although its owner is reachable on the LAN, is reported
// after several rounds. A change of owner resets the count.
func TestUnansweredVIPIsReported(t *testing.T) {
	sock := &fakeHelloSocket{hasPeer: true}
	f := &fakeLAN{socket: sock}
	withHellos(t, f, func(w *Watcher, _ func() []hello.State) {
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
		// t.Context() belongs to the outer test, which is outside the synctest bubble.
		ctx, stop := context.WithCancel(context.Background())
		done := make(chan error)
		go func() {
			done <- w.ProbeRemoteVIPs(func(context.Context) (nodestatus.Status, error) {
				mu.Lock()
				defer mu.Unlock()
				return st, nil
			})(ctx)
		}()
		wantUnanswered := func(when string, after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			now := st
			now.VIPs = slices.Clone(st.VIPs)
			w.AnnotateStatus(&now)
			if !slices.Equal(now.VIPs[0].Unanswered, want) {
				t.Errorf("%s: the nodes reported as getting no reply from the VIP = %q, want %q",
					when, now.VIPs[0].Unanswered, want)
			}
		}
		f.setReplies(false)
		wantUnanswered("shortly after the VIP stopped replying", vipProbeInterval+vipReprobeInterval/2)
		wantUnanswered("after several failed probes", 3*time.Second, "n1")
		mu.Lock()
		st.VIPs = slices.Clone(st.VIPs)
		st.VIPs[0].Epoch++
		mu.Unlock()
		wantUnanswered("right after a change of owner", vipReprobeInterval*3/2)
		wantUnanswered("after several failed probes of the new owner", 3*time.Second, "n1")
		f.setReplies(true)
		wantUnanswered("after the VIP replied again", vipProbeInterval+time.Second)
		f.setReplies(false)
		sock.removePeer()
		wantUnanswered("while this node is cut off from the LAN", 20*time.Second)
		stop()
		if err := <-done; err != nil {
			t.Errorf("the ProbeRemoteVIPs task returned %v after cancellation, want nil", err)
		}
	})
}

// If no hellos can be sent on an interface, the node's connectivity there is unknown, and the agent
// must not count that against the node.
func TestHelloSocketUnavailable(t *testing.T) {
	withHellos(t, &fakeLAN{failing: errors.ErrUnsupported}, func(_ *Watcher, reported func() []hello.State) {
		if got := reported(); !slices.Equal(got, []hello.State{0}) {
			t.Errorf("without a hello socket, the reported LAN states = %v, want only the zero (unknown) state", got)
		}
	})
}
