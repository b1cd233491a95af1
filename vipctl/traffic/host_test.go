package traffic

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

var (
	vip4 = netip.MustParsePrefix("192.0.2.200/24")
	vip6 = netip.MustParsePrefix("2001:db8::200/64")
)

const long, short = nstest.LongTimeout, nstest.QuietPeriod

func ip(text string) netip.Addr { return netip.MustParseAddr(text) }

// newLAN returns a host with a Kernel, connected to a neighbour by eth0.
func newLAN(t testing.TB) (k *kernel.Kernel, host, neighbour *nstest.Host) {
	t.Helper()
	host = nstest.New(t)
	neighbour = nstest.New(t)
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	return open(t, host), host, neighbour
}

func open(t testing.TB, host *nstest.Host) (k *kernel.Kernel) {
	t.Helper()
	host.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	return k
}

func addHostAddrs(t testing.TB, h *nstest.Host, last string) {
	t.Helper()
	h.AddAddr(t, "eth0", "192.0.2."+last+"/24")
	h.AddAddr(t, "eth0", "2001:db8::"+last+"/64")
}

func addVIPs(t testing.TB, k *kernel.Kernel, on ...netip.Prefix) {
	t.Helper()
	var at []vipctl.Address
	for _, p := range on {
		at = append(at, vipctl.Address{Link: "eth0", Prefix: p})
	}
	must.Do(t, k.AddAddresses(at, time.Minute))
}
