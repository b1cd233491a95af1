// Package nstest builds small networks of network namespaces for tests that need a real kernel.
//
// The namespaces are anonymous, so they disappear when the test ends, even if it is killed.
package nstest

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/vipctl"
)

// RequireRoot skips the test with an explanation unless it runs as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to create network namespaces; run: sudo go test")
	}
}

// A Host is a network namespace whose loopback interface is up.
type Host struct {
	*netns.Handle
}

// New creates a host that is removed when the test ends. It skips the test unless it runs as root.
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

// Run calls f on a thread in the host's namespace, and fails the test if f returns an error.
func (h *Host) Run(t testing.TB, f func() error) {
	t.Helper()
	if err := h.Do(f); err != nil {
		t.Fatal(err)
	}
}

// SetSysctls sets kernel parameters in the host's namespace. Each setting has the form that
// sysctl(8) takes, such as net.ipv4.ip_forward=1.
func (h *Host) SetSysctls(t testing.TB, settings ...string) {
	t.Helper()
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		path := "/proc/sys/" + strings.ReplaceAll(name, ".", "/")
		h.Run(t, func() error { return os.WriteFile(path, []byte(value), 0) })
	}
}

// Connect joins two hosts with a veth pair whose ends have the given names. On return both
// interfaces are up with carrier, and have no automatic IPv6 link-local address.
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

// waitOperUp waits until an interface is operationally up. That happens shortly after it is set up,
// and frames sent earlier are lost.
func (h *Host) waitOperUp(t testing.TB, name string) {
	t.Helper()
	Eventually(t, "interface "+name+" to be operationally up", func() bool {
		var l netlink.Link
		h.Run(t, func() (err error) {
			l, err = netlink.LinkByName(name)
			return err
		})
		return l.Attrs().OperState == netlink.OperUp
	})
}

const genModeNone = 1 // IN6_ADDR_GEN_MODE_NONE in include/uapi/linux/if_link.h

// SetLinkUp brings up an interface in the calling thread's namespace, without an automatic IPv6
// link-local address.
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

// AddAddr adds a permanent address to the named interface, and waits until it is usable.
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
	if strings.Contains(prefix, ":") {
		h.WaitForIPv6(t)
	}
}

// WaitForIPv6 waits until the host receives packets for its IPv6 addresses. Even without duplicate
// address detection, the kernel activates a new address from a work queue that all namespaces
// share, which can take seconds on a busy machine. Addresses that are tentative, or whose interface
// has no carrier, are ignored.
func (h *Host) WaitForIPv6(t testing.TB) {
	t.Helper()
	Eventually(t, "the IPv6 addresses to become usable", func() (ready bool) {
		h.Run(t, func() (err error) {
			if ready, err = isIPv6Ready(); errors.Is(err, netlink.ErrDumpInterrupted) {
				return nil
			}
			return err
		})
		return ready
	})
}

// isIPv6Ready looks for the local route of each address, which is the last step of activation.
func isIPv6Ready() (bool, error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V6)
	if err != nil {
		return false, err
	}
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V6, &netlink.Route{Table: unix.RT_TABLE_LOCAL},
		netlink.RT_FILTER_TABLE)
	if err != nil {
		return false, err
	}
	for _, a := range addrs {
		isLocalRoute := func(r netlink.Route) bool { return r.LinkIndex == a.LinkIndex && r.Dst.IP.Equal(a.IP) }
		if a.Flags&unix.IFA_F_TENTATIVE != 0 || slices.ContainsFunc(routes, isLocalRoute) {
			continue
		}
		l, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil || l.Attrs().RawFlags&unix.IFF_LOWER_UP != 0 {
			return false, err
		}
	}
	return true, nil
}

// MAC returns the MAC address of the named interface.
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

// ListenPacket opens a packet socket that receives all frames of the named interface.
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

// probeInterval is the interval at which ProbeAddr and CanReach retry.
const probeInterval = time.Second

// ProbeAddr sends an ARP probe or Neighbor Solicitation for addr, and repeats it every second. It
// returns the MAC address of the host that replied, or nil and false if no reply arrived within the
// timeout.
func ProbeAddr(
	t testing.TB, conn *packet.Conn, from net.HardwareAddr, addr netip.Addr, timeout time.Duration,
) (net.HardwareAddr, bool) {
	t.Helper()
	build := vipctl.ProbeARP
	if addr.Is6() {
		build = vipctl.NeighborSolicitation
	}
	frame, err := build(addr, from)
	if err != nil {
		t.Fatal(err)
	}
	// Discard earlier frames, which cannot be replies to this probe.
	drainFrames(t, conn)
	var replier net.HardwareAddr
	isReply := func(b []byte) bool {
		claimed, mac, ok := vipctl.ParseConflict(b)
		if !ok || claimed != addr || slices.Equal(mac, from) {
			return false
		}
		replier = mac
		return true
	}
	for ; timeout > 0; timeout -= probeInterval {
		Send(t, conn, frame)
		if WaitForFrame(t, conn, min(timeout, probeInterval), isReply) {
			return replier, true
		}
	}
	return nil, false
}

// Send transmits a frame. It ignores ENOBUFS, which the kernel returns when traffic control drops
// an outgoing frame. Tests check for drops at the receiving end.
func Send(t testing.TB, conn *packet.Conn, frame []byte) {
	t.Helper()
	_, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
	if err != nil && !errors.Is(err, unix.ENOBUFS) {
		t.Fatal(err)
	}
}

// WaitForFrame reads frames until one satisfies match, and reports whether that happened before the
// timeout.
func WaitForFrame(t testing.TB, conn *packet.Conn, timeout time.Duration, match func([]byte) bool) bool {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2048)
	for {
		n, _, err := conn.ReadFrom(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			// On a busy machine the deadline can pass before the first read, so check the queued
			// frames.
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

// drainFrames reads and returns all frames queued on the socket, without blocking.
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
		t.Fatalf("reading the queued frames ended with %v, want EAGAIN", errors.Join(err, failed))
	}
	return frames
}

// CanReach reports whether a host replies to IP traffic for addr within the timeout. It connects to
// a closed TCP port, and treats a refused connection as a reply. It sends at least one SYN, however
// late the process is scheduled.
func (h *Host) CanReach(t testing.TB, addr netip.Addr, timeout time.Duration) bool {
	t.Helper()
	for ; timeout > 0; timeout -= probeInterval {
		var refused bool
		h.Run(t, func() (err error) {
			refused, err = isRefused(addr, min(timeout, probeInterval))
			return err
		})
		if refused {
			return true
		}
	}
	return false
}

// isRefused connects to port 9 of addr, and reports whether the connection is refused within wait.
// It does not use net.Dialer, which sends nothing if its deadline passes before the system call.
func isRefused(addr netip.Addr, wait time.Duration) (bool, error) {
	const port = 9
	family := unix.AF_INET6
	to := unix.Sockaddr(&unix.SockaddrInet6{Addr: addr.As16(), Port: port})
	if addr.Is4() {
		family = unix.AF_INET
		to = &unix.SockaddrInet4{Addr: addr.As4(), Port: port}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	const pollInterval = 10 * time.Millisecond
	for ; ; wait -= pollInterval {
		// Calling connect again returns the result of the pending attempt.
		switch err := unix.Connect(fd, to); {
		case err == nil:
			return false, errors.New("TCP port 9 accepted the connection, want it to be closed")
		case errors.Is(err, unix.ECONNREFUSED):
			return true, nil
		case wait <= 0:
			return false, nil
		}
		time.Sleep(pollInterval)
	}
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
	// LongTimeout is how long to wait for an expected event. It allows for a busy machine.
	LongTimeout = eventually.Slack
	// QuietPeriod is how long to wait to confirm that nothing arrives.
	QuietPeriod = 150 * time.Millisecond
)

// Eventually polls until cond returns true, and fails the test after LongTimeout.
func Eventually(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	eventually.True(t, desc, 0, cond)
}
