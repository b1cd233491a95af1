package wire

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestOnlyChangedInterfacesAreRead withholds the kernel's notifications, so that a new address
// shows whether its interface has been read.
func TestOnlyChangedInterfacesAreRead(t *testing.T) {
	t.Parallel()
	const loopback = 1
	a, _ := newHosts(t)
	tr := must.Get(New(Options{Receive: func(*Packet) {}, In: a.in(t)}))(t)
	defer tr.Close()
	tr.changes.setSubscribed(true)
	addr := netip.MustParseAddr("198.51.100.0")
	for _, step := range []struct {
		name, device string
		event        func()
		wantRead     bool
	}{
		{"unused transport", a.ifname, func() {}, false},
		{"first use", "lo", func() { must.Do(t, tr.Listen(a.ifname, vrrpcompat.IPv6)) }, true},
		{"poll", a.ifname, func() {}, true},
		{"poll", "lo", func() {}, false},
		{"notification about a deleted interface", "lo", func() { tr.changes.add(99) }, false},
		{"notification", "lo", func() { tr.changes.add(loopback) }, true},
		{"lost notifications", "lo", func() { tr.changes.setSubscribed(true) }, true},
		{"too many notifications", "lo", func() {
			for i := range maxChangedLinks + 1 {
				tr.changes.add(100 + i)
			}
		}, true},
		{"end of Run", "lo", func() { tr.changes.setSubscribed(false) }, true},
		{"refresh without Run", "lo", func() {}, true},
	} {
		addr = addr.Next()
		run(t, "ip", "-n", a.netns, "addr", "add", addr.String(), "dev", step.device)
		step.event()
		must.Do(t, tr.reconcileIfUsed())
		if got := tr.host.Load().hasAddr(0, addr); got != step.wantRead {
			t.Errorf("%s: %s was read = %t, want %t", step.name, step.device, got, step.wantRead)
		}
	}
	for device, want := range map[string]bool{a.ifname: false, "lo": true} {
		if got := tr.lacksIPv6Membership(tr.host.Load().links[device].index); got != want {
			t.Errorf("lacksIPv6Membership(%s) = %t, want %t", device, got, want)
		}
	}
}

func TestOtherInterfacesAreFollowed(t *testing.T) {
	t.Parallel()
	a, _ := newHosts(t)
	s := a.station(t, nil)
	p := &Packet{
		Family:      vrrpcompat.IPv4,
		Source:      netip.MustParseAddr("198.51.100.1"),
		Destination: vrrpcompat.IPv4.Group(),
		MAC:         []byte{2, 0, 0, 0, 0, 1},
	}
	run(t, "ip", "-n", a.netns, "link", "add", "other", "type", "bridge")
	for _, step := range []struct {
		command string
		want    Reason
	}{
		{"addr add 198.51.100.1 dev other", ReasonSpoofed},
		{"link set other address 02:00:00:00:00:01", ReasonOwnPacket},
		{"link del other", 0},
	} {
		run(t, append([]string{"ip", "-n", a.netns}, strings.Fields(step.command)...)...)
		waitFor(t, "the effect of ip "+step.command, func() error {
			if got := s.classify(p); got != step.want {
				return fmt.Errorf("classify() = %v, want %v", got, step.want)
			}
			return nil
		})
	}
}
