package fence

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// openTun creates a TUN interface, which has no Ethernet header, and returns its other end.
func openTun(t *testing.T, h *nstest.Host, name string) *os.File {
	t.Helper()
	var file *os.File
	h.Run(t, func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if errors.Is(err, unix.ENOENT) {
			t.Skip("this kernel has no TUN support, so interfaces without an Ethernet header cannot be tested")
		}
		if err != nil {
			return err
		}
		ifr, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		ifr.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, ifr); err != nil {
			return err
		}
		// The descriptor can be polled only after TUNSETIFF.
		file = os.NewFile(uintptr(fd), name)
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(l)
	})
	t.Cleanup(func() { file.Close() })
	return file
}

// echoRequest returns an IP packet with an ICMP or ICMPv6 echo request.
func echoRequest(src, dst netip.Addr) []byte {
	body := []byte{8, 0, 0, 0, 1, 2, 3, 4}
	if src.Is4() {
		binary.BigEndian.PutUint16(body[2:], ^onesComplementSum(body))
		h := []byte{0x45, 0, 0, byte(20 + len(body)), 0, 0, 0, 0, 64, 1, 0, 0}
		h = slices.Concat(h, src.AsSlice(), dst.AsSlice())
		binary.BigEndian.PutUint16(h[10:], ^onesComplementSum(h))
		return append(h, body...)
	}
	body[0] = 128
	pseudo := slices.Concat(src.AsSlice(), dst.AsSlice(), []byte{0, 0, 0, byte(len(body)), 0, 0, 0, 58})
	binary.BigEndian.PutUint16(body[2:], ^onesComplementSum(append(pseudo, body...)))
	h := []byte{0x60, 0, 0, 0, 0, byte(len(body)), 58, 64}
	h = slices.Concat(h, src.AsSlice(), dst.AsSlice())
	return append(h, body...)
}

func onesComplementSum(b []byte) uint16 {
	var s uint32
	for ; len(b) >= 2; b = b[2:] {
		s += uint32(binary.BigEndian.Uint16(b))
	}
	for s > 0xffff {
		s = s&0xffff + s>>16
	}
	return uint16(s)
}

// TestInterfacesWithoutEthernetHeader checks that the fence works on an interface whose packets
// start at the network header.
func TestInterfacesWithoutEthernetHeader(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		h := nstest.New(t)
		tun := openTun(t, h, "tun0")
		h.AddAddr(t, "tun0", vip4.String()+"/24")
		h.AddAddr(t, "tun0", vip6.String()+"/64")
		f := openFence(t, h, kind)
		attachAll(t, f)
		for _, test := range []struct{ client, vip netip.Addr }{
			{netip.MustParseAddr("192.0.2.9"), vip4},
			{netip.MustParseAddr("2001:db8::9"), vip6},
		} {
			getsReply := func(timeout time.Duration) bool {
				t.Helper()
				must.Get(tun.Write(echoRequest(test.client, test.vip)))(t)
				must.Do(t, tun.SetReadDeadline(time.Now().Add(timeout)))
				b := make([]byte, 2048)
				for {
					n, err := tun.Read(b)
					if errors.Is(err, os.ErrDeadlineExceeded) {
						return false
					}
					if err != nil {
						t.Fatal(err)
					}
					isReply4 := b[0]>>4 == 4 && n >= 28 && b[9] == protoICMP && b[20] == 0
					isReply6 := b[0]>>4 == 6 && n >= 48 && b[6] == protoICMPv6 && b[40] == 129
					if isReply4 || isReply6 {
						return true
					}
				}
			}
			if !getsReply(long) {
				t.Errorf("no echo reply on tun0 from %s without a deadline, want one", test.vip)
			}
			setDeadline(t, f, test.vip, now(t).Add(time.Hour))
			if !getsReply(long) {
				t.Errorf("no echo reply on tun0 from %s before its deadline, want one", test.vip)
			}
			setDeadline(t, f, test.vip, 0)
			if getsReply(short) {
				t.Errorf("got an echo reply on tun0 from %s with the fence closed, want none", test.vip)
			}
			drops, err := f.Drops()
			if err != nil || drops[test.vip] == 0 {
				t.Errorf("after pinging a blocked VIP, Drops()[%s] = %d, %v; want at least 1",
					test.vip, drops[test.vip], err)
			}
		}
		// Packets that the host itself sends from the VIP are dropped on egress.
		setDeadline(t, f, vip4, 0)
		before := must.Get(f.Drops())(t)
		h.CanReach(t, netip.MustParseAddr("192.0.2.10"), short) // vip4 is the only possible source address
		if after, err := f.Drops(); err != nil || after[vip4] == before[vip4] {
			t.Errorf("after sending from a blocked VIP on tun0, Drops()[%s] = %d, %v; want more than %d",
				vip4, after[vip4], err, before[vip4])
		}
	})
}
