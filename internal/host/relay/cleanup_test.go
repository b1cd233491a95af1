package relay

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestRelaysOfTwoClusters: when one of two daemons on a host ends, packets still find the
// connections that the other one keeps.
func TestRelaysOfTwoClusters(t *testing.T) {
	nstest.New(t).Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		count := func() (n int) {
			for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
				n += len(slices.DeleteFunc(must.Get(k.Netlink().RuleList(family))(t),
					func(r netlink.Rule) bool { return r.IifName != "lo" }))
			}
			return n
		}
		keepers := []*Relay{New(nil, k, "abc123"), New(nil, k, "abc124")}
		for i, r := range keepers {
			must.Do(t, r.Prepare())
			for _, a := range []string{"192.0.2.7/24", "2001:db8::7/64"} {
				must.Do(t, r.park(vipctl.Address{Link: "lo", Prefix: netip.MustParsePrefix(a)}))
			}
			if n := count(); n != 2*(i+1) {
				t.Fatalf("%d rules with %d daemons", n, i+1)
			}
		}
		for i, end := range []func() error{keepers[0].Close,
			func() error { return RemoveStale(k, "abc124") }} { // the second one is killed
			must.Do(t, end())
			if n := count(); n != 2*(1-i) {
				t.Errorf("%d rules when %d of 2 daemons have ended", n, i+1)
			}
		}
		return nil
	})
}
