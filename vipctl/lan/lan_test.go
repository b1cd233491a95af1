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

// newLAN returns a host with its LANs, connected to a neighbour by eth0.
func newLAN(t *testing.T) (lans LANs, host, neighbour *nstest.Host) {
	host = nstest.New(t)
	neighbour = nstest.New(t)
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	host.Run(t, func() error {
		k, err := kernel.Open()
		if err == nil {
			t.Cleanup(func() { k.Close() })
		}
		lans = Of(k)
		return err
	})
	return lans, host, neighbour
}

func addHostAddrs(t *testing.T, h *nstest.Host, last string) {
	t.Helper()
	h.AddAddr(t, "eth0", "192.0.2."+last+"/24")
	h.AddAddr(t, "eth0", "2001:db8::"+last+"/64")
}

func add(t *testing.T, lans LANs, p netip.Prefix, valid time.Duration) {
	t.Helper()
	must.Do(t, lans.kernel.AddAddresses([]vipctl.Address{{Link: "eth0", Prefix: p}}, valid))
}

func setDown(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetDown(l)
}

// announce announces addrs, and retries if sending times out on a busy machine.
func announce(t *testing.T, lans LANs, addrs ...netip.Addr) {
	t.Helper()
	nstest.Eventually(t, "Announce succeeds without a timeout", func() bool {
		err := lans.Announce("eth0", addrs)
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
	lans, host, neighbour := newLAN(t)
	check := func() {
		t.Helper()
		conn := neighbour.ListenPacket(t, "eth0")
		mac := host.MAC(t, "eth0")
		for name, want := range map[string][]byte{
			"request":  frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.ARPRequest)),
			"reply":    frame(t)(vipctl.GratuitousARP(vip4.Addr(), mac, vipctl.ARPReply)),
			"neighbor": frame(t)(vipctl.UnsolicitedNA(vip6.Addr(), mac, false, vipctl.AllNodes)),
		} {
			announce(t, lans, vip4.Addr())
			announce(t, lans, vip6.Addr())
			if !nstest.WaitForFrame(t, conn, long, func(b []byte) bool { return slices.Equal(b, want) }) {
				t.Errorf("the neighbour did not receive the %s announcement, want the frame %x", name, want)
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
	if !lans.isIPv6Router("eth0") {
		t.Error("isIPv6Router() with forwarding enabled = false, want true")
	}
	if err := lans.Announce("eth9", []netip.Addr{vip4.Addr()}); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("Announce() on a missing interface = %v, want ErrNoLink", err)
	}
	if err := lans.Announce("lo", []netip.Addr{vip4.Addr()}); err != nil {
		t.Errorf("Announce() on loopback = %v, want nil", err)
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
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	probe := func(p netip.Prefix, wait time.Duration) string {
		t.Helper()
		_, mac, found, err := lans.Probe(t.Context(), "eth0", []netip.Addr{p.Addr()}, 2, short/2, wait)
		if err != nil || found != (mac != nil) {
			t.Fatalf("Probe(%s) = MAC %v, found %v, error %v; want no error, and a MAC exactly if found",
				p, mac, found, err)
		}
		return mac.String()
	}
	for _, p := range vips {
		if got := probe(p, short); got != "" {
			t.Errorf("Probe(unused address %s) found it at %s, want no conflict", p, got)
		}
	}
	addHostAddrs(t, neighbour, "200")
	for _, p := range vips {
		// A reply to all nodes is lost if the neighbour table, which all namespaces share, is full.
		nstest.Eventually(t, "Probe finds "+p.String()+" at the neighbour's MAC address", func() bool {
			return probe(p, time.Second) == neighbour.MAC(t, "eth0").String()
		})
	}
}

// TestProbeSelf checks that a reply from a second interface of this host on the same LAN is not a
// conflict.
func TestProbeSelf(t *testing.T) {
	lans, host, _ := newLAN(t)
	nstest.Connect(t, host, "loop0", host, "loop1")
	add(t, lans, netip.MustParsePrefix("192.0.2.200/32"), time.Minute)
	_, mac, found, err := lans.Probe(t.Context(), "loop0", []netip.Addr{vip4.Addr()}, 1, 0, short)
	if err != nil || found {
		t.Errorf("Probe(address of this host) = MAC %v, found %v, error %v; want no conflict", mac, found, err)
	}
	conn := host.ListenPacket(t, "loop0")
	if _, ok := nstest.ProbeAddr(t, conn, host.MAC(t, "loop0"), vip4.Addr(), long); !ok {
		t.Error("the host's second interface did not reply to a probe, want a reply as a precondition of the test")
	}
}

func TestProbeEndsWithItsContext(t *testing.T) {
	lans, _, _ := newLAN(t)
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(short/3, cancel)
	_, _, _, err := lans.Probe(ctx, "eth0", []netip.Addr{vip4.Addr()}, 1, 0, time.Hour)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Probe() with a cancelled context: error = %v, want context.Canceled", err)
	}
}
