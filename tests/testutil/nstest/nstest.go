// Package nstest builds small networks out of network namespaces for tests that
// need a real kernel.
//
// The namespaces have no name and vanish with the test, however it ends.
package nstest

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/vipctl"
)

// NeedRoot skips the test, saying why, unless it runs as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: needs root, to make network namespaces; run: sudo go test")
	}
}

// A Host is a network namespace with its loopback up.
type Host struct {
	*netns.Handle
}

// New makes a host.
func New(t testing.TB) *Host {
	t.Helper()
	RequireRoot(t)
	ns, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ns.Close() })
	h := &Host{ns}
	h.Run(t, func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(lo)
	})
	return h
}

// Run calls f on a thread of the host and fails the test on its error.
func (h *Host) Run(t testing.TB, f func() error) {
	t.Helper()
	if err := h.Do(f); err != nil {
		t.Fatal(err)
	}
}

// Connect puts a cable between two hosts: a device of the given name in each, up,
// with carrier, without IPv6 link-local addresses of their own making.
func Connect(t testing.TB, a *Host, aName string, b *Host, bName string) {
	t.Helper()
	a.Run(t, func() error {
		if err := netlink.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: aName}, PeerName: bName, PeerNamespace: netlink.NsFd(b.Fd()),
		}); err != nil {
			return err
		}
		return SetLinkUp(aName)
	})
	b.Run(t, func() error { return SetLinkUp(bName) })
	a.waitOperUp(t, aName)
	b.waitOperUp(t, bName)
}

// running waits until the kernel passes frames on a device, which is a little
// after it has been set up; what is sent before is lost.
func (h *Host) waitOperUp(t testing.TB, name string) {
	t.Helper()
	Eventually(t, name+" runs", func() bool {
		var l netlink.Link
		h.Run(t, func() (err error) {
			l, err = netlink.LinkByName(name)
			return err
		})
		return l.Attrs().OperState == netlink.OperUp
	})
}

const genModeNone = 1 // IN6_ADDR_GEN_MODE_NONE of include/uapi/linux/if_link.h

// Up brings a device of the calling thread's namespace up.
func SetLinkUp(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetIP6AddrGenMode(l, genModeNone); err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

// Addr adds a permanent address.
func (h *Host) AddAddr(t testing.TB, name, prefix string) {
	t.Helper()
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		a, err := netlink.ParseAddr(prefix)
		if err != nil {
			return err
		}
		if a.IP.To4() == nil {
			a.Flags = unix.IFA_F_NODAD
		}
		return netlink.AddrAdd(l, a)
	})
}

// MAC returns a device's hardware address.
func (h *Host) MAC(t testing.TB, name string) net.HardwareAddr {
	t.Helper()
	var mac net.HardwareAddr
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err == nil {
			mac = l.Attrs().HardwareAddr
		}
		return err
	})
	return mac
}

// Open opens a packet socket for all frames of a device.
func (h *Host) ListenPacket(t testing.TB, name string) *packet.Conn {
	t.Helper()
	var conn *packet.Conn
	h.Run(t, func() error {
		ifi, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		conn, err = packet.Listen(ifi, packet.Raw, unix.ETH_P_ALL, nil)
		if err != nil {
			return err
		}
		return conn.JoinGroup(vipctl.AllNodesMAC())
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

// Asks sends one ARP probe, or a Neighbor Solicitation, for the address, and
// reports whether anybody answers within the time given, and by which hardware
// address.
func ProbeAddr(t testing.TB, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr, timeout time.Duration) (net.HardwareAddr, bool) {
	t.Helper()
	build := vipctl.ProbeARP
	if addr.Is6() {
		build = vipctl.NeighborSolicitation
	}
	frame, err := build(addr, from)
	if err != nil {
		t.Fatal(err)
	}
	// What came before the question is no answer to it.
	WaitForFrame(t, conn, time.Millisecond, func([]byte) bool { return false })
	Send(t, conn, frame)
	var mac net.HardwareAddr
	ok := WaitForFrame(t, conn, timeout, func(b []byte) bool {
		var a netip.Addr
		var ok bool
		a, mac, ok = vipctl.ParseConflict(b)
		return ok && a == addr && mac.String() != from.String()
	})
	return mac, ok
}

// Send puts a frame on the wire. The kernel says ENOBUFS when traffic control
// drops it on its way out; whether it does is for the test to see at the other end.
func Send(t testing.TB, conn *packet.Conn, frame []byte) {
	t.Helper()
	if _, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil && !errors.Is(err, unix.ENOBUFS) {
		t.Fatal(err)
	}
}

// Hears reads frames until one pleases the function or the time is over.
func WaitForFrame(t testing.TB, conn *packet.Conn, timeout time.Duration, match func([]byte) bool) bool {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2048)
	for {
		n, _, err := conn.ReadFrom(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			// On a busy machine the time may be over before the first look at what has come.
			return slices.ContainsFunc(drainFrames(t, conn), match)
		}
		if err != nil {
			t.Fatal(err)
		}
		if match(b[:n]) {
			return true
		}
	}
}

// waiting returns the frames that have come and were not read.
func drainFrames(t testing.TB, conn *packet.Conn) (frames [][]byte) {
	t.Helper()
	raw, err := conn.SyscallConn()
	if err == nil {
		err = conn.SetReadDeadline(time.Time{})
	}
	if err != nil {
		t.Fatal(err)
	}
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		for failed == nil {
			b := make([]byte, 2048)
			var n int
			if n, _, failed = unix.Recvfrom(int(fd), b, unix.MSG_DONTWAIT); failed == nil {
				frames = append(frames, b[:n])
			}
		}
		return true
	})
	if err != nil || !errors.Is(failed, unix.EAGAIN) {
		t.Fatal(errors.Join(err, failed))
	}
	return frames
}

// Connects reports whether a TCP connection attempt to a closed port of the
// address is refused, which says that the host there answered by IP.
func (h *Host) CanReach(t testing.TB, addr netip.Addr, timeout time.Duration) bool {
	t.Helper()
	var answered bool
	h.Run(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		var d net.Dialer
		// Control runs where the socket is made, but Go may make it on another
		// thread; for one address literal it does not.
		conn, err := d.DialContext(ctx, "tcp", netip.AddrPortFrom(addr, 9).String())
		if err == nil {
			return errors.Join(errors.New("port 9 is open: the test expects it closed"), conn.Close())
		}
		answered = errors.Is(err, unix.ECONNREFUSED)
		return nil
	})
	return answered
}

// Boottime reads CLOCK_BOOTTIME, in nanoseconds.
func Boottime(t testing.TB) int64 {
	t.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		t.Fatal(err)
	}
	return ts.Nano()
}

const (
	// Long bounds a wait for what will come: a busy machine may take as long.
	LongTimeout = eventually.Slack
	// Short is how long silence is listened to.
	QuietPeriod = 150 * time.Millisecond
)

// Eventually polls until the condition holds.
func Eventually(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	eventually.True(t, desc, 0, cond)
}
