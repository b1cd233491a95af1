package fence

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// The tests in this file save the host's firewall with `nft list ruleset`, and load the copy.

// fullScan runs the scan that Monitor repeats at every interval.
func fullScan(t *testing.T, h *nstest.Host, f *Fence) {
	t.Helper()
	mon := &monitor{f: f, notify: func(AttachEvent) {}, devices: map[int]deviceStatus{}}
	h.Run(t, mon.resync)
}

// TestSavedRulesetLoads loads the copy on a host that has none of the interfaces, and on top of the
// live tables. Loading it in place of them must not interrupt the VIPs.
func TestSavedRulesetLoads(t *testing.T) {
	s := newStandby(t, 0)
	for _, name := range []string{"docker0", `a"b`, "c*", "5"} {
		s.run(t, "ip link add name "+name+" type bridge")
	}
	attachAll(t, s.fence)
	saved := s.host.Ruleset(t)
	booted := nstest.New(t)
	booted.NFT(t, saved)
	nstest.New(t).NFT(t, booted.Ruleset(t)) // saved again before quorate has started
	s.host.NFT(t, saved)

	s.host.NFT(t, "flush ruleset\n"+saved)
	for _, vip := range []netip.Addr{vip4, vip6} {
		setDeadline(t, s.fence, vip, now(t).Add(time.Hour))
		if !s.repliesOn(t, "eth0", vip, true) {
			t.Errorf("no ARP or ND reply for leased VIP %s after a reload of the firewall, want one", vip)
		}
	}
}

// TestStaleCopyIsReplaced checks that one scan undoes the loading of any earlier copy.
func TestStaleCopyIsReplaced(t *testing.T) {
	s := newStandby(t, 0)
	copies := []string{string(must.Get(os.ReadFile("testdata/f0b6f2b9.nft"))(t))}
	blocklists := [][]netip.Addr{{vip4, vip6}, {vip4.Next(), vip6.Next()}, {vip4}, {vip6}, nil}
	for _, vips := range blocklists {
		setBlocklist(t, s.fence, vips...)
		must.Do(t, s.fence.UpdateARPFilter())
		copies = append(copies, s.host.Ruleset(t, "--stateless"))
	}
	for i, vips := range blocklists {
		setBlocklist(t, s.fence, vips...)
		must.Do(t, s.fence.UpdateARPFilter())
		want := copies[i+1]
		for j, saved := range copies {
			first := []string{"", "flush ruleset\n"}[(i+j)%2]
			s.host.NFT(t, first+saved)
			fullScan(t, s.host, s.fence)
			if got := s.host.Ruleset(t, "--stateless"); got != want {
				t.Fatalf("nftables ruleset after a scan:\n%s\nwant:\n%s\nThe loaded copy was:\n%s",
					got, want, first+saved)
			}
		}
	}
}

// TestLargestTables checks that the largest tables can be saved and loaded, and that a scan leaves
// them alone while they are intact.
func TestLargestTables(t *testing.T) {
	holder := nstest.New(t)
	f := openFence(t, holder, 0)
	vips := []netip.Addr{vip4}
	for a := vip6; len(vips) < maxEntries; a = a.Next() {
		vips = append(vips, a)
	}
	setBlocklist(t, f, vips[:maxEntries-1]...)
	attachAll(t, f)
	setBlocklist(t, f, vips...)
	must.Do(t, f.UpdateARPFilter())
	before := holder.Handles(t)
	fullScan(t, holder, f)
	holder.Run(t, func() error {
		if f.tables.filter.Changed() {
			t.Error("Changed() = true for intact tables, want false")
		}
		return nil
	})
	if after := holder.Handles(t); !slices.Equal(after, before) {
		t.Errorf("handles after a scan = %q, want %q", after, before)
	}
	booted := nstest.New(t)
	booted.NFT(t, holder.Ruleset(t))
	if last := vips[len(vips)-1]; !strings.Contains(booted.Ruleset(t), last.String()) {
		t.Errorf("the loaded ruleset lacks VIP %s, want it included", last)
	}
}
