package lanwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/lan"
)

// A fakeLAN is a lanKernel that records the frames that it is asked to send.
type fakeLAN struct {
	mu        sync.Mutex
	table     vipctl.LANSegment
	failing   error
	sent      []string       // unicast announcements and probes
	preloaded []string       // the entries added to the neighbour table
	watched   map[string]int // the number of running claim watches, by interface and addresses
	opened    int
	socket    helloSocket
	replies   bool
}

func (f *fakeLAN) Neighbours(string) (vipctl.LANSegment, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.table
	s.Neighbours = slices.Clone(s.Neighbours)
	return s, f.failing
}

func (f *fakeLAN) AnnounceUnicast(link string, announcements []vipctl.UnicastAnnouncement) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range announcements {
		f.sent = append(f.sent, fmt.Sprintf("%s %s to %s", link, t.Addr, t.To.Addr))
	}
	return f.failing
}

func (f *fakeLAN) AddNeighbours(link string, neighbours []vipctl.Neighbour) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range neighbours {
		f.preloaded = append(f.preloaded, link+" "+n.Addr.String())
	}
	return f.failing
}

func (f *fakeLAN) OpenHelloSocket(string, hello.ShortID) (helloSocket, error) {
	return f.socket, f.failing
}

func (f *fakeLAN) Probe(
	_ context.Context, link string, addrs []netip.Addr, _ int, _, _ time.Duration,
) (netip.Addr, net.HardwareAddr, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent = append(f.sent, fmt.Sprint("probe on ", link, " ", addrs))
	return addrs[0], nil, f.replies, nil
}

func (f *fakeLAN) LocalMACs(string, []vipctl.MAC) (map[vipctl.MAC]bool, error) { return nil, nil }

func (f *fakeLAN) Ping(_ context.Context, ping neighbourPing, onReply func()) error {
	f.mu.Lock()
	f.sent = append(f.sent, fmt.Sprint("ping on ", ping.link, " ", ping.targets))
	replies := f.replies
	f.mu.Unlock()
	if replies {
		onReply()
	}
	return nil
}

func (f *fakeLAN) WatchClaims(ctx context.Context, link string, addrs []netip.Addr, _ func(lan.Claim)) error {
	key := fmt.Sprint(link, " ", addrs)
	f.mu.Lock()
	f.opened++
	f.watched[key]++
	failing := f.failing
	f.mu.Unlock()
	if failing == nil {
		<-ctx.Done()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watched[key]--; f.watched[key] == 0 {
		delete(f.watched, key)
	}
	return failing
}

// watches lists the addresses that are watched.
func (f *fakeLAN) watches() (out []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, n := range f.watched {
		out = append(out, fmt.Sprint(key, " x", n))
	}
	return out
}

// setReplies sets whether hosts reply to probes.
func (f *fakeLAN) setReplies(replies bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.replies = replies
}

func (f *fakeLAN) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failing = err
}

var (
	lanDoc = fsm.Document{Groups: []fsm.Group{
		{
			Name: "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.200/24"),
				netip.MustParsePrefix("2001:db8::200/64")},
		},
		{
			Name:      "mac",
			VMAC:      true,
			VRRP:      fsm.VRRP{ID: 51},
			Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.201/24")},
		},
	}}
	web4    = lanDoc.Groups[0].Addresses[0]
	web6    = lanDoc.Groups[0].Addresses[1]
	mac4    = lanDoc.Groups[1].Addresses[0]
	lanNets = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/64")}
)

func newTestWatcher(t *testing.T) (*Watcher, *fakeLAN, *[]core.AddressClaimed) {
	f := &fakeLAN{watched: map[string]int{}}
	var posted []core.AddressClaimed
	post := func(ev core.Event) { posted = append(posted, ev.(core.AddressClaimed)) }
	w := newWatcher(f, func() fsm.Document { return lanDoc }, post, slog.New(slog.NewTextHandler(t.Output(), nil)))
	start := time.Now()
	w.now = func() election.Instant { return election.Instant(time.Hour + time.Since(start)) }
	return w, f, &posted
}

func onLink(link string, at ...netip.Prefix) (out []vipctl.Address) {
	for _, p := range at {
		out = append(out, vipctl.Address{Link: link, Prefix: p})
	}
	return out
}

func newNeighbour(addr string, n byte, age time.Duration) vipctl.Neighbour {
	return vipctl.Neighbour{Addr: netip.MustParseAddr(addr), MAC: vipctl.MAC{2, 0, 0, 0, 1, n}, Age: age}
}

// advance advances the time of a synctest bubble, and returns when all goroutines are blocked.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// sendAllBatches calls next until no unicast announcements remain.
func sendAllBatches(t *testing.T, next func() (bool, error)) {
	t.Helper()
	for range 1000 {
		more := must.Get(next())(t)
		if !more {
			return
		}
		time.Sleep(13 * time.Millisecond)
	}
	t.Fatal("unicast announcements remain after 1000 batches, want them finished")
}

// The next owner must send unicast announcements to the hosts that used the previous owner, on
// whichever interface it has in that network, and must also reach a gateway at its link-local
// address. A virtual MAC address needs no announcements. Hosts known only to the new owner come
// last.
func TestNeighboursAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner, ownerKernel, _ := newTestWatcher(t)
		next, nextKernel, _ := newTestWatcher(t)
		from := netip.MustParseAddrPort("192.0.2.1:7950")
		var sent atomic.Int64
		owner.SetPeerSender(func(payload []byte) { sent.Add(1); next.HandlePeerNeighbours(from, payload) })
		ownerKernel.table = vipctl.LANSegment{Networks: lanNets, Neighbours: []vipctl.Neighbour{
			newNeighbour("192.0.2.9", 9, time.Minute),
			newNeighbour("fe80::9", 9, time.Second),
			newNeighbour("192.0.2.201", 1, 0),
		}}
		nextKernel.table = vipctl.LANSegment{Networks: lanNets, Neighbours: []vipctl.Neighbour{
			newNeighbour("192.0.2.77", 77, 0),
		}}

		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- owner.Run(ctx) }()
		advance(time.Minute)
		if sent.Load() != 0 {
			t.Fatalf("sent %d neighbour lists while no VIP was held, want 0", sent.Load())
		}
		owner.SetHeld(onLink("eth0", web4, web6), true)
		advance(firstNeighbourScanDelay + time.Second)
		if sent.Load() != 1 || next.NeighbourCount() != 2 {
			t.Fatalf("after the first scan, the owner sent %d neighbour lists and its peer knows %d neighbours; want 1 and 2",
				sent.Load(), next.NeighbourCount())
		}
		advance(neighbourScanInterval * 2)
		if sent.Load() != 1 {
			t.Errorf("after scans that found no change, the owner has sent %d neighbour lists, want still 1",
				sent.Load())
		}
		sendAllBatches(t, next.StartUnicast("lan7", []netip.Addr{web4.Addr(), web6.Addr(), mac4.Addr()}))
		want := []string{"lan7 2001:db8::200 to fe80::9", "lan7 192.0.2.200 to 192.0.2.9",
			"lan7 192.0.2.200 to 192.0.2.77"}
		if !slices.Equal(nextKernel.sent, want) {
			t.Errorf("the new owner sent the unicast announcements\n%s\nwant\n%s",
				strings.Join(nextKernel.sent, "\n"), strings.Join(want, "\n"))
		}
		if want := []string{"lan7 fe80::9", "lan7 192.0.2.9"}; !slices.Equal(nextKernel.preloaded, want) {
			t.Errorf("the entries preloaded into the new owner's neighbour table = %v, want %v",
				nextKernel.preloaded, want)
		}

		ownerKernel.mu.Lock()
		ownerKernel.table.Neighbours = append(ownerKernel.table.Neighbours, newNeighbour("192.0.2.10", 10, 0))
		ownerKernel.mu.Unlock()
		advance(neighbourScanInterval)
		if sent.Load() != 2 || next.NeighbourCount() != 3 {
			t.Errorf("after a new neighbour appeared, the owner has sent %d lists and its peer knows %d neighbours; want 2 and 3",
				sent.Load(), next.NeighbourCount())
		}
		advance(neighbourResendInterval + neighbourScanInterval)
		if sent.Load() != 3 {
			t.Errorf("after the resend interval, the owner has sent %d neighbour lists, want 3", sent.Load())
		}
		owner.SetHeld(onLink("eth0", web4, web6), false)
		advance(2 * neighbourResendInterval)
		if sent.Load() != 3 {
			t.Errorf("after releasing its VIPs, the node has sent %d neighbour lists, want still 3", sent.Load())
		}
		advance(20 * time.Minute)
		if n := next.NeighbourCount(); n != 0 {
			t.Errorf("NeighbourCount() 20 minutes after the last neighbour list = %d, want 0", n)
		}
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run after cancellation = %v, want nil", err)
		}
	})
}

// TestNeighbourErrorsAreTolerated checks that a Watcher survives a malformed neighbour list and an
// unreadable neighbour table.
func TestNeighbourErrorsAreTolerated(t *testing.T) {
	w, f, _ := newTestWatcher(t)
	w.HandlePeerNeighbours(netip.MustParseAddrPort("192.0.2.1:7950"), []byte{17, 1, 2})
	if n := w.NeighbourCount(); n != 0 {
		t.Errorf("NeighbourCount() after a malformed neighbour list = %d, want 0", n)
	}
	w.SetHeld(onLink("eth0", web4), true)
	f.fail(errors.New("no such device"))
	w.scanNeighbours(w.now())
	if more, err := w.StartUnicast("eth0", []netip.Addr{web4.Addr()})(); more || err == nil {
		t.Errorf("first unicast batch with an unreadable neighbour table: more = %v, err = %v; want false and an error",
			more, err)
	}
}

// TestUnicastAnnouncementsAreFair makes 250 groups announce to 128 neighbours each. Together they
// must use the whole frame budget of a takeover without exceeding the rate limit, and each group
// must get its share.
func TestUnicastAnnouncementsAreFair(t *testing.T) {
	w, f, _ := newTestWatcher(t)
	now := w.now()
	w.now = func() election.Instant { return now }
	f.table.Networks = lanNets
	for i := range vipctl.MaxNeighbours {
		f.table.Neighbours = append(f.table.Neighbours,
			newNeighbour(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}).String(), byte(i), time.Duration(i)))
	}
	w.doc = func() fsm.Document { return fsm.Document{} }
	unfinished := map[string]func() (bool, error){}
	var order []string
	for i := range 250 {
		a := netip.AddrFrom4([4]byte{10, 1, 1, byte(i)})
		unfinished[a.String()] = w.StartUnicast("eth0", []netip.Addr{a})
		order = append(order, a.String())
	}
	began := now
	for len(unfinished) > 0 {
		for _, name := range order {
			if next := unfinished[name]; next != nil {
				if more, err := next(); err != nil {
					t.Fatalf("unicast batch for %s failed: %v", name, err)
				} else if !more {
					delete(unfinished, name)
				}
			}
		}
		if limit := 64 + int(time.Duration(now-began)/unicastInterval); len(f.sent) > limit {
			t.Fatalf("sent %d unicast announcements in %v, want at most %d",
				len(f.sent), time.Duration(now-began), limit)
		}
		now += election.Instant(13 * time.Millisecond)
		if now-began > election.Instant(5*time.Second) {
			t.Fatalf("%d groups still have unicast announcements to send after 5 s and %d frames, want none",
				len(unfinished), len(f.sent))
		}
	}
	byVIP := map[string]int{}
	byNeighbour := map[string]int{}
	for _, key := range f.sent {
		words := strings.Fields(key)
		byVIP[words[1]]++
		byNeighbour[words[len(words)-1]]++
	}
	for neighbour, n := range byNeighbour {
		if n > vipctl.MaxAnnouncementsPerNeighbour {
			t.Errorf("neighbour %s received %d unicast announcements, want at most %d",
				neighbour, n, vipctl.MaxAnnouncementsPerNeighbour)
		}
	}
	for _, name := range order {
		if byVIP[name] < 4 {
			t.Errorf("VIP %s was announced to %d of 128 neighbours, want at least 4", name, byVIP[name])
		}
	}
	if len(f.sent) != vipctl.MaxUnicastAnnouncements {
		t.Errorf("the takeover sent %d unicast announcements in total, want %d",
			len(f.sent), vipctl.MaxUnicastAnnouncements)
	}
	now += election.Instant(time.Minute)
	before := len(f.sent)
	more, err := w.StartUnicast("eth0", []netip.Addr{web4.Addr()})()
	if !more || err != nil || len(f.sent) != before+maxUnicastBurst {
		t.Errorf("first unicast batch of a later takeover: %d frames, more = %v, err = %v; want %d, true, nil",
			len(f.sent)-before, more, err, maxUnicastBurst)
	}
}

// Sockets must be open for exactly the held addresses, and the watch on a missing interface must be
// retried.
func TestClaimsAreWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, f, _ := newTestWatcher(t)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- w.Run(ctx) }()
		settled := func() []string {
			advance(100 * time.Millisecond)
			return f.watches()
		}
		if got := settled(); got != nil {
			t.Errorf("claim watches while no VIP is held = %v, want none", got)
		}
		w.SetHeld(onLink("eth0", web4), true)
		w.SetHeld(onLink("eth0", web6), true)
		want := []string{"eth0 [192.0.2.200 2001:db8::200] x1"}
		if got := settled(); !slices.Equal(got, want) {
			t.Errorf("claim watches while two VIPs are held = %v, want %v", got, want)
		}
		f.mu.Lock()
		opened := f.opened
		f.mu.Unlock()
		w.SetHeld(onLink("eth0", web4, web6), true)
		settled()
		f.mu.Lock()
		again := f.opened
		f.mu.Unlock()
		if again != opened {
			t.Errorf("SetHeld for VIPs that were already held started %d claim watches, want 0", again-opened)
		}
		w.SetHeld(onLink("eth0", web4), false)
		if got := settled(); !slices.Equal(got, []string{"eth0 [2001:db8::200] x1"}) {
			t.Errorf("claim watches after the IPv4 VIP was released = %v, want one for 2001:db8::200 on eth0", got)
		}
		w.SetHeld(onLink("eth0", web6), false)
		if got := settled(); got != nil {
			t.Errorf("claim watches after all VIPs were released = %v, want none", got)
		}
		f.fail(errors.New("no such device"))
		w.SetHeld(onLink("eth0", web4), true)
		if got := settled(); got != nil {
			t.Errorf("claim watches while the interface is missing = %v, want none", got)
		}
		f.fail(nil)
		advance(claimWatchRetryInterval)
		if got := settled(); !slices.Equal(got, []string{"eth0 [192.0.2.200] x1"}) {
			t.Errorf("claim watches after the interface returned = %v, want one for 192.0.2.200 on eth0", got)
		}
		cancel()
		if err := <-done; err != nil || f.watches() != nil {
			t.Errorf("after cancellation, Run = %v and the claim watches = %v; want nil and none", err, f.watches())
		}
	})
}

func TestWatchClaimsOfUnheldVIP(t *testing.T) {
	w, _, posted := newTestWatcher(t)
	for _, addrs := range [][]vipctl.Address{onLink("eth0", web4), nil} {
		*posted = nil
		w.WatchClaims(core.WatchClaims{Group: "web", Addrs: addrs})
		w.onClaim("eth0", lan.Claim{Addr: web4.Addr(), MAC: net.HardwareAddr{2, 0, 0, 0, 0, 0x99}})
		if watched := w.watchedByLink()["eth0"]; len(watched) != len(addrs) || len(*posted) != len(addrs) {
			t.Errorf("after WatchClaims(%v), the watched addresses = %v and the posted claims = %v, want %d of each",
				addrs, watched, *posted, len(addrs))
		}
	}
}

// TestClaimsAreRateLimited checks that claims to held addresses are reported to the agent, at most
// ten per second during a flood.
func TestClaimsAreRateLimited(t *testing.T) {
	w, _, posted := newTestWatcher(t)
	now := w.now()
	w.now = func() election.Instant { return now }
	foreign := net.HardwareAddr{2, 0, 0, 0, 0, 0x99}
	claim := func(p netip.Prefix, mac net.HardwareAddr, dropped int) {
		w.onClaim("eth0", lan.Claim{Addr: p.Addr(), MAC: mac, Dropped: dropped})
	}
	claim(web4, foreign, 0)
	if len(*posted) != 0 {
		t.Errorf("a claim to a VIP that is not held posted %v, want no event", *posted)
	}
	w.SetHeld(onLink("eth0", web4, mac4), true)
	claim(web4, foreign, 0)
	want := []core.AddressClaimed{{Link: "eth0", Addr: web4.Addr(), MAC: foreign.String(), Count: 1}}
	if !slices.Equal(*posted, want) {
		t.Errorf("a claim to a held VIP posted %v, want %v", *posted, want)
	}
	claim(mac4, net.HardwareAddr{0, 0, 0x5e, 0, 1, 51}, 0)
	if len(*posted) != 1 {
		t.Errorf("a claim from the group's own virtual MAC address posted %v, want no event", (*posted)[1:])
	}
	claim(mac4, net.HardwareAddr{0, 0, 0x5e, 0, 1, 52}, 0)
	claim(web6, foreign, 0) // not held
	if len(*posted) != 2 {
		t.Errorf("a claim from another virtual MAC address and a claim to an unheld VIP posted %v, want one event",
			(*posted)[1:])
	}
	for range 1000 {
		claim(web4, foreign, 9)
	}
	now += election.Instant(time.Second)
	claim(web4, foreign, 0)
	count := 0
	for _, c := range *posted {
		if c.Addr == web4.Addr() {
			count += c.Count
		}
	}
	if len(*posted) > 12 || count != 10002 {
		t.Errorf("a flood of claims posted %d events that count %d claims, want at most 12 events that count 10002",
			len(*posted), count)
	}
	w.SetHeld(onLink("eth0", web4), false)
	before := len(*posted)
	claim(web4, foreign, 0)
	if len(*posted) != before {
		t.Errorf("a claim to a released VIP posted %v, want no event", (*posted)[before:])
	}
}

// A slowLAN counts the calls of LocalMACs, each of which takes the time cost.
type slowLAN struct {
	*fakeLAN
	cost  time.Duration
	calls int
}

func (s *slowLAN) LocalMACs(string, []vipctl.MAC) (map[vipctl.MAC]bool, error) {
	s.calls++
	time.Sleep(s.cost)
	return nil, nil
}

func TestCostlyPingTargetsAreReusedWhileTheyReply(t *testing.T) {
	for _, tt := range []struct {
		cost    time.Duration
		replies bool
		want    int
	}{
		{time.Millisecond, true, 20},
		{50 * time.Millisecond, true, 4},
		{50 * time.Millisecond, false, 20},
		{500 * time.Millisecond, true, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, f, _ := newTestWatcher(t)
			slow := &slowLAN{fakeLAN: f, cost: tt.cost}
			w.kernel = slow
			for range 20 {
				must.Get(w.cachedPing(core.HelloLink{Link: "eth0"}, nil))(t)
				if tt.replies {
					w.markPingAnswered("eth0")
				}
				time.Sleep(time.Second)
			}
			if slow.calls != tt.want {
				t.Errorf("20 pings (replies: %t) made %d listings of %v, want %d",
					tt.replies, slow.calls, tt.cost, tt.want)
			}
		})
	}
}
