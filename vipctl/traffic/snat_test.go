package traffic

import (
	"net"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestTranslatedSource(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft; run: apt-get install nftables")
	}
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	addHostAddrs(t, neighbour, "9")
	command(t, host, "nft", `table inet fw { chain outgoing { type nat hook postrouting priority 100
		udp dport 7950 snat ip to 192.0.2.200
		udp dport 7950 snat ip6 to 2001:db8::200
	}; }`)
	for _, tt := range []struct {
		src, dst string
		send     bool
		want     netip.Addr
	}{
		{"192.0.2.1:7950", "192.0.2.9:7950", false, netip.Addr{}},
		{"192.0.2.1:7950", "192.0.2.9:7950", true, vip4.Addr()},
		{"192.0.2.1:7950", "192.0.2.9:7951", true, netip.Addr{}},
		{"192.0.2.1:7950", "192.0.2.8:7950", false, netip.Addr{}},
		{"[2001:db8::1]:7950", "[2001:db8::9]:7950", true, vip6.Addr()},
	} {
		src := netip.MustParseAddrPort(tt.src)
		dst := netip.MustParseAddrPort(tt.dst)
		if tt.send {
			host.Run(t, func() error {
				c, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(src), net.UDPAddrFromAddrPort(dst))
				if err != nil {
					return err
				}
				defer c.Close()
				_, err = c.Write([]byte("x"))
				return err
			})
		}
		if got := must.Get(TranslatedSource(k, src, dst))(t); got != tt.want {
			t.Errorf("TranslatedSource(%v, %v) = %v, want %v (datagram sent: %t)", src, dst, got, tt.want, tt.send)
		}
	}
}
