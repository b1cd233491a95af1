package host

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Only one process at a time may change a cluster's fence, and each cluster has its own lock.
func TestLockFence(t *testing.T) {
	cluster := fmt.Sprintf("test-%d", os.Getpid())
	unlock, err := LockFence(cluster)
	must.Do(t, err)
	if _, err := LockFence(cluster); err == nil || !strings.Contains(err.Error(), "another quorate process") {
		t.Fatalf("locked twice: %v", err)
	}
	other, err := LockFence(cluster + "-other")
	must.Do(t, err)
	other()
	unlock()
	again, err := LockFence(cluster)
	if err != nil {
		t.Fatalf("after the unlock: %v", err)
	}
	again()
}

// TestStaleRelayInterfaceIsRemoved: the fence may be taken off right after its daemon was killed,
// and the kernel may not have removed by then what connections were kept on.
func TestStaleRelayInterfaceIsRemoved(t *testing.T) {
	const tag = "abc123"
	nstest.New(t).Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		must.Do(t, NewConnRelay(nil, k, tag).Prepare())
		must.Get(k.Link(relayLinkName(tag)))(t)
		for range 2 { // the second time there is nothing left
			must.Do(t, RemoveStaleInterfaces(k, tag))
		}
		if l, err := k.Link(relayLinkName(tag)); err == nil {
			t.Errorf("%s is still there", l.Name)
		}
		return nil
	})
}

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
		keepers := []*ConnRelay{NewConnRelay(nil, k, "abc123"), NewConnRelay(nil, k, "abc124")}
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
			func() error { return RemoveStaleInterfaces(k, "abc124") }} { // the second one is killed
			must.Do(t, end())
			if n := count(); n != 2*(1-i) {
				t.Errorf("%d rules when %d of 2 daemons have ended", n, i+1)
			}
		}
		return nil
	})
}
