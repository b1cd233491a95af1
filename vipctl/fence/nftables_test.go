package fence

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestNewDevice checks that an interface created on the same LAN after the daemon has died replies
// to ARP for the host's own address but not for a blocklisted VIP. Once a restarted daemon attaches
// the fence to it, only the deadline applies.
func TestNewDevice(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, client := newHostPair(t)
		f := openFence(t, holder, kind)
		setBlocklist(t, f, vip4, vip6)
		attachAll(t, f)
		setDeadline(t, f, vip4, now(t))
		must.Do(t, f.Close())
		nstest.Connect(t, holder, "late0", client, "late0")
		conn := client.ListenPacket(t, "late0")
		mac := client.MAC(t, "late0")
		if _, ok := nstest.ProbeAddr(t, conn, mac, netip.MustParseAddr("192.0.2.1"), long); !ok {
			t.Error("no ARP reply for the host's own address on a new interface without the fence, want one")
		}
		for _, vip := range []netip.Addr{vip4, vip6} {
			if _, ok := nstest.ProbeAddr(t, conn, mac, vip, short); ok {
				t.Errorf("got an ARP or ND reply for blocklisted VIP %s on a new interface without the fence, want none",
					vip)
			}
		}
		reopened := openFence(t, holder, kind)
		attachAll(t, reopened)
		if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
			t.Error("got an ARP reply for an expired VIP after the fence was attached to the new interface, want none")
		}
		setDeadline(t, reopened, vip4, now(t).Add(long))
		if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, long); !ok {
			t.Error("no ARP reply for a leased VIP after the fence was attached to the new interface, want one")
		}
		must.Do(t, reopened.Detach())
		if left := holder.Ruleset(t); left != "" {
			t.Errorf("nftables ruleset after Detach:\n%s\nwant it empty", left)
		}
	})
}

// TestDeleteBlocksARPOnNewDevices checks that Delete has the effect of SetBlocklist on an interface
// without the fence, too.
func TestDeleteBlocksARPOnNewDevices(t *testing.T) {
	holder, client := newHostPair(t)
	f := openFence(t, holder, 0)
	attachAll(t, f)
	setDeadline(t, f, vip4, 0)
	must.Do(t, f.Delete([]netip.Addr{vip4}))
	must.Do(t, f.UpdateARPFilter())
	nstest.Connect(t, holder, "late0", client, "late0")
	conn := client.ListenPacket(t, "late0")
	mac := client.MAC(t, "late0")
	if _, ok := nstest.ProbeAddr(t, conn, mac, netip.MustParseAddr("192.0.2.1"), long); !ok {
		t.Error("no ARP reply for the host's own address on a new interface without the fence, want one")
	}
	if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
		t.Errorf("after Delete(%s), got an ARP reply for it on a new interface without the fence, want none", vip4)
	}
}

// TestNewDeviceARPRequests checks that a host does not use a blocklisted VIP as the sender of its
// own ARP requests on an interface without the fence.
func TestNewDeviceARPRequests(t *testing.T) {
	holder, client := newHostPair(t)
	f := openFence(t, holder, 0)
	attachAll(t, f)
	nstest.Connect(t, holder, "late0", client, "late0")
	capture := client.ListenPacket(t, "late0")
	sendsARPFromVIP := func() bool {
		t.Helper()
		runCommands(t, holder, "ip neigh flush all", "ip route replace 192.0.2.77/32 dev late0 src "+vip4.String())
		discardFrames(t, capture) // the kernel repeats earlier requests every second
		holder.CanReach(t, netip.MustParseAddr("192.0.2.77"), short)
		return nstest.WaitForFrame(t, capture, short, sentFrom(vip4))
	}
	if !sendsARPFromVIP() {
		t.Fatal("control: the host sent no ARP request from the VIP, want one because the VIP is not blocklisted yet")
	}
	setBlocklist(t, f, vip4)
	must.Do(t, f.UpdateARPFilter())
	if sendsARPFromVIP() {
		t.Error("the host sent an ARP request from a blocklisted VIP on an interface without the fence, want none")
	}
}

// TestContainersBehindABridge checks that a container bridge created after the daemon has died
// works: the containers can resolve the host's address on it, which is not a VIP.
func TestContainersBehindABridge(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, _ := newHostPair(t)
		container := nstest.New(t)
		f := openFence(t, holder, kind)
		setBlocklist(t, f, vip4)
		attachAll(t, f)
		must.Do(t, f.Close())
		nstest.Connect(t, holder, "c0", container, "eth0")
		runCommands(t, holder, "ip link add docker9 type bridge forward_delay 0", "ip link set c0 master docker9",
			"ip link set docker9 up")
		holder.AddAddr(t, "docker9", "172.31.0.1/16")
		container.AddAddr(t, "eth0", "172.31.0.2/16")
		if !container.CanReach(t, netip.MustParseAddr("172.31.0.1"), long) {
			t.Error("the container cannot reach its host over a bridge created after Close, want it reachable")
		}
	})
}

// TestARPFilterIsRestored checks that the monitor's next full scan restores the nftables table
// after another program has changed it, as a firewall reload with "flush ruleset" does.
func TestARPFilterIsRestored(t *testing.T) {
	holder, _ := newHostPair(t)
	f := openFence(t, holder, 0)
	setBlocklist(t, f, vip4)
	attachAll(t, f)
	before := holder.Ruleset(t)
	if !strings.Contains(before, vip4.String()) {
		t.Fatalf("nftables ruleset:\n%s\nwant it to contain blocklisted VIP %s", before, vip4)
	}
	for _, change := range []string{
		"nft flush ruleset",
		"nft flush set arp quorate-abc123 covered",
		"nft flush chain arp quorate-abc123 input",
		"nft flush set inet quorate-abc123 covered",
		"nft flush set arp quorate-abc123 addresses",
		"nft flush chain inet quorate-abc123 outgoing",
	} {
		runCommands(t, holder, change)
		if holder.Ruleset(t) == before {
			t.Fatalf("control: %q left the nftables ruleset unchanged, want it changed", change)
		}
		fullScan(t, holder, f)
		if after := holder.Ruleset(t); after != before {
			t.Errorf("nftables ruleset after %q and a full scan:\n%s\nwant it restored to:\n%s", change, after, before)
		}
	}
	setBlocklist(t, f, vip6)
	if err := f.UpdateARPFilter(); err != nil {
		t.Errorf("UpdateARPFilter() with an IPv6-only blocklist = %v, want nil", err)
	}
	if left := holder.Ruleset(t); strings.Contains(left, "table arp") {
		t.Errorf("nftables ruleset with an IPv6-only blocklist:\n%s\nwant no table for ARP", left)
	}
}

// TestReopenKeepsInterfacesCovered checks that a process that attaches nothing, such as `quorate
// release`, does not make the tables block the VIPs on interfaces that have the fence.
func TestReopenKeepsInterfacesCovered(t *testing.T) {
	s := newStandby(t, 0)
	before := s.host.Ruleset(t)
	must.Do(t, s.fence.Close())
	must.Do(t, openFence(t, s.host, 0).UpdateARPFilter())
	if after := s.host.Ruleset(t); after != before {
		t.Errorf("nftables ruleset after Open and UpdateARPFilter:\n%s\nwant it unchanged:\n%s", after, before)
	}
}

// TestManyAddresses checks that the nftables table holds as many addresses as the fence.
func TestManyAddresses(t *testing.T) {
	holder := nstest.New(t)
	f := openFence(t, holder, 0)
	all := make([]netip.Addr, 0, maxEntries)
	for a := netip.MustParseAddr("10.0.0.1"); len(all) < maxEntries; a = a.Next() {
		all = append(all, a)
	}
	setBlocklist(t, f, all...)
	must.Do(t, f.UpdateARPFilter())
	setBlocklist(t, f, all[1:]...)
	must.Do(t, f.UpdateARPFilter())
	if list := holder.Ruleset(t); strings.Contains(list, " 10.0.0.1,") || !strings.Contains(list, "10.0.16.0") {
		t.Errorf("nftables ruleset begins with:\n%.500s\nwant it to contain 10.0.16.0 but not the removed 10.0.0.1",
			list)
	}
}

// BenchmarkCoverDevice measures attaching the fence to a new interface.
func BenchmarkCoverDevice(b *testing.B) {
	holder := nstest.New(b)
	var f *Fence
	holder.Run(b, func() (err error) {
		f, err = Open(Options{Tag: "abc123"})
		return err
	})
	defer f.Close()
	if err := f.SetBlocklist([]netip.Addr{vip4}); err != nil {
		b.Fatal(err)
	}
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "new0"}, PeerName: "new1"}
	for b.Loop() {
		b.StopTimer()
		holder.Run(b, func() error { return netlink.LinkAdd(veth) })
		b.StartTimer()
		if err := f.Attach("new0"); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		holder.Run(b, func() error { return netlink.LinkDel(veth) })
		b.StartTimer()
	}
}
