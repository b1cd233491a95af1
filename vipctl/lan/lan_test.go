package lan

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

var (
	vip4 = netip.MustParsePrefix("192.0.2.200/24")
	vip6 = netip.MustParsePrefix("2001:db8::200/64")
	vips = []netip.Prefix{vip4, vip6}
)

const long, short = nstest.LongTimeout, nstest.QuietPeriod

// lan is a host with its LANs, and a neighbour.
func lan(t *testing.T) (on LANs, host, neighbour *nstest.Host) {
	host = nstest.New(t)
	neighbour = nstest.New(t)
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	host.Run(t, func() error {
		k, err := kernel.Open()
		if err == nil {
			t.Cleanup(func() { k.Close() })
		}
		on = Of(k)
		return err
	})
	return on, host, neighbour
}

func number(t *testing.T, h *nstest.Host, last string) {
	t.Helper()
	h.AddAddr(t, "eth0", "192.0.2."+last+"/24")
	h.AddAddr(t, "eth0", "2001:db8::"+last+"/64")
}

func add(t *testing.T, on LANs, p netip.Prefix, valid time.Duration) {
	t.Helper()
	must.Do(t, on.kernel.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}, valid))
}

func setDown(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetDown(l)
}

// announce announces addresses, again where a busy machine did not take the frames in time.
func announce(t *testing.T, on LANs, addrs ...netip.Addr) {
	t.Helper()
	nstest.Eventually(t, "the device takes the frames", func() bool {
		err := on.Announce("eth0", addrs)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
		if err != nil {
			eventually.RecordRetry(t, "%v", err)
		}
		return err == nil
	})
}

// TestAnnounce captures announcements at the other end of the link, also after the interface has
// changed its MAC address and after it has been recreated.
func TestAnnounce(t *testing.T) {
	on, host, neighbour := lan(t)
	check := func() {
		t.Helper()
		conn := neighbour.ListenPacket(t, "eth0")
		mac := host.MAC(t, "eth0")
		for name, want := range map[string][]byte{
			"request":  frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.Request)),
			"reply":    frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.Reply)),
			"neighbor": frame(t)(vipctl.UnsolicitedNA(vip6.Addr(), mac, false, vipctl.AllNodes)),
		} {
			announce(t, on, vip4.Addr())
			announce(t, on, vip6.Addr())
			if !nstest.WaitForFrame(t, conn, long, func(b []byte) bool { return slices.Equal(b, want) }) {
				t.Errorf("%s not heard", name)
			}
		}
	}
	check()
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetHardwareAddr(l, net.HardwareAddr{2, 0, 0, 0, 0, 0x42})
	})
	check()
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkDel(l)
	})
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	check()
	host.Run(t, func() error {
		return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/forwarding", []byte("1"), 0)
	})
	if !on.isIPv6Router("eth0") {
		t.Error("a router is not seen as one")
	}
	if err := on.Announce("eth9", []netip.Addr{vip4.Addr()}); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("where there is no device: %v", err)
	}
	if err := on.Announce("lo", []netip.Addr{vip4.Addr()}); err != nil {
		t.Errorf("where there is nobody to tell: %v", err)
	}
}

func frame(t *testing.T) func([]byte, error) []byte {
	return func(b []byte, err error) []byte {
		t.Helper()
		must.Do(t, err)
		return b
	}
}

func TestProbe(t *testing.T) {
	on, host, neighbour := lan(t)
	number(t, host, "1")
	probe := func(p netip.Prefix, wait time.Duration) string {
		t.Helper()
		_, mac, found, err := on.Probe(t.Context(), "eth0", []netip.Addr{p.Addr()}, 2, short/2, wait)
		if err != nil || found != (mac != nil) {
			t.Fatalf("%s: %v %v %v", p, mac, found, err)
		}
		return mac.String()
	}
	for _, p := range vips {
		if got := probe(p, short); got != "" {
			t.Errorf("%s: nobody has it, but %s", p, got)
		}
	}
	number(t, neighbour, "200")
	for _, p := range vips {
		// An answer to all nodes is lost when the neighbour table is full, which all namespaces of
		// the machine share.
		nstest.Eventually(t, p.String()+" is found", func() bool {
			return probe(p, time.Second) == neighbour.MAC(t, "eth0").String()
		})
	}
}

// TestProbeSelf checks that a reply from a second interface of this host on the same LAN is not a
// conflict.
func TestProbeSelf(t *testing.T) {
	on, host, _ := lan(t)
	nstest.Connect(t, host, "loop0", host, "loop1")
	add(t, on, netip.MustParsePrefix("192.0.2.200/32"), time.Minute)
	if _, mac, found, err := on.Probe(t.Context(), "loop0", []netip.Addr{vip4.Addr()}, 1, 0, short); err != nil ||
		found {
		t.Errorf("found itself: %v %v %v", mac, found, err)
	}
	conn := host.ListenPacket(t, "loop0")
	if _, ok := nstest.ProbeAddr(t, conn, host.MAC(t, "loop0"), vip4.Addr(), long); !ok {
		t.Error("the other end did not answer at all: this test proves nothing")
	}
}

func TestProbeEndsWithItsContext(t *testing.T) {
	on, _, _ := lan(t)
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(short/3, cancel)
	if _, _, _, err := on.Probe(ctx, "eth0", []netip.Addr{vip4.Addr()}, 1, 0, time.Hour); !errors.Is(err,
		context.Canceled) {
		t.Errorf("err = %v", err)
	}
}
