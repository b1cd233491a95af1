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

var vip6 = netip.MustParsePrefix("fd00::200/64")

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
		"v3, IPv6": {fsm.VRRP{Version: 3, Interval: interval}, []netip.Prefix{vip6}, 2 * skewA3, 2 * skewB3},
		"v3, both families": {
			fsm.VRRP{Version: 3, Interval: interval},
			[]netip.Prefix{coretest.Addr, vip6},
			2 * skewA3,
			2 * skewB3,
		},
		"v2": {fsm.VRRP{Version: 2, Interval: interval}, []netip.Prefix{coretest.Addr}, skewA3, skewB3},
		"v3 and v2": {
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
				t.Fatalf("router a installed the VIP at %v, want %v, its down interval", at, want)
			}
			before := len(b.Actions)
			a.Step(Stop{})
			stopped := l.Elapsed()
			l.Run(3 * interval)
			l.MustBeOnlyActive(b)
			if took := b.LastTime("bind") - stopped; took < tt.skewB || took > tt.skewB+10*time.Millisecond {
				t.Fatalf("router b took over %v after router a stopped, want its skew time %v", took, tt.skewB)
			}
			a.LastTime("done")
			if slices.ContainsFunc(b.Actions[before:], func(s string) bool { return strings.HasSuffix(s, "probe") }) {
				t.Fatal("router b probed for a VIP that router a had advertised, want no probe")
			}
			c := l.Add("c", high, coretest.PreemptEnabled, 3, 3, tt.addrs...) // preempts
			l.Run(20 * time.Second)
			l.MustBeOnlyActive(c)
			lastAdvert := c.LastTime(fmt.Sprintf("advert %v 150", vrrpcompat.FamilyOf(tt.addrs[0].Addr())))
			c.Kill()
			l.Run(20 * time.Second)
			l.MustBeOnlyActive(b)
			if took := b.LastTime("bind") - lastAdvert - coretest.LANDelay; took != 3*interval+tt.skewB {
				t.Fatalf("router b took over %v after the last advert of the crashed router c, want its down interval %v",
					took, 3*interval+tt.skewB)
			}
		})
	}
}

// A group moves as a unit. If a router loses its source address in one family, it must give up both
// families, and send priority 0 in the one where it still can. It must later take both again.
func TestFamiliesMoveTogether(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr, vip6)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr, vip6)
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
	lost := l.Elapsed()
	a.Step(SourceChanged{Link: "eth0", Family: vrrpcompat.IPv6})
	l.Run(coretest.LANDelay)
	l.MustBeOnlyActive(nil)
	if at := a.LastTime("advert ipv4 0"); at != lost {
		t.Fatalf("after losing its IPv6 source, router a sent the IPv4 priority 0 advert at %v, want immediately at %v",
			at, lost)
	}
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(b) // both families wait for the IPv6 down interval
	if n := strings.Count(strings.Join(b.Actions, "\n"), "bind"); n != 1 {
		t.Fatalf("router b installed or removed the VIPs %d times, want a single install", n)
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
	a := l.Add("a", fsm.VRRP{Priority: 150}, coretest.PreemptEnabled, 1, 1, coretest.Addr, vip6)
	l.Run(10 * time.Second)
	l.MustBeOnlyActive(a)
	for range 20 {
		l.Broadcast(nil, netip.MustParseAddr("fe80::99"), vrrpcompat.Advert{
			Version: vrrpcompat.V3, VRID: 51, Priority: 200, Interval: 100, Addresses: []netip.Addr{vip6.Addr()}})
		l.Run(time.Second)
		l.MustBeOnlyActive(nil)
	}
	if n := strings.Count(strings.Join(a.Actions, "\n"), " bind"); n != 1 {
		t.Fatalf("while outranked in IPv6 only, the router has installed the VIPs %d times in total, want 1", n)
	}
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(a)
}

// Without preempt, a router that is waiting for the other families of its group must not displace a
// lower-priority router that appears.
func TestWaitingRouterDoesNotPreempt(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.Add("a", fsm.VRRP{Priority: 150}, fsm.Preempt{}, 1, 1, coretest.Addr, vip6)
	advertise := func(from string, p vrrpcompat.Priority, vip netip.Prefix) {
		l.Broadcast(nil, netip.MustParseAddr(from), vrrpcompat.Advert{
			Version: vrrpcompat.V3, VRID: 51, Priority: p, Interval: 100, Addresses: []netip.Addr{vip.Addr()}})
	}
	for range 10 { // IPv4 is free, and IPv6 is not
		advertise("fe80::99", 200, vip6)
		l.Run(time.Second)
	}
	for range 10 {
		advertise("10.0.0.99", 100, coretest.Addr)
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
	for _, lastBytes := range [][4]byte{{2, 2, 1, 1}, {2, 1, 1, 2}, {1, 2, 2, 1}} {
		l := coretest.NewLAN(t)
		a := l.Add("a", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, lastBytes[0], lastBytes[1], coretest.Addr,
			vip6)
		b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, lastBytes[2], lastBytes[3], coretest.Addr,
			vip6)
		l.Run(30 * time.Second)
		countInstalls := func() int {
			return strings.Count(strings.Join(append(a.Actions, b.Actions...), "\n"), " bind")
		}
		installs := countInstalls()
		l.Run(60 * time.Second)
		if after := countInstalls(); a.IsActive() == b.IsActive() || after != installs || installs > 4 {
			t.Errorf("tie with source addresses ending in %v: a active = %t, b active = %t, %d installs after 30s and "+
				"%d after 90s; want exactly one active router, and at most 4 installs, all in the first 30s",
				lastBytes, a.IsActive(), b.IsActive(), installs, after)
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
	if actions := strings.Join(a.Actions[n:], "\n"); strings.Contains(actions, "advert") {
		t.Fatalf("router a sent an advert on an interface without carrier, want none; its actions:\n%s", actions)
	}
	if v := a.Core.Status(l.Now).VIPs[0]; v.State != "fault" || v.VRRP.Routers[0].State != "Initialize" {
		t.Fatalf("status without carrier = %+v with routers %+v, want state fault and router state Initialize",
			v, v.VRRP.Routers)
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
		t.Fatalf("the address lifetime was refreshed %d times in a minute, want at least 14 (every 4s)", n)
	}
	if n := strings.Count(strings.Join(a.Actions, "\n"), "advert ipv4 255"); n < 59 || n > 62 {
		t.Fatalf("the router sent %d adverts in a minute, want 59 to 62 (one a second)", n)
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
		t.Fatalf("with a host that uses the VIP without adverts: active = %t, status %+v; "+
			"want inactive, state fault and that host's MAC address in the problem", a.IsActive(), v)
	}
	l.Broadcast(nil, netip.MustParseAddr("10.0.0.99"), vrrpcompat.Advert{
		Version: vrrpcompat.V3, VRID: 51, Priority: 100, Interval: 100, Addresses: []netip.Addr{coretest.Addr.Addr()}})
	l.Run(time.Second)
	if !a.IsActive() {
		t.Fatal("the router is not active after the conflicting host advertised a lower priority, want it to preempt")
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
		t.Fatalf("router a is active 50ms after a long pause, want it to restart as Backup; its last actions:\n%s",
			strings.Join(a.Actions[len(a.Actions)-5:], "\n"))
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
		t.Fatalf("status of a starting standalone router = %+v, want election vrrp, no SingleOwner, state running, "+
			"and a backup group without an owner and with source 10.0.0.1", s)
	}
	if s := node.New(Config{}).Status(0); s.Election != "raft" || !s.SingleOwner {
		t.Fatalf("status of a clustered node = %+v, want election raft and SingleOwner", s)
	}
}

// With election: vrrp, a unicast tie is also decided by the source address used for that peer.
// Peers with global addresses must be compared with this router's global address, which is lower
// than theirs, and not with its link-local address, which is always higher.
func TestUnicastTieStandalone(t *testing.T) {
	rival := netip.MustParseAddr("2001:db8::104")
	remotePeer := netip.MustParseAddr("2001:db8:1::104")
	for _, tt := range []struct {
		// The source addresses of the adverts to the rival, and to the peer in another network.
		toRival, toRemote string
		holds             bool
	}{{"2001:db8::3", "2001:db8:1::3", false}, {"2001:db8::200", "2001:db8::1", true}} {
		l := coretest.NewLAN(t)
		settings := fsm.VRRP{
			Priority: 100,
			Unicast: []fsm.UnicastPeer{
				{Addr: remotePeer, MinTTL: 1, MaxTTL: 255},
				{Addr: rival, MinTTL: 1, MaxTTL: 255},
			},
		}
		a := l.Add("a", settings, coretest.PreemptEnabled, 1, 1, vip6)
		l.Run(10 * time.Second)
		l.MustBeOnlyActive(nil) // the router has no source address for any peer yet
		for peer, from := range map[netip.Addr]string{rival: tt.toRival, remotePeer: tt.toRemote} {
			a.Step(SourceChanged{Link: "eth0", Family: vrrpcompat.IPv6, Peer: peer, Addr: netip.MustParseAddr(from)})
		}
		l.Run(10 * time.Second)
		l.MustBeOnlyActive(a)
		l.Broadcast(nil, rival, vrrpcompat.Advert{
			Version:   vrrpcompat.V3,
			VRID:      51,
			Priority:  100,
			Interval:  100,
			Addresses: []netip.Addr{vip6.Addr()},
		})
		l.Run(time.Second)
		if a.IsActive() != tt.holds {
			t.Errorf("with source %s, after an equal-priority advert from %v, the router holds the group = %t, want %t",
				tt.toRival, rival, a.IsActive(), tt.holds)
		}
	}
}
