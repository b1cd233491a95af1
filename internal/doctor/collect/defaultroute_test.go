package collect

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

func TestOtherDefaultRoute(t *testing.T) {
	h := nstest.New(t)
	other := nstest.New(t)
	nstest.Connect(t, h, "eth0", other, "eth0")
	nstest.Connect(t, h, "eth1", other, "eth1")
	use := InterfaceUse{Interface: "eth1", Keeping: []netip.Addr{netip.MustParseAddr("192.0.2.200")}}
	for _, step := range []struct{ command, want string }{
		{"addr add 192.0.2.1/24 dev eth1", ""},
		{"route add default dev eth1", ""},
		{"route replace default dev eth0", "eth0"},
		{"rule add from 192.0.2.200 lookup 7", ""},
	} {
		h.Run(t, func() error {
			err := runIP(step.command)
			if got := describeInterfaces(t, []InterfaceUse{use})[0].DefaultRouteVia; got != step.want {
				t.Errorf("after `ip %s`, DescribeInterfaces() has DefaultRouteVia = %q, want %q",
					step.command, got, step.want)
			}
			return err
		})
	}
}
