package vrouter_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/node"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

var lan6 = netip.MustParsePrefix("fd00::200/64")

// For both VRRP versions and address families, a lone router must take the group exactly after the
// down interval, with no delay from the probe. The other router must take over within the skew time
// after a stop, and within the down interval after a crash.
func TestRouterFailover(t *testing.T) {
	const (
		skewA3, skewB3 = 106 * time.Second / 256, 156 * time.Second / 256
		interval       = 2 * time.Second
	)
	tests := map[string]struct {
		v            fsm.VRRP
		addrs        []netip.Prefix
		skewA, skewB time.Duration
	}{
		"v3, IPv4": {
			fsm.VRRP{Version: 3, Interval: interval},
			[]netip.Prefix{coretest.Addr},
			2 * skewA3,
			2 * skewB3,
		},
		"v3, IPv6": {fsm.VRRP{Version: 3, Interval: interval}, []netip.Prefix{lan6}, 2 * skewA3, 2 * skewB3},
		"v3, both families": {
			fsm.VRRP{Version: 3, Interval: interval},
			[]netip.Prefix{coretest.Addr, lan6},
			2 * skewA3,
			2 * skewB3,
		},
		"v2": {fsm.VRRP{Version: 2, Interval: interval}, []netip.Prefix{coretest.Addr}, skewA3, skewB3},
		"v3 with v2 besides": {
			fsm.VRRP{Version: 3, AlsoV2: true, Interval: interval},
			[]netip.Prefix{coretest.Addr},
			2 * skewA3,
			2 * skewB3,
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			l := coretest.NewLAN(t)
			high := tt.v
			low := tt.v
			high.Priority = 150
			low.Priority = 100
			a := l.Add("a", high, coretest.PreemptEnabled, 1, 1, tt.addrs...)
			b := l.Add("b", low, coretest.PreemptEnabled, 2, 2, tt.addrs...)
			l.Run(20 * time.Second)
			l.MustBeOnlyActive(a)
			if at, want := a.LastTime("bind"), 3*interval+tt.skewA; at != want {
				t.Fatalf("a holds it at %v, want %v", at, want)
			}
			heard := len(b.Actions)
			a.Step(Stop{})
			stopped := l.Elapsed()
			l.Run(3 * interval)
			l.MustBeOnlyActive(b)
			if took := b.LastTime("bind") - stopped; took < tt.skewB || took > tt.skewB+10*time.Millisecond {
				t.Fatalf("b took over %v after a's stop, want the skew %v", took, tt.skewB)
			}
			a.LastTime("done")
			if slices.ContainsFunc(b.Actions[heard:], func(s string) bool { return strings.HasSuffix(s, "probe") }) {
				t.Fatal("b asked the LAN about an address that it had heard advertised")
			}
			c := l.Add("c", high, coretest.PreemptEnabled, 3, 3, tt.addrs...) // preempts
			l.Run(20 * time.Second)
			l.MustBeOnlyActive(c)
			said := c.LastTime(fmt.Sprintf("advert %v 150", vrrpcompat.FamilyOf(tt.addrs[0].Addr())))
			c.Kill()
			l.Run(20 * time.Second)
			l.MustBeOnlyActive(b)
			if took := b.LastTime("bind") - said - coretest.LANDelay; took != 3*interval+tt.skewB {
				t.Fatalf("b took over %v after c's last advert, want %v", took, 3*interval+tt.skewB)
			}
		})
	}
}

// A group moves as a unit. If a router loses its source address in one family, it must give up both
// families, and send priority 0 in the one where it still can. It must later take both again.
func TestFamiliesMoveTogether(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr, lan6)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr, lan6)
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
	lost := l.Elapsed()
	a.Step(SourceChanged{Link: "eth0", Family: vrrpcompat.IPv6})
	l.Run(coretest.LANDelay)
	l.MustBeOnlyActive(nil)
	if at := a.LastTime("advert ipv4 0"); at != lost {
		t.Fatalf("priority 0 at %v, want %v", at, lost)
	}
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(b) // IPv6 is ready only after the down interval, so both come then
	if n := strings.Count(strings.Join(b.Actions, "\n"), "bind"); n != 1 {
		t.Fatalf("b binds and unbinds %d times, want once", n)
	}
	l.Run(30 * time.Second)
	l.MustBeOnlyActive(b)
	a.Step(SourceChanged{Link: "eth0", Family: vrrpcompat.IPv6, Addr: a.Sources[vrrpcompat.IPv6]})
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
}

// If an external router has a higher priority in only one family, the group must stay Backup in
// both.
func TestOneFamilyOutranked(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr, lan6)
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
	for range 20 {
		l.Broadcast(nil, netip.MustParseAddr("fe80::99"), vrrpcompat.Advert{
			Version: vrrpcompat.V3, VRID: 51, Priority: 200, Interval: 100, Addresses: []netip.Addr{lan6.Addr()}})
		l.Run(time.Second)
		l.MustBeOnlyActive(nil)
	}
	if n := strings.Count(strings.Join(a.Actions, "\n"), " bind"); n != 1 {
		t.Fatalf("bound %d times, want once", n)
	}
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(a)
}

// Without preempt, a router that is waiting for the other families of its group must not displace a
// lower-priority router that appears.
func TestWaitingRouterDoesNotPreempt(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, fsm.Preempt{}, 1, 1, coretest.Addr, lan6)
	hear := func(from string, p vrrpcompat.Priority, vip netip.Prefix) {
		l.Broadcast(nil, netip.MustParseAddr(from), vrrpcompat.Advert{
			Version: vrrpcompat.V3, VRID: 51, Priority: p, Interval: 100, Addresses: []netip.Addr{vip.Addr()}})
	}
	for range 10 { // IPv4 is free, and IPv6 is not
		hear("fe80::99", 200, lan6)
		l.Run(time.Second)
	}
	for range 10 {
		hear("10.0.0.99", 100, coretest.Addr)
		l.Run(time.Second)
		l.MustBeOnlyActive(nil)
	}
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(a)
}

// With equal priorities the higher address must win, and each of two routers may have the higher
// address in one family. If both start at the same instant, they must not yield to each other
// forever.
func TestTie(t *testing.T) {
	for _, ends := range [][4]byte{{2, 2, 1, 1}, {2, 1, 1, 2}, {1, 2, 2, 1}} {
		l := coretest.NewLAN(t)
		a := l.Add("a", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, ends[0], ends[1], coretest.Addr, lan6)
		b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, ends[2], ends[3], coretest.Addr, lan6)
		l.Run(30 * time.Second)
		binds := strings.Count(strings.Join(append(a.Actions, b.Actions...), "\n"), " bind")
		l.Run(60 * time.Second)
		if after := strings.Count(strings.Join(append(a.Actions, b.Actions...), "\n"),
			" bind"); a.IsActive() == b.IsActive() || after != binds || binds > 4 {
			t.Errorf("sources %v: a holds %v, b holds %v, %d binds, later %d",
				ends, a.IsActive(), b.IsActive(), binds, after)
		}
	}
}

// If an interface loses carrier, the other router must take over, and this one must not try to
// send.
func TestRouterWithoutCarrier(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr)
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
	n := len(a.Actions)
	a.Isolated = true
	a.Step(LinkChanged{Name: "eth0"})
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(b)
	if said := strings.Join(a.Actions[n:], "\n"); strings.Contains(said, "advert") {
		t.Fatalf("a says on a dead link:\n%s", said)
	}
	if v := a.Core.Status(l.Now).VIPs[0]; v.State != "fault" || v.VRRP.Routers[0].State != "Initialize" {
		t.Fatalf("status %+v %+v", v, v.VRRP.Routers)
	}
	a.Isolated = false
	a.Step(LinkChanged{Name: "eth0", OK: true})
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
}

// After a manual release, a router must send priority 0 and stay out of the election for a while.
func TestRouterManualRelease(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr)
	l.Run(10 * time.Second)
	a.Step(ReleaseRequested{})
	l.Run(time.Second)
	l.MustBeOnlyActive(b)
	a.LastTime("advert ipv4 0")
	l.Run(20 * time.Second)
	l.MustBeOnlyActive(a)
}

// Address lifetimes must be refreshed regularly, so that they expire only when the process is dead.
func TestRouterRefreshes(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 255}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	l.Run(60 * time.Second)
	if n := strings.Count(strings.Join(a.Actions, "\n"), "refresh"); n < 14 {
		t.Fatalf("renewed %d times in a minute, want each 4 s at least", n)
	}
	if n := strings.Count(strings.Join(a.Actions, "\n"), "advert ipv4 255"); n < 59 || n > 62 {
		t.Fatalf("%d adverts in a minute, want one a second", n)
	}
}

// A host that uses the VIP without sending adverts is an address conflict. A host that sends
// adverts is not.
func TestRouterProbesLAN(t *testing.T) {
	l := coretest.NewLAN(t)
	other := &coretest.Router{
		LAN:     l,
		Bound:   map[netip.Addr]bool{coretest.Addr.Addr(): true},
		Core:    node.NewStandalone(StandaloneConfig{}),
		Stopped: true,
	}
	l.Routers = append(l.Routers, other)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	l.Run(8 * time.Second)
	if v := a.Core.Status(l.Now).VIPs[0]; a.IsActive() || v.State != "fault" ||
		!strings.Contains(v.Problem, "02:00:00:00:00:09") {
		t.Fatalf("holds %v, says %+v", a.IsActive(), v)
	}
	l.Broadcast(nil, netip.MustParseAddr("10.0.0.99"), vrrpcompat.Advert{
		Version: vrrpcompat.V3, VRID: 51, Priority: 100, Interval: 100, Addresses: []netip.Addr{coretest.Addr.Addr()}})
	l.Run(time.Second)
	if !a.IsActive() {
		t.Fatal("it does not preempt a router that it hears")
	}
}

// A process that stalled until the kernel removed its addresses must restart as Backup.
func TestRouterAfterAPause(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr)
	l.Run(10 * time.Second)
	a.Stopped = true
	a.Isolated = true
	clear(a.Bound)
	l.Run(15 * time.Second)
	l.MustBeOnlyActive(b)
	a.Stopped = false
	a.Isolated = false
	l.Run(50 * time.Millisecond)
	if a.IsActive() {
		t.Fatalf("a answers before it has listened:\n%s", strings.Join(a.Actions[len(a.Actions)-5:], "\n"))
	}
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
}

func TestRouterStatus(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr)
	l.Run(time.Second)
	s := a.Core.Status(l.Now)
	if s.Election != "vrrp" || s.SingleOwner || s.State != "running" || s.VIPs[0].State != "backup" ||
		s.VIPs[0].Owner != "" || s.VIPs[0].VRRP.Routers[0].Source != "10.0.0.1" {
		t.Fatalf("status %+v", s)
	}
	if s := node.New(Config{}).Status(0); s.Election != "raft" || !s.SingleOwner {
		t.Fatalf("status of a cluster's node: %+v", s)
	}
}

// With election: vrrp, a unicast tie is also decided by the source address used for that peer.
// Peers with global addresses must be compared with this router's global address, which is lower
// than theirs, and not with its link-local address, which is always higher.
func TestUnicastTieStandalone(t *testing.T) {
	theirs := netip.MustParseAddr("2001:db8::104")
	elsewhere := netip.MustParseAddr("2001:db8:1::104")
	for _, tt := range []struct {
		self, there string // the source address of the adverts to them, and of those to the peer in another network
		holds       bool
	}{{"2001:db8::3", "2001:db8:1::3", false}, {"2001:db8::200", "2001:db8::1", true}} {
		l := coretest.NewLAN(t)
		a := l.Add("a", fsm.VRRP{
			Priority: 100,
			Unicast:  []fsm.Peer{{Addr: elsewhere, MinTTL: 1, MaxTTL: 255}, {Addr: theirs, MinTTL: 1, MaxTTL: 255}},
		},
			coretest.PreemptEnabled, 1, 1, lan6)
		l.Run(10 * time.Second)
		l.MustBeOnlyActive(nil) // nobody could be told
		for peer, from := range map[netip.Addr]string{theirs: tt.self, elsewhere: tt.there} {
			a.Step(SourceChanged{Link: "eth0", Family: vrrpcompat.IPv6, Peer: peer, Addr: netip.MustParseAddr(from)})
		}
		l.Run(10 * time.Second)
		l.MustBeOnlyActive(a)
		l.Broadcast(nil, theirs, vrrpcompat.Advert{
			Version:   vrrpcompat.V3,
			VRID:      51,
			Priority:  100,
			Interval:  100,
			Addresses: []netip.Addr{lan6.Addr()},
		})
		l.Run(time.Second)
		if a.IsActive() != tt.holds {
			t.Errorf("speaks from %s and hears %v of equal priority: holds the group: %v, want %v",
				tt.self, theirs, a.IsActive(), tt.holds)
		}
	}
}
