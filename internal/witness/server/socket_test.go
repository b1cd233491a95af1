package server

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestReplySourceAddress writes to one of several addresses of this host. A connected socket takes
// the answer only from there.
func TestReplySourceAddress(t *testing.T) {
	for _, tt := range []struct{ listen, asked string }{
		{"0.0.0.0", "127.0.0.5"}, {"::", "127.0.0.5"}, {"::", "::1"}, {"127.0.0.5", "127.0.0.5"},
	} {
		t.Run(tt.listen+" "+tt.asked, func(t *testing.T) {
			s := must.Get(listenUDP(netip.AddrPortFrom(netip.MustParseAddr(tt.listen), freePort(t).Port())))(t)
			defer s.Close()
			port := s.(interface{ LocalAddr() net.Addr }).LocalAddr().(*net.UDPAddr).AddrPort().Port()
			node, err := net.DialUDP("udp", nil,
				net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(tt.asked), port)))
			if err != nil {
				t.Skip("this host has no such address: ", err)
			}
			defer node.Close()
			must.Get(node.Write([]byte("question")))(t)
			b := make([]byte, 99)
			n, back, err := readPacket(s, b)
			if err != nil || string(b[:n]) != "question" || back.to != node.LocalAddr().(*net.UDPAddr).AddrPort() {
				t.Fatalf("read %q from %s, %v", b[:n], back.to, err)
			}
			if _, _, err := s.WriteMsgUDPAddrPort([]byte("answer"), []byte(back.control), back.to); err != nil {
				t.Fatal(err)
			}
			must.Do(t, node.SetReadDeadline(time.Now().Add(10*time.Second)))
			if n, err := node.Read(b); err != nil || string(b[:n]) != "answer" {
				t.Errorf("the node got %q, %v", b[:n], err)
			}
		})
	}
}

// TestPortInUse has another process on the port. The error says how to find it.
func TestPortInUse(t *testing.T) {
	taken := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer taken.Close()
	if _, err := listenUDP(taken.LocalAddr().(*net.UDPAddr).AddrPort()); err == nil ||
		!strings.Contains(err.Error(), "another process is using this port") {
		t.Errorf("%v", err)
	}
}
