package fence

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// This file has the helpers of the tests that run in network namespaces. In their failure messages,
// "control" marks a check that the traffic flows when the fence should let it. Without that check,
// a missing reply would prove nothing.

var (
	vip4 = netip.MustParseAddr("192.0.2.200")
	vip6 = netip.MustParseAddr("2001:db8::200")
)

const (
	long  = nstest.LongTimeout
	short = nstest.QuietPeriod
)

// timeoutFor returns how long to wait for an event, depending on whether it is expected.
func timeoutFor(expected bool) time.Duration {
	if expected {
		return long
	}
	return short
}

// now returns the time on the fence's clock. It clears relayBit, as SetUntil does, so that a
// deadline reads back unchanged.
func now(t testing.TB) election.Instant { return election.Instant(nstest.Boottime(t)) &^ relayBit }

// forEachKind runs test in a parallel subtest for each attachment mechanism.
func forEachKind(t *testing.T, test func(*testing.T, AttachMode)) {
	nstest.RequireRoot(t)
	for _, kind := range []AttachMode{TCX, Clsact} {
		t.Run(kind.String(), func(t *testing.T) {
			if kind == TCX && !hasTCX() {
				t.Skip("tcx needs Linux 6.6 or later")
			}
			t.Parallel() // each subtest has its own namespaces
			test(t, kind)
		})
	}
}

func hasTCX() bool {
	kind, _ := DetectAttachMode()
	return kind != Clsact // if neither kind works, let the test run and report the error
}

// newHostPair returns a host that has both VIPs on eth0, and a client connected to it.
func newHostPair(t *testing.T) (holder, client *nstest.Host) {
	holder = nstest.New(t)
	client = nstest.New(t)
	nstest.Connect(t, holder, "eth0", client, "eth0")
	holder.AddAddr(t, "eth0", "192.0.2.1/24")
	holder.AddAddr(t, "eth0", "2001:db8::1/64")
	client.AddAddr(t, "eth0", "192.0.2.9/24")
	client.AddAddr(t, "eth0", "2001:db8::9/64")
	holder.AddAddr(t, "eth0", vip4.String()+"/24")
	holder.AddAddr(t, "eth0", vip6.String()+"/64")
	// Permanent neighbor entries let the tests check IP independently of ARP and ND.
	client.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		for _, a := range []netip.Addr{vip4, vip6} {
			neighbor := &netlink.Neigh{
				LinkIndex:    l.Attrs().Index,
				IP:           a.AsSlice(),
				State:        netlink.NUD_PERMANENT,
				HardwareAddr: holder.MAC(t, "eth0"),
			}
			if err := netlink.NeighSet(neighbor); err != nil {
				return err
			}
		}
		return nil
	})
	return holder, client
}

// openFence opens the fence with the tag abc123 on a host, and closes it when the test ends.
func openFence(t *testing.T, h *nstest.Host, kind AttachMode) *Fence {
	t.Helper()
	var f *Fence
	h.Run(t, func() (err error) {
		f, err = Open(Options{Tag: "abc123", kind: kind})
		return err
	})
	t.Cleanup(func() { f.Close() })
	return f
}

func attachAll(t *testing.T, f *Fence) []string {
	t.Helper()
	return must.Get(f.AttachAll())(t)
}

func setDeadline(t testing.TB, f *Fence, addr netip.Addr, until election.Instant) {
	t.Helper()
	must.Do(t, f.SetUntil([]netip.Addr{addr}, vipctl.Boottime(until)))
}

func setBlocklist(t *testing.T, f *Fence, addrs ...netip.Addr) {
	t.Helper()
	must.Do(t, f.SetBlocklist(addrs))
}

// equalSorted sorts got in place, and reports whether it then equals want.
func equalSorted(got, want []string) bool {
	slices.Sort(got)
	return slices.Equal(got, want)
}

func devicesOf(t *testing.T, h *nstest.Host) (devices []device) {
	t.Helper()
	h.Run(t, func() (err error) {
		devices, err = listDevices()
		return err
	})
	return devices
}

func deviceNamed(t *testing.T, h *nstest.Host, name string) device {
	t.Helper()
	for _, d := range devicesOf(t, h) {
		if d.name == name {
			return d
		}
	}
	t.Fatalf("listDevices() has no interface named %s, want one", name)
	return device{}
}

func indexOf(t *testing.T, h *nstest.Host, name string) (index int) {
	t.Helper()
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err == nil {
			index = l.Attrs().Index
		}
		return err
	})
	return index
}

func uplinkOf(t *testing.T, h *nstest.Host, name string) Uplink {
	t.Helper()
	return Uplink{Index: indexOf(t, h, name), MAC: h.MAC(t, name)}
}

// countPrograms returns the number of programs attached in one direction of an interface.
func countPrograms(t *testing.T, h *nstest.Host, att attacher, d device, dir direction) (n int) {
	t.Helper()
	h.Run(t, func() error {
		list, err := att.listPrograms(d, dir)
		n = len(list)
		return err
	})
	return n
}

// runCommands runs commands on a host. Each is split at spaces, without a shell.
func runCommands(t *testing.T, h *nstest.Host, commands ...string) {
	t.Helper()
	for _, c := range commands {
		h.Run(t, func() error {
			args := strings.Fields(c)
			if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", c, err, out)
			}
			return nil
		})
	}
}

func addrPort(addr string, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(addr), port)
}

// sendUDP sends a datagram of the given size. The host need not have the source address.
func sendUDP(t *testing.T, h *nstest.Host, from, to netip.AddrPort, size int) {
	t.Helper()
	setOptions := func(_, _ string, c syscall.RawConn) (err error) {
		controlErr := c.Control(func(fd uintptr) {
			// A child process that a parallel test is starting can briefly keep the previous
			// socket open.
			if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
				return
			}
			if from.Addr().Is4() {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1)
			} else {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_TRANSPARENT, 1)
			}
		})
		return cmp.Or(controlErr, err)
	}
	h.Run(t, func() error {
		d := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(from), Control: setOptions}
		conn, err := d.Dial("udp", to.String())
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := conn.Write(make([]byte, size)); !errors.Is(err, unix.EPERM) { // nftables has dropped it
			return err
		}
		return nil
	})
}

// sendFrame sends a raw frame on the named interface of a host.
func sendFrame(t *testing.T, h *nstest.Host, link string, frame []byte) {
	t.Helper()
	conn := h.ListenPacket(t, link)
	defer conn.Close()
	nstest.Send(t, conn, frame)
}

// announce sends a gratuitous ARP request or an unsolicited Neighbor Advertisement for addr.
func announce(t *testing.T, h *nstest.Host, link string, addr netip.Addr) {
	t.Helper()
	mac := h.MAC(t, link)
	if addr.Is4() {
		sendFrame(t, h, link, must.Get(vipctl.GratuitousARP(addr, mac, vipctl.ARPRequest))(t))
		return
	}
	sendFrame(t, h, link, must.Get(vipctl.UnsolicitedNA(addr, mac, false, vipctl.AllNodes))(t))
}

// discardFrames discards the frames that conn has received so far.
func discardFrames(t *testing.T, conn *packet.Conn) {
	t.Helper()
	nstest.WaitForFrame(t, conn, time.Millisecond, func([]byte) bool { return false })
}

// hasSender reports whether a frame has addr as its ARP sender or IP source address.
func hasSender(frame []byte, addr netip.Addr) bool {
	if len(frame) < 34 {
		return false
	}
	raw := addr.AsSlice()
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_ARP:
		return bytes.Equal(frame[28:32], raw)
	case unix.ETH_P_IP:
		return bytes.Equal(frame[26:30], raw)
	case unix.ETH_P_IPV6:
		return len(frame) >= 54 && bytes.Equal(frame[22:38], raw)
	}
	return false
}

// sentFrom returns a matcher for nstest.WaitForFrame that accepts frames from addr.
func sentFrom(addr netip.Addr) func(frame []byte) bool {
	return func(frame []byte) bool { return hasSender(frame, addr) }
}
