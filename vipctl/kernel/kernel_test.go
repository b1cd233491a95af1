package kernel

import (
	"errors"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

var (
	vip4 = netip.MustParsePrefix("192.0.2.200/24")
	vip6 = netip.MustParsePrefix("2001:db8::200/64")
	vips = []netip.Prefix{vip4, vip6}
)

const long, short = nstest.LongTimeout, nstest.QuietPeriod

// newLAN returns a host with a Kernel, connected to a neighbour by eth0.
func newLAN(t *testing.T) (k *Kernel, host, neighbour *nstest.Host) {
	host = nstest.New(t)
	neighbour = nstest.New(t)
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	return open(t, host), host, neighbour
}

func open(t *testing.T, host *nstest.Host) *Kernel {
	t.Helper()
	var k *Kernel
	host.Run(t, func() (err error) {
		k, err = Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	return k
}

func addHostAddrs(t *testing.T, h *nstest.Host, last string) {
	t.Helper()
	h.AddAddr(t, "eth0", "192.0.2."+last+"/24")
	h.AddAddr(t, "eth0", "2001:db8::"+last+"/64")
}

func add(t *testing.T, k *Kernel, p netip.Prefix, valid time.Duration) {
	t.Helper()
	must.Do(t, k.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}, valid))
}

func remove(t *testing.T, k *Kernel, p netip.Prefix) {
	t.Helper()
	must.Do(t, k.RemoveAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}))
}

// find returns the kernel's entry for p, or nil if there is none.
func find(t *testing.T, k *Kernel, p netip.Prefix) *address {
	t.Helper()
	all := must.Get(k.addresses())(t)
	for _, a := range all {
		if a.prefix == p {
			return &a
		}
	}
	return nil
}

func TestAddRefreshRemove(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, p := range append(vips, netip.MustParsePrefix("198.51.100.7/32"),
		netip.MustParsePrefix("2001:db8:1::7/128")) {
		for _, valid := range []time.Duration{59500 * time.Millisecond, 100 * time.Second, 30 * time.Second} {
			began := time.Now()
			add(t, k, p, valid)
			a := find(t, k, p)
			if a == nil {
				t.Fatalf("%s is missing after AddAddresses, want it present", p)
			}
			maxValid := time.Duration(math.Ceil(valid.Seconds())) * time.Second
			if a.permanent || a.lifetime > maxValid || a.lifetime < valid-time.Since(began)-time.Second {
				t.Errorf("%s has a lifetime of %s, want about %s and at most %s", p, a.lifetime, valid, maxValid)
			}
			if a.flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED) != 0 {
				t.Errorf("%s has flags %#x, want neither tentative nor dadfailed", p, a.flags)
			}
			if p.Addr().Is6() && a.flags&unix.IFA_F_DEPRECATED == 0 {
				t.Errorf("%s has flags %#x, want deprecated so that it is not chosen as a source", p, a.flags)
			}
		}
		remove(t, k, p)
		if find(t, k, p) != nil {
			t.Errorf("%s is present after RemoveAddresses, want it gone", p)
		}
		remove(t, k, p) // removing a missing address succeeds
	}
}

func TestExpires(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, p := range vips {
		add(t, k, p, time.Millisecond) // rounded up to a second
	}
	for _, p := range vips {
		nstest.Eventually(t, p.String()+" expires", func() bool { return find(t, k, p) == nil })
	}
	checkOnLink(t, k, host, true)
}

// checkOnLink checks whether the host has on-link routes to its own subnets, and that they use its
// own addresses as the source.
func checkOnLink(t *testing.T, k *Kernel, host *nstest.Host, want bool) {
	t.Helper()
	for dst, source := range map[string]string{"192.0.2.77": "192.0.2.1", "2001:db8::77": "2001:db8::1"} {
		host.Run(t, func() error {
			routes, err := netlink.RouteGet(netip.MustParseAddr(dst).AsSlice())
			ok := err == nil && len(routes) == 1 && routes[0].Gw == nil
			if ok != want {
				t.Errorf("route to %s = %v, %v; want on-link = %v", dst, routes, err, want)
			}
			if ok && routes[0].Src.String() != source {
				t.Errorf("source towards %s is %s, want %s", dst, routes[0].Src, source)
			}
			return nil
		})
	}
}

// TestRoutesSurvive checks that adding, renewing and removing a VIP leave the host's routes
// unchanged, even if the prefix lengths differ.
func TestRoutesSurvive(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, p := range append(vips, netip.MustParsePrefix("192.0.2.200/25"), netip.MustParsePrefix("192.0.2.200/16"),
		netip.MustParsePrefix("2001:db8::200/48"), netip.MustParsePrefix("2001:db8::200/128")) {
		checkOnLink(t, k, host, true)
		add(t, k, p, time.Minute)
		checkOnLink(t, k, host, true)
		add(t, k, p, time.Minute)
		checkOnLink(t, k, host, true)
		remove(t, k, p)
		checkOnLink(t, k, host, true)
	}
}

// TestRemovingPrimaryVIPKeepsHostAddress checks that removing a VIP that was added before the
// host's own address does not remove that address too.
func TestRemovingPrimaryVIPKeepsHostAddress(t *testing.T) {
	k, host, _ := newLAN(t)
	host.Run(t, func() error { return os.WriteFile(sysctlPath("ipv4", "all", "promote_secondaries"), []byte("0"), 0) })
	host.Run(t, func() error { return os.WriteFile(sysctlPath("ipv4", "eth0", "promote_secondaries"), []byte("0"), 0) })
	for _, p := range vips {
		add(t, k, p, time.Minute)
	}
	second := netip.MustParsePrefix("192.0.2.201/24")
	add(t, k, second, time.Minute)
	addHostAddrs(t, host, "1")
	for _, p := range vips {
		add(t, k, p, time.Minute)
		remove(t, k, p)
	}
	if find(t, k, netip.MustParsePrefix("192.0.2.1/24")) == nil {
		t.Error("the host's own address is missing after removing the primary VIP, want it kept")
	}
	if find(t, k, second) == nil {
		t.Error("the second VIP is missing after removing the primary VIP, want it kept")
	}
	remove(t, k, second)
	checkOnLink(t, k, host, true)
}

func TestOtherPrefixLengthIsReplaced(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, p := range vips {
		add(t, k, p, time.Minute)
		single := netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
		add(t, k, single, time.Minute)
		if find(t, k, p) != nil || find(t, k, single) == nil {
			t.Errorf("after changing the prefix length: %s is %v and %s is %v, want only the latter present",
				p, find(t, k, p), single, find(t, k, single))
		}
		remove(t, k, p) // removal ignores the prefix length
		if find(t, k, single) != nil {
			t.Errorf("%s is present after removal with another prefix length, want it gone", single)
		}
	}
}

func TestPermanentIsNotOurs(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "200")
	for _, p := range vips {
		if err := k.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}, time.Minute); err == nil {
			t.Errorf("AddAddresses(%s), a permanent address of the host = nil, want an error", p)
		}
		if err := k.RemoveAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}); err == nil {
			t.Errorf("RemoveAddresses(%s), a permanent address of the host = nil, want an error", p)
		}
		if a := find(t, k, p); a == nil || !a.permanent {
			t.Errorf("the host's address %s is now %+v, want it still present and permanent", p, a)
		}
	}
}

func TestIPv6Off(t *testing.T) {
	k, host, _ := newLAN(t)
	host.Run(t, func() error {
		return os.WriteFile("/proc/sys/net/ipv6/conf/all/disable_ipv6", []byte("1"), 0)
	})
	hasAdvice := func(err error) bool {
		return err != nil && strings.Contains(err.Error(), "disable_ipv6") &&
			strings.Contains(err.Error(), splitGroupHint)
	}
	if err := k.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: vip6}}, time.Minute); !hasAdvice(err) {
		t.Errorf("AddAddresses() with IPv6 disabled = %v, want an error that mentions disable_ipv6 and a separate group",
			err)
	}
	host.Run(t, func() error {
		if _, err := k.LinkFor(vip6.Addr()); !hasAdvice(err) {
			t.Errorf("LinkFor() with IPv6 disabled = %v, want an error that mentions disable_ipv6 and a separate group",
				err)
		}
		return nil
	})
}

func TestNoLink(t *testing.T) {
	k, _, _ := newLAN(t)
	if err := k.AddAddresses([]vipctl.Address{{Link: "eth9", Prefix: vip4}}, time.Minute); !errors.Is(err, ErrNoLink) {
		t.Errorf("AddAddresses() on a missing interface = %v, want ErrNoLink", err)
	}
	if err := k.RemoveAddresses([]vipctl.Address{{Link: "eth9", Prefix: vip4}}); err != nil {
		t.Errorf("RemoveAddresses() on a missing interface = %v, want nil", err)
	}
	if _, err := k.Link("eth9"); !errors.Is(err, ErrNoLink) {
		t.Errorf("Link(missing interface) error = %v, want ErrNoLink", err)
	}
	if err := k.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: netip.Prefix{}}}, time.Minute); err == nil {
		t.Error("AddAddresses(zero prefix) = nil, want an error")
	}
}

func TestManagedAddresses(t *testing.T) {
	k, host, neighbour := newLAN(t)
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	addHostAddrs(t, host, "1")
	addHostAddrs(t, host, "203") // permanent, so never managed
	for _, p := range vips {
		add(t, k, p, time.Minute)
	}
	onEth1 := vipctl.Address{Link: "eth1", Prefix: netip.MustParsePrefix("192.0.2.202/32")}
	must.Do(t, k.AddAddresses([]vipctl.Address{onEth1}, time.Minute))
	add(t, k, netip.MustParsePrefix("192.0.2.99/24"), time.Minute) // managed, but does not match
	again := open(t, host)                                         // as after a restart
	found := must.Get(again.ManagedAddresses(func(a netip.Addr) bool {
		return strings.HasSuffix(a.String(), ".1") || strings.Contains(a.String(), "20")
	}))(t)
	var got []string
	for _, f := range found {
		got = append(got, f.Link+" "+f.Prefix.String())
		if f.Valid <= 0 || f.Valid > time.Minute {
			t.Errorf("ManagedAddresses() reports %v as valid for %s, want more than 0 and at most a minute",
				f.Prefix, f.Valid)
		}
	}
	slices.Sort(got)
	want := []string{"eth0 192.0.2.200/24", "eth0 2001:db8::200/64", "eth1 192.0.2.202/32"}
	if !slices.Equal(got, want) {
		t.Errorf("ManagedAddresses() = %v, want %v", got, want)
	}
}

func TestLinkFor(t *testing.T) {
	k, host, neighbour := newLAN(t)
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	addHostAddrs(t, host, "1")
	host.AddAddr(t, "eth1", "192.0.2.2/25")
	host.AddAddr(t, "eth1", "203.0.113.1/24")
	host.AddAddr(t, "eth0", "203.0.113.2/24")
	host.AddAddr(t, "lo", "192.0.2.3/26") // loopback leads to no other host
	add(t, k, netip.MustParsePrefix("10.9.9.9/8"), time.Minute)
	for addr, want := range map[string]string{
		"192.0.2.200":   "eth0",
		"192.0.2.20":    "eth1", // the longer prefix wins
		"2001:db8::200": "eth0",
		"10.1.1.1":      "", // only a VIP is in that subnet
		"203.0.113.200": "", // ambiguous
		"8.8.8.8":       "",
	} {
		got, err := k.LinkFor(netip.MustParseAddr(addr))
		if got != want || (err == nil) != (want != "") {
			t.Errorf("LinkFor(%s) = %q, %v; want %q, with an error only if that is empty", addr, got, err, want)
		}
		if err != nil && !strings.Contains(err.Error(), "interface:") {
			t.Errorf("LinkFor(%s) error = %v, want advice to set `interface:`", addr, err)
		}
	}
}

// TestLinkForKeepsCurrentInterface checks that an address stays on its interface while the host has
// the network there, unless the interface becomes a port of a bridge that also has the network.
// Adding or removing a VIP does not change the networks.
func TestLinkForKeepsCurrentInterface(t *testing.T) {
	k, host, neighbour := newLAN(t)
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	addHostAddrs(t, host, "1")
	host.AddAddr(t, "eth1", "192.0.2.2/25")
	vip := netip.MustParseAddr("192.0.2.20")
	snapshot := func() *Snapshot {
		return must.Get(k.Snapshot())(t)
	}
	before := snapshot().Networks()
	add(t, k, netip.MustParsePrefix("10.9.9.9/8"), time.Minute)
	if now := snapshot().Networks(); len(before) == 0 || !slices.Equal(before, now) {
		t.Errorf("Networks() after adding a VIP = %v, want the same non-empty list as before, %v", now, before)
	}
	host.AddAddr(t, "eth1", "10.8.8.8/8")
	k.SetVIPFunc(func(a netip.Addr) bool { return a == netip.MustParseAddr("10.8.8.8") })
	if now := snapshot().Networks(); !slices.Equal(before, now) {
		t.Errorf("Networks() after another program added a VIP = %v, want the same as before, %v", now, before)
	}
	for now, want := range map[string]string{"": "eth1", "eth0": "eth0", "eth1": "eth1", "gone": "eth1"} {
		if got, err := snapshot().LinkFor(vip, now); got != want || err != nil {
			t.Errorf("LinkFor(vip, current %q) = %q, %v; want %q", now, got, err, want)
		}
	}
	host.Run(t, func() error {
		br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
		port, err := netlink.LinkByName("eth0")
		return errors.Join(err, netlink.LinkAdd(br), netlink.LinkSetMaster(port, br))
	})
	host.AddAddr(t, "br0", "192.0.2.3/26")
	if got, err := snapshot().LinkFor(vip, "eth0"); got != "br0" || err != nil {
		t.Errorf("LinkFor(vip, current bridge port) = %q, %v; want br0", got, err)
	}
	if slices.Equal(before, snapshot().Networks()) {
		t.Error("Networks() is unchanged after adding a subnet on a new interface, want it to differ")
	}
}

func TestLink(t *testing.T) {
	k, host, neighbour := newLAN(t)
	got := must.Get(k.Link("eth0"))(t)
	if got.Name != "eth0" || got.Index == 0 || got.MTU != 1500 || !got.Up || !got.Carrier ||
		got.MAC.String() != host.MAC(t, "eth0").String() {
		t.Errorf("Link(eth0) = %+v, want it up with carrier, an index, MTU 1500 and MAC %v", got, host.MAC(t, "eth0"))
	}
	neighbour.Run(t, func() error { return setDown("eth0") })
	nstest.Eventually(t, "carrier is lost", func() bool {
		l, err := k.Link("eth0")
		return err == nil && l.Up && !l.Carrier
	})
}

func setDown(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetDown(l)
}

func TestLifetimeSeconds(t *testing.T) {
	for d, want := range map[time.Duration]int{
		-time.Second: 1, 0: 1, 1: 1, time.Second: 1, time.Second + 1: 2, 10 * time.Second: 10,
		math.MaxInt64: 120,
	} {
		if got := lifetimeSeconds(d); got != want {
			t.Errorf("lifetimeSeconds(%s) = %d, want %d", d, got, want)
		}
	}
}
