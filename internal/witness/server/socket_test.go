package server

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestReplySourceAddress sends to one of several addresses of this host. The reply must come from
// that address, because a connected socket accepts no other.
func TestReplySourceAddress(t *testing.T) {
	for _, tt := range []struct{ listen, dest string }{
		{"0.0.0.0", "127.0.0.5"}, {"::", "127.0.0.5"}, {"::", "::1"}, {"127.0.0.5", "127.0.0.5"},
	} {
		t.Run(tt.listen+" "+tt.dest, func(t *testing.T) {
			s := must.Get(listenUDP(netip.AddrPortFrom(netip.MustParseAddr(tt.listen), freePort(t).Port())))(t)
			defer s.Close()
			port := s.(interface{ LocalAddr() net.Addr }).LocalAddr().(*net.UDPAddr).AddrPort().Port()
			node, err := net.DialUDP("udp", nil,
				net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(tt.dest), port)))
			if err != nil {
				t.Skip("this host has no such address: ", err)
			}
			defer node.Close()
			must.Get(node.Write([]byte("question")))(t)
			b := make([]byte, 99)
			n, path, err := readPacket(s, b)
			if err != nil || string(b[:n]) != "question" || path.to != node.LocalAddr().(*net.UDPAddr).AddrPort() {
				t.Fatalf("readPacket() = %q from %s, %v; want \"question\" from %s",
					b[:n], path.to, err, node.LocalAddr())
			}
			if _, _, err := s.WriteMsgUDPAddrPort([]byte("answer"), []byte(path.control), path.to); err != nil {
				t.Fatal(err)
			}
			must.Do(t, node.SetReadDeadline(time.Now().Add(10*time.Second)))
			if n, err := node.Read(b); err != nil || string(b[:n]) != "answer" {
				t.Errorf("reply on the connected socket = %q, %v; want \"answer\"", b[:n], err)
			}
		})
	}
}

// TestPortInUse checks that the error for a port in use explains how to find the other process.
func TestPortInUse(t *testing.T) {
	taken := must.Get(net.ListenPacket("udp", "127.0.0.1:0"))(t)
	defer taken.Close()
	if _, err := listenUDP(taken.LocalAddr().(*net.UDPAddr).AddrPort()); err == nil ||
		!strings.Contains(err.Error(), "another process is using this port") {
		t.Errorf("listenUDP(port in use) = %v, want an error containing \"another process is using this port\"", err)
	}
}
