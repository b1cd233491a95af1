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

// When one of two daemons on a host exits, the routing rules for the other daemon's retained
// connections must remain.
func TestRelaysOfTwoClusters(t *testing.T) {
	nstest.New(t).Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		countRules := func() (n int) {
			for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
				rules := must.Get(k.Netlink().RuleList(family))(t)
				n += len(slices.DeleteFunc(rules, func(r netlink.Rule) bool { return r.IifName != "lo" }))
			}
			return n
		}
		relays := []*Relay{New(nil, k, "abc123"), New(nil, k, "abc124")}
		for i, r := range relays {
			must.Do(t, r.Prepare())
			for _, a := range []string{"192.0.2.7/24", "2001:db8::7/64"} {
				must.Do(t, r.park(vipctl.Address{Link: "lo", Prefix: netip.MustParsePrefix(a)}))
			}
			if n := countRules(); n != 2*(i+1) {
				t.Fatalf("with %d daemons relaying, the host has %d relay routing rules, want %d", i+1, n, 2*(i+1))
			}
		}
		cleanUpAfterKill := func() error { return RemoveStale(k, "abc124") }
		for i, stop := range []func() error{relays[0].Close, cleanUpAfterKill} {
			must.Do(t, stop())
			if n := countRules(); n != 2*(1-i) {
				t.Errorf("after %d of 2 daemons exited, the host has %d relay routing rules, want %d", i+1, n, 2*(1-i))
			}
		}
		return nil
	})
}
