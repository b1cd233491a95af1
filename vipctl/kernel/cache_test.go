package kernel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/dumptrace"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// addForeignAddrs adds 100 addresses to the loopback interface, or renews them.
func addForeignAddrs(t *testing.T, k *Kernel) {
	var b rtnetlink.Batch
	for addr := ip("10.0.0.1"); b.Len() < 100; addr = addr.Next() {
		a := address{index: netns.LoopbackIndex, prefix: netip.PrefixFrom(addr, 32), lifetime: long}
		a.appendAdd(&b, unix.NLM_F_REPLACE)
	}
	must.Do(t, errors.Join(k.conn.Run(&b, true)...))
}

func TestPeriodicWorkNeedsNoDump(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	addForeignAddrs(t, k)
	at := []vipctl.Address{{Link: "eth0", Prefix: vip4}}
	rules := []fsm.Rule{{From: vip4, Table: 100}}
	must.Do(t, errors.Join(k.AddAddresses(at, long), k.AddRules(rules)))
	work := func() error {
		s, err := k.CachedSnapshot()
		if err != nil {
			return err
		}
		_, linkErr := s.LinkFor(vip4.Addr(), "")
		_, findErr := s.FindUnmanaged(netip.Addr.Is4)
		_, listErr := k.CachedDevices()
		_, kindErr := k.DevicesOfKind("macvlan")
		return errors.Join(linkErr, findErr, listErr, kindErr,
			k.RenewAddresses(s, at, long), checkNothingMissing(k, at, nil, rules))
	}
	if got, want := countDumps(t, host, work), (dumptrace.Counts{Rules: 1, Addresses: 1, Links: 1}); got != want {
		t.Errorf("dumps of the first round = %+v, want %+v", got, want)
	}
	runIP(t, host, "address add 10.1.0.1/32 dev lo")
	if got := countDumps(t, host, work); got != (dumptrace.Counts{}) {
		t.Errorf("dumps of the second round = %+v, want none", got)
	}
}

func TestCachesFollowChanges(t *testing.T) {
	k, host, _ := newLAN(t)
	host.WaitForIPv6(t)
	addForeignAddrs(t, k)
	describe := func(k *Kernel) (lines []string) {
		for _, a := range must.Get(k.CachedSnapshot())(t).addresses {
			lines = append(lines, fmt.Sprint(a.index, a.prefix, a.label, a.flags, a.permanent))
		}
		for _, l := range must.Get(k.CachedDevices())(t) {
			lines = append(lines, fmt.Sprint(l.Attrs().Name, l.Attrs().HardwareAddr, l.Attrs().MasterIndex))
		}
		return append(lines, fmt.Sprint(must.Get(k.RuleSources())(t)))
	}
	check := func(change string) {
		t.Helper()
		if got, want := describe(k), describe(open(t, host)); !slices.Equal(got, want) {
			t.Fatalf("after %s, the caches have %q and lack %q, or their order is wrong",
				change, slicesx.Difference(got, want), slicesx.Difference(want, got))
		}
	}
	check("the start")
	host.SetSysctls(t, "net.ipv4.conf.all.promote_secondaries=1")
	for _, change := range []string{
		"link add other type bridge",
		"address add 198.51.100.1/24 dev other",
		"address add 198.51.100.2/24 dev other",
		"address add 2001:db8:5::1/64 dev other",
		"address add 192.0.2.1/24 dev eth0",
		"address change 192.0.2.1/24 dev eth0 valid_lft 900 preferred_lft 900",
		"address del 198.51.100.1/24 dev other",
		"link set other name renamed",
		"link set renamed address 02:00:00:00:00:07",
		"link set eth0 master renamed",
		"rule add from 192.0.2.0/24 table 7",
		"-6 rule add from 2001:db8::/64 table 7",
		"rule del from 192.0.2.0/24 table 7",
		"link del renamed",
	} {
		runIP(t, host, change)
		check("`ip " + change + "`")
	}
	for range 60 { // renewals overflow the socket
		addForeignAddrs(t, k)
	}
	runIP(t, host, "address add 192.0.2.2/24 dev eth0")
	check("a lost notification")
	runIP(t, host, "address add 192.0.2.3/24 dev eth0")
	check("the first notification after the loss")
}
