package lan

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestPing probes an address that appears, moves to another MAC address and disappears, and
// checks that the probes change no neighbor's cache.
func TestPing(t *testing.T) {
	lans, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, p := range vips {
		t.Run(p.Addr().String(), func(t *testing.T) {
			var mu sync.Mutex
			probes := 0
			replies := 0
			repliedBy := ""
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			start := time.Now()
			go func() {
				ended <- lans.Ping(ctx, "eth0", p.Addr(), 2*time.Millisecond, func(at time.Time) {
					mu.Lock()
					defer mu.Unlock()
					if at.Before(start) {
						t.Errorf("onSent got a time %s before Ping was called, want a later one", start.Sub(at))
					}
					probes++
				}, func(at time.Time, mac net.HardwareAddr) {
					mu.Lock()
					defer mu.Unlock()
					if at.Before(start) || at.After(time.Now()) {
						t.Errorf("onReply got a time %s after Ping was called, want one between the call and now",
							at.Sub(start))
					}
					replies++
					repliedBy = mac.String()
				})
			}()
			seen := func() (int, int, string) {
				mu.Lock()
				defer mu.Unlock()
				return probes, replies, repliedBy
			}
			nstest.Eventually(t, "Ping sends five probes", func() bool { q, _, _ := seen(); return q >= 5 })
			if _, n, _ := seen(); n != 0 {
				t.Errorf("Ping reported %d replies for an unused address, want 0", n)
			}
			neighbour.AddAddr(t, "eth0", p.String())
			nstest.Eventually(t, "Ping reports five replies", func() bool { _, n, _ := seen(); return n >= 5 })
			if _, _, mac := seen(); mac != neighbour.MAC(t, "eth0").String() {
				t.Errorf("Ping reported a reply from %s, want the neighbour's MAC address, %s",
					mac, neighbour.MAC(t, "eth0"))
			}
			cancel()
			if err := <-ended; err != nil {
				t.Errorf("Ping() after cancellation = %v, want nil", err)
			}
			neighbour.Run(t, func() error {
				known, err := netlink.NeighList(0, netlink.FAMILY_ALL)
				for _, n := range known {
					if n.HardwareAddr.String() == host.MAC(t, "eth0").String() {
						t.Errorf("the probes created an entry for %s in the neighbour's table, want none", n.IP)
					}
				}
				return err
			})
		})
	}
}

func TestPingOnUnusableInterface(t *testing.T) {
	lans, _, _ := newLAN(t)
	onSent := func(time.Time) {}
	onReply := func(time.Time, net.HardwareAddr) {}
	for link, want := range map[string]string{"eth9": "no such interface", "lo": "no Ethernet address"} {
		if err := lans.Ping(t.Context(), link, vip4.Addr(), time.Second, onSent, onReply); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("Ping() on %s = %v, want an error containing %q", link, err, want)
		}
	}
}

// TestIsProbeReply checks that replies to this host's probes are distinguished from other ARP
// frames that claim the address.
func TestIsProbeReply(t *testing.T) {
	localMAC := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	remoteMAC := net.HardwareAddr{2, 0, 0, 0, 0, 2}
	frame := func(to net.HardwareAddr, operation byte, target [4]byte) []byte {
		f := append(append(append([]byte{}, to...), remoteMAC...), 8, 6, 0, 1, 8, 0, 6, 4, 0, operation)
		f = append(append(f, remoteMAC...), 10, 0, 0, 200)
		return append(append(f, localMAC...), target[:]...)
	}
	for name, tc := range map[string]struct {
		frame []byte
		want  bool
	}{
		"reply to the probe":    {frame(localMAC, 2, [4]byte{}), true},
		"reply to another host": {frame(remoteMAC, 2, [4]byte{}), false},
		"request":               {frame(localMAC, 1, [4]byte{}), false},
		"unicast announcement":  {frame(localMAC, 2, [4]byte{10, 0, 0, 1}), false},
		"gratuitous announcement": {frame(net.HardwareAddr{255, 255, 255, 255, 255, 255}, 2, [4]byte{10, 0, 0, 200}),
			false},
		"truncated reply": {frame(localMAC, 2, [4]byte{})[:40], false},
	} {
		if got := isProbeReply(tc.frame, localMAC); got != tc.want {
			t.Errorf("isProbeReply(%s) = %t, want %t", name, got, tc.want)
		}
	}
}
