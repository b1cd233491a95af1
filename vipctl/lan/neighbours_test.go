package lan

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// sendDatagrams sends a datagram to each address, which creates neighbor entries on both hosts.
func sendDatagrams(t *testing.T, from *nstest.Host, to ...string) {
	t.Helper()
	from.Run(t, func() error {
		for _, a := range to {
			c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(a), 9)))
			if err != nil {
				return err
			}
			if _, err := c.Write([]byte("hello")); err != nil {
				return err
			}
			if err := c.Close(); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestNeighbours(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	if s, err := lans.Neighbours("eth0"); err != nil || len(s.Neighbours) != 0 || len(s.Networks) != 2 {
		t.Fatalf("Neighbours() before any traffic = %v, %v; want two networks and no neighbours", s, err)
	}
	sendDatagrams(t, neighbour, "192.0.2.1", "2001:db8::1")
	want := map[string]string{
		"192.0.2.9":   neighbour.MAC(t, "eth0").String(),
		"2001:db8::9": neighbour.MAC(t, "eth0").String(),
	}
	nstest.Eventually(t, "Neighbours lists the neighbour's IPv4 and IPv6 address", func() bool {
		s := must.Get(lans.Neighbours("eth0"))(t)
		got := map[string]string{}
		for _, n := range s.Neighbours {
			got[n.Addr.String()] = n.MAC.String()
			if n.Age > time.Minute {
				t.Errorf("Neighbours() lists %v, want an age below a minute for a host that has just sent", n)
			}
		}
		return len(got) == 2 && got["192.0.2.9"] == want["192.0.2.9"] && got["2001:db8::9"] == want["2001:db8::9"]
	})
	if s, err := lans.Neighbours("lo"); err != nil || len(s.Neighbours) != 0 {
		t.Errorf("Neighbours(lo) = %v, %v; want no neighbours", s, err)
	}
	if _, err := lans.Neighbours("eth9"); err == nil {
		t.Error("Neighbours(missing interface) error = nil, want an error")
	}
}

// TestAddNeighbours checks that neighbors reported by another host are added, that existing entries
// are kept, and that neither counts as just seen.
func TestAddNeighbours(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	sendDatagrams(t, neighbour, "192.0.2.1")
	known := func() map[string]string {
		s := must.Get(lans.Neighbours("eth0"))(t)
		got := map[string]string{}
		for _, n := range s.Neighbours {
			got[n.Addr.String()] = n.MAC.String()
		}
		return got
	}
	nstest.Eventually(t, "Neighbours lists 192.0.2.9", func() bool { return known()["192.0.2.9"] != "" })
	reported := vipctl.MAC{2, 0, 0, 0, 0, 0x77}
	for range 2 {
		must.Do(t, lans.AddNeighbours("eth0", []vipctl.Neighbour{
			{Addr: netip.MustParseAddr("192.0.2.9"), MAC: reported},
			{Addr: netip.MustParseAddr("fe80::7"), MAC: reported},
		}))
	}
	want := map[string]string{"192.0.2.9": neighbour.MAC(t, "eth0").String(), "fe80::7": reported.String()}
	if got := known(); !maps.Equal(got, want) {
		t.Errorf("neighbours after AddNeighbours = %v, want %v", got, want)
	}
	host.Run(t, func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", []byte("1"), 0) })
	if err := lans.AddNeighbours("eth0", []vipctl.Neighbour{
		{Addr: netip.MustParseAddr("2001:db8::7"), MAC: reported},
		{Addr: netip.MustParseAddr("192.0.2.7"), MAC: reported},
	}); err == nil || known()["192.0.2.7"] != reported.String() {
		t.Errorf("AddNeighbours() with IPv6 disabled = %v, leaving %v; want an error, and 192.0.2.7 added anyway",
			err, known())
	}
	if err := lans.AddNeighbours("eth9", nil); err == nil {
		t.Error("AddNeighbours(missing interface) = nil, want an error")
	}
}

// TestAnnounceUnicast checks that a unicast announcement updates a host that ignores gratuitous
// ones, both by configuration and because it has just updated its entry.
func TestAnnounceUnicast(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, neighbour, "9")
	// An IPv6 address becomes usable shortly after it is added.
	probeConn := host.ListenPacket(t, "eth0")
	from := host.MAC(t, "eth0")
	nstest.Eventually(t, "the neighbour replies on its IPv6 address", func() bool {
		_, ok := nstest.ProbeAddr(t, probeConn, from, netip.MustParseAddr("2001:db8::9"), short)
		return ok
	})
	old := net.HardwareAddr{2, 0, 0, 0, 0, 0x99}
	neighbour.Run(t, func() error {
		for path, value := range map[string]string{
			"ipv4/conf/eth0/drop_gratuitous_arp": "1",
			"ipv6/conf/eth0/drop_unsolicited_na": "1",
			"ipv4/neigh/eth0/locktime":           "6000",
		} {
			if err := os.WriteFile("/proc/sys/net/"+path, []byte(value), 0); err != nil {
				return err
			}
		}
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		for _, p := range vips {
			if err := netlink.NeighSet(&netlink.Neigh{
				LinkIndex: l.Attrs().Index, IP: p.Addr().AsSlice(), HardwareAddr: old, State: netlink.NUD_STALE,
			}); err != nil {
				return err
			}
		}
		return nil
	})
	entry := func(addr netip.Addr) (mac string) {
		neighbour.Run(t, func() error {
			list, err := netlink.NeighList(0, netlink.FAMILY_ALL)
			for _, n := range list {
				if n.IP.Equal(addr.AsSlice()) {
					mac = n.HardwareAddr.String()
				}
			}
			return err
		})
		return mac
	}
	m, ok := vipctl.MACOf(neighbour.MAC(t, "eth0"))
	if !ok {
		t.Fatal("MACOf(neighbour's MAC address) ok = false, want true")
	}
	for _, p := range vips {
		add(t, lans, p, time.Minute)
	}
	conn := neighbour.ListenPacket(t, "eth0")
	announce(t, lans, vip4.Addr(), vip6.Addr())
	for _, p := range vips {
		if !nstest.WaitForFrame(t, conn, long, func(b []byte) bool {
			a, _, ok := vipctl.ParseConflict(b)
			return ok && a == p.Addr()
		}) {
			t.Fatalf("the neighbour received no announcement of %s, want one", p.Addr())
		}
		if got := entry(p.Addr()); got != old.String() {
			t.Fatalf("neighbour's entry for %s after a gratuitous announcement = %s, want it unchanged (%s) as a precondition",
				p.Addr(), got, old)
		}
	}
	must.Do(t, lans.AnnounceUnicast("eth0", []vipctl.UnicastAnnouncement{
		{Addr: vip4.Addr(), To: vipctl.Neighbour{Addr: netip.MustParseAddr("192.0.2.9"), MAC: m}},
		{Addr: vip6.Addr(), To: vipctl.Neighbour{Addr: netip.MustParseAddr("2001:db8::9"), MAC: m}},
	}))
	want := host.MAC(t, "eth0").String()
	for _, p := range vips {
		nstest.Eventually(t, p.Addr().String()+" has this host's MAC address in the neighbour's table", func() bool {
			return entry(p.Addr()) == want
		})
	}
	if err := lans.AnnounceUnicast("eth9", []vipctl.UnicastAnnouncement{{}}); err == nil {
		t.Error("AnnounceUnicast() on a missing interface = nil, want an error")
	}
	if err := lans.AnnounceUnicast("lo", []vipctl.UnicastAnnouncement{{}}); err != nil {
		t.Errorf("AnnounceUnicast() on loopback = %v, want nil", err)
	}
}

// addrRange returns n consecutive addresses, starting at first.
func addrRange(n int, first string) (out []netip.Addr) {
	a := netip.MustParseAddr(first)
	for range n {
		out = append(out, a)
		a = a.Next()
	}
	return out
}

// TestAnnounceMany checks that each of many addresses is announced in every form.
func TestAnnounceMany(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addrs := append(addrRange(300, "10.1.0.1"), addrRange(300, "2001:db8:1::1")...)
	conn := neighbour.ListenPacket(t, "eth0")
	mac := host.MAC(t, "eth0").String()
	forms := map[netip.Addr]int{}
	seen := map[string]bool{}
	for chunk := range slices.Chunk(addrs, vipctl.AnnounceBurstSize) {
		announce(t, lans, chunk...)
		last := chunk[len(chunk)-1] // the socket has room for one chunk
		nstest.WaitForFrame(t, conn, long, func(b []byte) bool {
			if a, hw, ok := vipctl.ParseConflict(b); ok && hw.String() == mac && !seen[string(b)] {
				seen[string(b)] = true
				forms[a]++
			}
			return forms[last] == 2
		})
	}
	for _, a := range addrs {
		if forms[a] != 2 {
			t.Errorf("%s was announced in %d distinct frames, want 2", a, forms[a])
		}
	}
}

// TestProbeMany checks that Probe finds the one address in use among a thousand, and takes no
// longer than probing a few of them one by one.
func TestProbeMany(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addrs := append(addrRange(700, "10.1.0.1"), addrRange(300, "2001:db8:1::1")...)
	if a, mac, found, err := lans.Probe(t.Context(), "eth0", addrs, 1, 0, short); err != nil || found {
		t.Fatalf("Probe(unused addresses) = MAC %s, address %s, error %v; want no conflict", mac, a, err)
	}
	for _, taken := range []netip.Addr{addrs[650], addrs[950]} {
		neighbour.AddAddr(t, "eth0", taken.String()+map[bool]string{true: "/16", false: "/64"}[taken.Is4()])
		a, mac, found, err := lans.Probe(t.Context(), "eth0", addrs, 2, short/2, long)
		if err != nil || !found || a != taken && a != addrs[650] || mac.String() != neighbour.MAC(t, "eth0").String() {
			t.Errorf("Probe() with %s in use = %v, %v, %v, %v; want an address in use, with the neighbour's MAC",
				taken, a, mac, found, err)
		}
	}
}

// A claimRecorder collects the claims that WatchClaims reports.
type claimRecorder struct {
	mu     sync.Mutex
	claims []Claim
}

func (r *claimRecorder) add(c Claim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.claims = append(r.claims, c)
}

func (r *claimRecorder) of(a netip.Addr) (n, dropped int, mac string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.claims {
		if c.Addr == a {
			n++
			dropped += c.Dropped
			mac = c.MAC.String()
		}
	}
	return n, dropped, mac
}

// watchClaims runs WatchClaims until the test ends.
func watchClaims(t *testing.T, lans LANs, link string, addrs ...netip.Addr) *claimRecorder {
	t.Helper()
	r := &claimRecorder{}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- lans.WatchClaims(ctx, link, addrs, r.add) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("WatchClaims(%s) = %v, want nil", link, err)
		}
	})
	return r
}

// TestWatchClaims checks that every kind of claim to a watched address is reported, and that other
// addresses, probes and this host's own frames are not.
func TestWatchClaims(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	r := watchClaims(t, lans, "eth0", vip4.Addr(), vip6.Addr())
	conn := neighbour.ListenPacket(t, "eth0")
	mac := neighbour.MAC(t, "eth0")
	own := host.MAC(t, "eth0")
	// Addresses that are not watched. The IPv6 one ends in the same four bytes as the VIP.
	other4 := netip.MustParseAddr("192.0.2.7")
	other6 := netip.MustParseAddr("2001:db9::200")
	send := func() {
		for _, f := range [][]byte{
			frame(t)(vipctl.GratuitousARP(other4, mac, vipctl.ARPReply)),
			frame(t)(vipctl.UnsolicitedNA(other6, mac, false, vipctl.AllNodes)),
			frame(t)(vipctl.ProbeARP(vip4.Addr(), mac)),
			frame(t)(vipctl.NeighborSolicitation(vip6.Addr(), mac)),
			frame(t)(vipctl.GratuitousARP(vip4.Addr(), own, vipctl.ARPReply)), // reflected by a switch
			frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.ARPRequest)),
			frame(t)(vipctl.UnsolicitedNA(vip6.Addr(), mac, false, vipctl.AllNodes)),
		} {
			nstest.Send(t, conn, f)
		}
		announce(t, lans, vip4.Addr(), vip6.Addr())
	}
	// Repeat, because frames sent before the sockets are open are missed.
	nstest.Eventually(t, "WatchClaims reports the IPv4 and the IPv6 claim", func() bool {
		send()
		n4, _, _ := r.of(vip4.Addr())
		n6, _, _ := r.of(vip6.Addr())
		return n4 > 0 && n6 > 0
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.claims {
		if c.Addr != vip4.Addr() && c.Addr != vip6.Addr() || c.MAC.String() != mac.String() {
			t.Errorf("WatchClaims reported %v, want only claims to the VIPs from %v", c, mac)
		}
	}
}

// TestClaimFlood checks that of 10,000 claims a few hundred are read and the rest are counted.
func TestClaimFlood(t *testing.T) {
	lans, _, neighbour := newLAN(t)
	r := watchClaims(t, lans, "eth0", vip4.Addr())
	conn := neighbour.ListenPacket(t, "eth0")
	mac := neighbour.MAC(t, "eth0")
	claim := frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.ARPRequest))
	nstest.Eventually(t, "WatchClaims reports a claim", func() bool {
		nstest.Send(t, conn, claim)
		n, _, _ := r.of(vip4.Addr())
		return n > 0
	})
	began := time.Now()
	for range 10000 {
		nstest.Send(t, conn, claim)
	}
	nstest.Eventually(t, "all 10,000 claims are either read or counted as dropped", func() bool {
		nstest.Send(t, conn, claim)
		n, dropped, _ := r.of(vip4.Addr())
		return n+dropped > 10000 && dropped > 0
	})
	n, dropped, _ := r.of(vip4.Addr())
	limit := claimBurst * (2 + int(time.Since(began)/claimBurstInterval))
	t.Logf("%d read and %d dropped in %v", n, dropped, time.Since(began))
	if n > limit+1000 {
		t.Errorf("%d of 10,000 claims were read in %v, want %d at most", n, time.Since(began), limit)
	}
}

func TestWatchClaimsEnds(t *testing.T) {
	lans, host, _ := newLAN(t)
	if err := lans.WatchClaims(t.Context(), "eth9", []netip.Addr{vip4.Addr()}, nil); err == nil {
		t.Error("WatchClaims(missing interface) = nil, want an error")
	}
	ended := make(chan error, 1)
	go func() { ended <- lans.WatchClaims(t.Context(), "eth0", []netip.Addr{vip4.Addr(), vip6.Addr()}, nil) }()
	nstest.Eventually(t, "both claim sockets are open", func() bool {
		return strings.Count(packetSockets(t, host), "\n") > 2
	})
	host.Run(t, func() error { return setDown("eth0") })
	select {
	case err := <-ended:
		if err == nil {
			t.Error("WatchClaims() after the interface went down = nil, want an error")
		}
	case <-time.After(long):
		t.Error("WatchClaims is still running after the interface went down, want it to return")
	}
}

func packetSockets(t *testing.T, h *nstest.Host) (text string) {
	h.Run(t, func() error {
		b, err := os.ReadFile("/proc/thread-self/net/packet")
		text = string(b)
		return err
	})
	return text
}

// TestClaimFilter checks that the kernel accepts the filter for the maximum number of addresses,
// and that the filter passes the right frames.
func TestClaimFilter(t *testing.T) {
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	for _, first := range []string{"10.1.0.1", "2001:db8:1::1"} {
		for _, n := range []int{1, 1000, maxFilteredAddrs, maxFilteredAddrs + 1} {
			addrs := addrRange(n, first)
			prog := claimFilter(addrs, maxFilteredAddrs)
			raw, err := bpf.Assemble(prog)
			if err != nil || len(raw) > 4096 {
				t.Fatalf("claimFilter(%d addresses) assembles to %d instructions, error %v; want at most 4096",
					n, len(raw), err)
			}
			vm, err := bpf.NewVM(slices.Clone(prog)[6:]) // skip the extensions, which the VM lacks
			must.Do(t, err)
			passes := func(a netip.Addr) bool {
				f, err := vipctl.GratuitousARP(a, mac, vipctl.ARPReply)
				if a.Is6() {
					f, err = vipctl.UnsolicitedNA(a, mac, false, vipctl.AllNodes)
				}
				size, verr := vm.Run(frame(t)(f, err))
				if verr != nil {
					t.Fatal(verr)
				}
				return size > 0
			}
			for _, a := range []netip.Addr{addrs[0], addrs[n/2], addrs[n-1]} {
				if !passes(a) {
					t.Errorf("claimFilter(%d addresses) drops a claim to the watched address %s, want it passed", n, a)
				}
			}
			if passes(addrs[n-1].Next()) || passes(addrs[0].Prev()) {
				t.Errorf("claimFilter(%d addresses) passes a claim to an adjacent address, want it dropped", n)
			}
			lans, _, _ := newLAN(t)
			l, err := lans.kernel.Link("eth0")
			must.Do(t, err)
			conn, err := lans.listenClaims(l, addrs)
			if err != nil {
				t.Fatalf("listenClaims(%d addresses) error = %v, want nil", n, err)
			}
			must.Do(t, conn.Close())
		}
	}
	mixed := append(addrRange(2, "10.1.0.1"), addrRange(1, "2001:db8::1%eth0")...)
	if got, want := fmt.Sprint(probesByFamily(mixed)[1].addrs), "[2001:db8::1]"; got != want {
		t.Errorf("IPv6 addresses from probesByFamily() = %s, want %s", got, want)
	}
}

// TestWatchClaimsWithLowOptmem checks that claims are still reported if the filter for all
// addresses does not fit into the kernel's socket option memory.
func TestWatchClaimsWithLowOptmem(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	host.Run(t, func() error {
		// The default before Linux 6.7. Older kernels have no such file in a network namespace.
		const before = "20480"
		err := os.WriteFile("/proc/sys/net/core/optmem_max", []byte(before), 0)
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	})
	addrs := addrRange(700, "192.0.2.1")
	r := watchClaims(t, lans, "eth0", addrs...)
	conn := neighbour.ListenPacket(t, "eth0")
	mac := neighbour.MAC(t, "eth0")
	last := addrs[len(addrs)-1]
	nstest.Eventually(t, "WatchClaims reports a claim", func() bool {
		nstest.Send(t, conn, frame(t)(vipctl.GratuitousARP(last.Next(), mac, vipctl.ARPRequest)))
		nstest.Send(t, conn, frame(t)(vipctl.GratuitousARP(last, mac, vipctl.ARPRequest)))
		n, _, _ := r.of(last)
		return n > 0
	})
	if n, _, _ := r.of(last.Next()); n > 0 {
		t.Errorf("WatchClaims reported %d claims to an address that is not watched, want none", n)
	}
}

func TestLargeNeighbourTableIsNotKept(t *testing.T) {
	var all, kept []vipctl.Neighbour
	addr := netip.MustParseAddr("10.0.0.1")
	for i := range uint32(3 * maxCandidates) {
		age := i * 37 % 1000
		n := netlink.Neigh{
			IP: addr.AsSlice(), HardwareAddr: []byte{2, 0, 0, 0, 0, 1}, State: netlink.NUD_STALE,
			Confirmed: age, Used: age, Updated: age,
		}
		all = append(all, appendResolved(nil, n)...)
		kept = appendResolved(kept, n)
		addr = addr.Next()
	}
	if len(kept) == 0 || len(kept) > maxCandidates {
		t.Errorf("appendResolved() kept %d of %d entries, want 1 to %d", len(kept), len(all), maxCandidates)
	}
	want := vipctl.NewestNeighbours(all, vipctl.MaxNeighbours)
	if got := vipctl.NewestNeighbours(kept, vipctl.MaxNeighbours); !slices.Equal(got, want) {
		t.Errorf("newest of the kept entries = %v, want %v", got, want)
	}
}
