package fence

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// tables is what nft lists in a host.
func tables(t *testing.T, h *nstest.Host) string {
	t.Helper()
	var out []byte
	h.Run(t, func() (err error) {
		out, err = exec.Command("nft", "list", "ruleset").CombinedOutput()
		return err
	})
	return string(out)
}

// TestNewDevice checks that an interface created on the same LAN after the daemon has died replies
// to ARP for the host's own address but not for a blocklisted VIP. Once a restarted daemon attaches
// the fence to it, only the deadline applies.
func TestNewDevice(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder, asker := pair(t)
		f := open(t, holder, kind)
		guard(t, f, vip4, vip6)
		cover(t, f)
		set(t, f, vip4, now(t))
		must.Do(t, f.Close())
		nstest.Connect(t, holder, "late0", asker, "late0")
		conn := asker.ListenPacket(t, "late0")
		mac := asker.MAC(t, "late0")
		if _, ok := nstest.ProbeAddr(t, conn, mac, netip.MustParseAddr("192.0.2.1"), long); !ok {
			t.Error("the device does not answer for the host's own address")
		}
		for _, vip := range []netip.Addr{vip4, vip6} {
			if _, ok := nstest.ProbeAddr(t, conn, mac, vip, short); ok {
				t.Errorf("the device answers for %s", vip)
			}
		}
		g := open(t, holder, kind)
		cover(t, g)
		if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
			t.Error("the device answers past the deadline when the fence is on it")
		}
		set(t, g, vip4, now(t).Add(long))
		if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, long); !ok {
			t.Error("the device does not answer before the deadline")
		}
		must.Do(t, g.Detach())
		if left := tables(t, holder); left != "" {
			t.Errorf("after Detach there is\n%s", left)
		}
	})
}

// TestDeleteBlocksARPOnNewDevices checks that Delete has the effect of SetBlocklist on an interface
// without the fence, too.
func TestDeleteBlocksARPOnNewDevices(t *testing.T) {
	holder, asker := pair(t)
	f := open(t, holder, 0)
	cover(t, f)
	set(t, f, vip4, 0)
	must.Do(t, f.Delete([]netip.Addr{vip4}))
	must.Do(t, f.UpdateARPFilter())
	nstest.Connect(t, holder, "late0", asker, "late0")
	conn := asker.ListenPacket(t, "late0")
	mac := asker.MAC(t, "late0")
	if _, ok := nstest.ProbeAddr(t, conn, mac, netip.MustParseAddr("192.0.2.1"), long); !ok {
		t.Error("the interface does not answer for the host's own address")
	}
	if _, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
		t.Errorf("the interface answers for %s", vip4)
	}
}

// TestNewDeviceARPRequests: a host that has the address without a lease does not name it as its own
// either when it asks for a neighbour by such a device.
func TestNewDeviceARPRequests(t *testing.T) {
	holder, asker := pair(t)
	f := open(t, holder, 0)
	cover(t, f)
	nstest.Connect(t, holder, "late0", asker, "late0")
	ear := asker.ListenPacket(t, "late0")
	w := &town{}
	asks := func() bool {
		t.Helper()
		w.run(t, holder, "ip neigh flush all", "ip route replace 192.0.2.77/32 dev late0 src "+vip4.String())
		nstest.WaitForFrame(t, ear, time.Millisecond, func([]byte) bool { return false }) // the kernel asks again after a second
		holder.CanReach(t, netip.MustParseAddr("192.0.2.77"), short)
		return nstest.WaitForFrame(t, ear, short, func(frame []byte) bool { return speaksAs(frame, vip4) })
	}
	if !asks() {
		t.Fatal("the host does not ask from the address: this test proves nothing")
	}
	guard(t, f, vip4)
	must.Do(t, f.UpdateARPFilter())
	if asks() {
		t.Error("the host asks from an address that is guarded, on a device without the fence")
	}
}

// TestContainersBehindABridge checks that a container bridge created after the daemon has died
// works: the containers can resolve the host's address on it, which is not a VIP.
func TestContainersBehindABridge(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder, _ := pair(t)
		container := nstest.New(t)
		f := open(t, holder, kind)
		guard(t, f, vip4)
		cover(t, f)
		must.Do(t, f.Close())
		nstest.Connect(t, holder, "c0", container, "eth0")
		w := &town{}
		w.run(t, holder, "ip link add docker9 type bridge forward_delay 0", "ip link set c0 master docker9",
			"ip link set docker9 up")
		holder.AddAddr(t, "docker9", "172.31.0.1/16")
		container.AddAddr(t, "eth0", "172.31.0.2/16")
		if !container.CanReach(t, netip.MustParseAddr("172.31.0.1"), long) {
			t.Error("the container does not reach its host")
		}
	})
}

// TestARPFilterIsRestored: whoever reloads a firewall by "flush ruleset" takes the table away. It
// is there again when the fence is looked at next.
func TestARPFilterIsRestored(t *testing.T) {
	holder, _ := pair(t)
	f := open(t, holder, 0)
	guard(t, f, vip4)
	cover(t, f)
	before := tables(t, holder)
	if !strings.Contains(before, vip4.String()) {
		t.Fatalf("no table has %s:\n%s", vip4, before)
	}
	for _, change := range []string{"nft flush ruleset", "nft flush set arp quorate-abc123 covered",
		"nft flush chain arp quorate-abc123 input"} {
		(&town{}).run(t, holder, change)
		if tables(t, holder) == before {
			t.Fatalf("%s changes nothing", change)
		}
		k := &monitor{f: f, notify: func(AttachEvent) {}, devices: map[int]deviceStatus{}}
		holder.Run(t, k.resync)
		if after := tables(t, holder); after != before {
			t.Errorf("after %s there is\n%s\nwant\n%s", change, after, before)
		}
	}
	guard(t, f, vip6)
	if err := f.UpdateARPFilter(); err != nil {
		t.Error(err)
	}
	if left := tables(t, holder); left != "" {
		t.Errorf("without IPv4 addresses there is\n%s", left)
	}
}

// TestManyAddresses checks that the nftables table holds as many addresses as the fence.
func TestManyAddresses(t *testing.T) {
	holder := nstest.New(t)
	f := open(t, holder, 0)
	all := make([]netip.Addr, 0, maxEntries)
	for a := netip.MustParseAddr("10.0.0.1"); len(all) < maxEntries; a = a.Next() {
		all = append(all, a)
	}
	guard(t, f, all...)
	must.Do(t, f.UpdateARPFilter())
	guard(t, f, all[1:]...)
	must.Do(t, f.UpdateARPFilter())
	if list := tables(t, holder); strings.Contains(list, " 10.0.0.1,") || !strings.Contains(list, "10.0.16.0") {
		t.Errorf("the table has not all addresses but the first:\n%.500s", list)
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
	pair := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "new0"}, PeerName: "new1"}
	for b.Loop() {
		b.StopTimer()
		holder.Run(b, func() error { return netlink.LinkAdd(pair) })
		b.StartTimer()
		if err := f.Attach("new0"); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		holder.Run(b, func() error { return netlink.LinkDel(pair) })
		b.StartTimer()
	}
}
