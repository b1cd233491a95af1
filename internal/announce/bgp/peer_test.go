package bgp

import (
	"context"
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// openMessages holds OPEN message bodies in hexadecimal, and the result of parsing them for IPv4.
var openMessages = map[string]struct {
	text string
	want peerInfo
	err  string
}{
	"only the four-octet AS capability": {
		text: "04 fde8 0009 0a000001 08 0206 4104 0000fde8",
		want: peerInfo{as: 65000, hold: 9 * time.Second},
	},
	"one capability per parameter": {
		text: "04 fde8 0003 0a000001 0c 0202 0200 0206 4104 0000fde8",
		want: peerInfo{as: 65000, hold: 3 * time.Second, refresh: true},
	},
	"graceful restart for both families": {
		text: "04 fde8 00b4 0a000001 14 0212 4104 0000fde8 400a 4078 00020180 00010180",
		want: peerInfo{as: 65000, hold: HoldTime, restart: 2 * time.Minute},
	},
	"graceful restart for IPv6 only": {
		text: "04 fde8 00b4 0a000001 10 020e 4104 0000fde8 4006 4078 00020180",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"restart time above the maximum": {
		text: "04 fde8 00b4 0a000001 10 020e 4104 0000fde8 4006 0fff 00010100",
		want: peerInfo{as: 65000, hold: HoldTime, restart: maxRestartTime},
	},
	"graceful restart helper only": {
		text: "04 fde8 00b4 0a000001 0c 020a 4104 0000fde8 4002 0078",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"software version capability": {
		text: "04 fde8 0009 0a000001 0f 020d 4b05 4652522f39 4104 0000fde8",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"malformed FQDN capability": {
		text: "04 fde8 0009 0a000001 0b 0209 4901 ff 4104 0000fde8",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"extended lengths (RFC 9072)": {
		text: "04 fde8 0009 0a000001 ff ff 0009 02 0006 4104 0000fde8",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"extended lengths, length not 255": {
		text: "04 fde8 0009 0a000001 01 ff 0009 02 0006 4104 0000fde8",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"unknown parameter": {
		text: "04 fde8 0009 0a000001 0b 0101 00 0206 4104 0000fde8",
		want: peerInfo{as: 65000, hold: HoldTime},
	},
	"no capability":        {text: "04 fde8 0009 0a000001 00", err: "four-octet"},
	"version 3":            {text: "03 fde8 0009 0a000001 00", err: "version 3"},
	"too short":            {text: "04 fde8 0009 0a000001", err: "truncated"},
	"truncated parameter":  {text: "04 fde8 0009 0a000001 08 0207 4104 0000fde8", err: "truncated"},
	"truncated capability": {text: "04 fde8 0009 0a000001 08 0206 4105 0000fde8", err: "truncated"},
	"hold time too short":  {text: "04 fde8 0002 0a000001 08 0206 4104 0000fde8", err: "at least 3 s"},
}

func unhex(t testing.TB, text string) []byte {
	t.Helper()
	return must.Get(hex.DecodeString(strings.ReplaceAll(text, " ", "")))(t)
}

func TestParseOpen(t *testing.T) {
	for what, tt := range openMessages {
		got, err := parseOpen(unhex(t, tt.text), bgp.RF_IPv4_UC)
		if tt.err != "" {
			if err == nil || !strings.Contains(err.Error(), tt.err) {
				t.Errorf("%s: parseOpen() error = %v, want one containing %q", what, err, tt.err)
			}
		} else if err != nil || got != tt.want {
			t.Errorf("%s: parseOpen() = %+v, %v; want %+v, nil", what, got, err, tt.want)
		}
	}
}

func FuzzParseOpen(f *testing.F) {
	for _, o := range openMessages {
		f.Add(unhex(f, o.text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := parseOpen(b, bgp.RF_IPv4_UC)
		if err == nil && (p.as == 0 || p.hold < 3*time.Second || p.hold > HoldTime || p.restart < 0 ||
			p.restart > maxRestartTime) {
			t.Errorf("parseOpen(%x) = %+v, want a nonzero AS, a hold time of 3s to %v and a restart time of 0 to %v",
				b, p, HoldTime, maxRestartTime)
		}
	})
}

// notifications holds NOTIFICATION message bodies in hexadecimal, and part of their error text.
var notifications = []struct {
	text, want string
	permanent  bool
}{
	{"0602", "shutdown", true},
	{"0602 04 72756e21", `"run!"`, true},
	{"0604 04 72756e21", `"run!"`, false},
	{"0602 04 1b5b4a0a", `"\x1b[J\n"`, true},
	{"0602 ff 72756e21", "shutdown", true},
	{"0609 0602 04 72756e21", `"run!"`, true},
	{"0609 0604", "reset", false},
	{"0601 0001 01 0000000a", "maximum", true},
	{"0603", "deconfigured", true},
	{"0206", "unacceptable hold time", false},
	{"0400", "hold timer", false},
	{"fffe", "", false},
	{"06", "without a reason", false},
	{"", "without a reason", false},
}

func TestNotification(t *testing.T) {
	for _, tt := range notifications {
		f := parseNotification(unhex(t, tt.text))
		if got := f.Error(); !strings.Contains(got, tt.want) || f.isPermanent() != tt.permanent {
			t.Errorf("parseNotification(%q) = %q, permanent %v; want text containing %q, permanent %v",
				tt.text, got, f.isPermanent(), tt.want, tt.permanent)
		}
	}
}

func FuzzReadFarewell(f *testing.F) {
	for _, n := range notifications {
		f.Add(unhex(f, n.text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		text := parseNotification(b).Error()
		if len(text) > 1500 || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f }) {
			t.Errorf("parseNotification(%x) = %q, want at most 1500 bytes without control characters", b, text)
		}
	})
}

// TestShutDown checks that a neighbor's shutdown message stays in the status until a session is
// established again, even while new connections are simply closed. An administrative shutdown takes
// effect immediately, unlike a closed connection.
func TestShutDown(t *testing.T) {
	r := newRouter(t)
	s, changed, stop := startSpeaker(t, r)
	defer stop()
	s.Announce("web", Route{[]netip.Addr{netip.MustParseAddr("10.99.0.1")}, 4})
	c := &conn{Conn: must.Get(r.accept())(t), local: netip.MustParseAddr("10.0.0.254")}
	go r.serve(c)
	r.expect("in the first session", "+10.99.0.1/32")
	if got := <-changed; got != [2]bool{true, false} {
		t.Fatalf("status of IPv4 and IPv6 = %v, want only IPv4 up", got)
	}
	reason := append([]byte{8}, "new disk"...)
	must.Do(t, c.send(bgp.NewBGPNotificationMessage(bgp.BGP_ERROR_CEASE, bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN,
		reason)))
	c.Close()
	go func() {
		for {
			c, err := r.l.Accept()
			if err != nil {
				return
			}
			_ = c.(*net.TCPConn).SetLinger(0) // close with a TCP reset
			c.Close()
		}
	}()
	eventually.True(t, "the status has the shutdown message and a later error", 0, func() bool {
		problem := s.Sessions()[0].Problem
		return strings.Contains(problem, "latest error") && strings.Contains(problem, `"new disk"`)
	})
	if s.RouteStatus().V4 {
		t.Error("RouteStatus().V4 after the neighbor's administrative shutdown = true, want false")
	}
	if got := <-changed; got != [2]bool{false, false} {
		t.Errorf("status of IPv4 and IPv6 = %v, want both down", got)
	}
}

// TestNoRefresh checks that PathLengths neither queries nor waits for a neighbor without the route
// refresh capability.
func TestNoRefresh(t *testing.T) {
	r := newRouter(t)
	r.capabilities = nil
	go r.run()
	s, changed, stop := startSpeaker(t, r)
	defer stop()
	<-changed
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if got := s.PathLengths(ctx, []netip.Addr{netip.MustParseAddr("10.99.0.1")}); len(got) > 0 || ctx.Err() != nil {
		t.Errorf("PathLengths() without route refresh = %v, context error %v; want an immediate empty result",
			got, ctx.Err())
	}
}

// TestTTLAndDSCP checks the socket options. A TTL of 255 is needed because a neighbor may reject
// packets that have crossed a router (RFC 5082).
func TestTTLAndDSCP(t *testing.T) {
	for _, tt := range []struct {
		at                string
		level, ttl, class int
	}{
		{"127.0.0.1", unix.IPPROTO_IP, unix.IP_TTL, unix.IP_TOS},
		{"::1", unix.IPPROTO_IPV6, unix.IPV6_UNICAST_HOPS, unix.IPV6_TCLASS},
	} {
		l, err := net.Listen("tcp", net.JoinHostPort(tt.at, "0"))
		if err != nil {
			t.Skip(err)
		}
		defer l.Close()
		s := New(Config{
			Port:      l.Addr().(*net.TCPAddr).AddrPort().Port(),
			IsVirtual: isVirtual,
			Neighbors: []netip.Addr{netip.MustParseAddr(tt.at)},
		})
		var c *conn
		eventually.True(t, "a dial that does not time out", 0, func() bool {
			c, err = s.sessions[0].dial(t.Context())
			return !os.IsTimeout(err)
		})
		if err != nil {
			t.Fatalf("dial(%s) error = %v, want nil", tt.at, err)
		}
		defer c.Close()
		raw, err := c.Conn.(*net.TCPConn).SyscallConn()
		must.Do(t, err)
		err = raw.Control(func(fd uintptr) {
			ttl, terr := unix.GetsockoptInt(int(fd), tt.level, tt.ttl)
			class, cerr := unix.GetsockoptInt(int(fd), tt.level, tt.class)
			if ttl != 255 || class != 0xc0 {
				t.Errorf("%s: TTL %d (%v), traffic class %#x (%v), want 255 and CS6", tt.at, ttl, terr, class, cerr)
			}
		})
		if err != nil {
			t.Errorf("%s: read the socket options: %v", tt.at, err)
		}
	}
}

// TestEchoPacket checks the format of echo packets. Routers verify the IP header checksum, and
// firewalls also verify the UDP checksum.
func TestEchoPacket(t *testing.T) {
	for _, a := range [][2]string{{"10.0.0.1", "10.99.0.1"}, {"2001:db8::1", "2001:db8:99::1"}} {
		b := echoPacket(netip.MustParseAddr(a[0]), netip.MustParseAddr(a[1]), []byte("odd"))
		pseudo := b[12:20]
		datagram := b[20:]
		if b[0]>>4 == 6 {
			pseudo = b[8:40]
			datagram = b[40:]
		} else if sum := checksum.Sum(0).Add(b[:20]).Checksum(); sum != 0 {
			t.Errorf("echoPacket() = %x: verifying the IP header checksum gives %#x, want 0", b, sum)
		}
		if sum := checksum.Sum(17 + len(datagram)).Add(pseudo).Add(datagram).Checksum(); sum != 0 {
			t.Errorf("echoPacket() = %x: verifying the UDP checksum gives %#x, want 0", b, sum)
		}
	}
}

// A UDP checksum of zero means "no checksum", which IPv6 receivers drop.
func TestEchoChecksumIsNeverZero(t *testing.T) {
	const checksumOffset = 40 + 6
	from := netip.MustParseAddr("2001:db8::1")
	to := netip.MustParseAddr("2001:db8::200")
	// With a packet's own checksum as the payload instead of zeros, the computed checksum is zero.
	sum := echoPacket(from, to, []byte{0, 0})[checksumOffset:][:2]
	if got := echoPacket(from, to, sum)[checksumOffset:][:2]; got[0] != 0xff || got[1] != 0xff {
		t.Errorf("UDP checksum that computes to zero is sent as %x, want ffff", got)
	}
}
