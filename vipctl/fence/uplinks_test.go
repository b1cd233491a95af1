package fence

import (
	"bytes"
	"net"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// A standby is a host that has the VIPs on eth0 but no lease. SetUplinks has been called once.
type standby struct {
	host, client *nstest.Host
	fence        *Fence
	uplinks      []Uplink // the argument of SetUplinks
}

func newStandby(t *testing.T, kind AttachMode) standby {
	t.Helper()
	var s standby
	s.host, s.client = newHostPair(t)
	s.fence = openFence(t, s.host, kind)
	setBlocklist(t, s.fence, vip4, vip6)
	attachAll(t, s.fence)
	s.uplinks = []Uplink{uplinkOf(t, s.host, "eth0")}
	must.Do(t, s.fence.SetUplinks(s.uplinks))
	return s
}

func (s standby) run(t *testing.T, commands ...string) {
	t.Helper()
	runCommands(t, s.host, commands...)
}

// isUplink reports whether the fence has the named interface as an uplink, with its current MAC
// address.
func (s standby) isUplink(t *testing.T, name string) bool {
	t.Helper()
	entry, ok := must.Get(s.fence.readUplinks())(t)[uint32(indexOf(t, s.host, name))]
	return ok && bytes.Equal(entry.MAC[:], s.host.MAC(t, name))
}

// checkBlocked fails the test if the host replies to ARP for the VIP without the help of nftables.
// As a control, the host must reply from the given MAC address while it has a lease.
func (s standby) checkBlocked(t *testing.T, from net.HardwareAddr) {
	t.Helper()
	must.Do(t, s.fence.UpdateARPFilter()) // leaves Monitor nothing to write after the flush
	s.run(t, "nft flush ruleset")
	conn := s.client.ListenPacket(t, "eth0")
	mac := s.client.MAC(t, "eth0")
	if replier, ok := nstest.ProbeAddr(t, conn, mac, vip4, short); ok {
		t.Errorf("got an ARP reply for %s from %s without a lease, want none", vip4, replier)
	}
	setDeadline(t, s.fence, vip4, now(t).Add(10*long))
	nstest.ProbeAddr(t, s.client.ListenPacket(t, "eth0"), mac, vip4, long)
	if !nstest.WaitForFrame(t, conn, long, func(frame []byte) bool {
		return hasSender(frame, vip4) && bytes.Equal(frame[6:12], from)
	}) {
		t.Errorf("control: no ARP reply for %s from %s with a lease, want one", vip4, from)
	}
}

// TestNewInterfaceIsUplink checks that a new interface on the LAN is an uplink by the time that it
// has the fence. A SetUplinks call with a list that was made before the interface existed must not
// change that.
func TestNewInterfaceIsUplink(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		s := newStandby(t, kind)
		startMonitor(t, s.fence, noRescan)
		s.run(t, "ip link add late0 link eth0 type macvlan mode bridge", "ip link set late0 up")
		nstest.Eventually(t, "late0 has the fence", func() bool { return hasFence(t, s.fence, "late0") })
		must.Do(t, s.fence.SetUplinks(s.uplinks))
		s.checkBlocked(t, s.host.MAC(t, "late0"))

		must.Do(t, s.fence.SetUplinks(s.uplinks))
		if s.isUplink(t, "late0") {
			t.Error("late0 is still an uplink after a second SetUplinks call omitted it, want it removed")
		}
	})
}

// TestAttachAddsUplinks is like TestNewInterfaceIsUplink, for an interface that was created while
// no daemon was running. The next daemon may stall or die right after attaching its programs.
func TestAttachAddsUplinks(t *testing.T) {
	for name, attach := range map[string]func(*testing.T, *Fence){
		"AttachAll": func(t *testing.T, f *Fence) { attachAll(t, f) },
		"Attach":    func(t *testing.T, f *Fence) { must.Do(t, f.Attach("late0")) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandby(t, 0)
			s.run(t, "ip link add late0 link eth0 type macvlan mode bridge", "ip link set late0 up")
			attach(t, s.fence)
			s.checkBlocked(t, s.host.MAC(t, "late0"))
		})
	}
}

// TestDeletedUplinkIsForgotten checks that interfaces that come and go cannot fill the map, even if
// SetUplinks is not called.
func TestDeletedUplinkIsForgotten(t *testing.T) {
	s := newStandby(t, 0)
	startMonitor(t, s.fence, noRescan)
	s.run(t, "ip link add late0 link eth0 type macvlan mode bridge")
	nstest.Eventually(t, "late0 is an uplink", func() bool { return s.isUplink(t, "late0") })
	s.run(t, "ip link del late0")
	nstest.Eventually(t, "only eth0 is an uplink after late0 is deleted", func() bool {
		return len(must.Get(s.fence.readUplinks())(t)) == 1
	})
	must.Do(t, s.fence.SetUplinks(s.uplinks))
	if left := must.Get(s.fence.readUplinks())(t); len(left) != 1 {
		t.Errorf("after SetUplinks the uplinks are %v, want only eth0", left)
	}
}

// TestUplinkChangesMAC checks that the fence still recognizes the host's own frames after the MAC
// address of an uplink has changed, even if SetUplinks is then called with the old address.
func TestUplinkChangesMAC(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		s := newStandby(t, kind)
		startMonitor(t, s.fence, noRescan)
		s.run(t, "ip link set eth0 address 02:00:00:00:00:77")
		nstest.Eventually(t, "the uplink eth0 has its new MAC address", func() bool { return s.isUplink(t, "eth0") })
		must.Do(t, s.fence.SetUplinks(s.uplinks))
		s.checkBlocked(t, s.host.MAC(t, "eth0"))
	})
}

// TestBridgeBecomesUplink checks that a bridge is an uplink as soon as one of its ports is, but not
// while it only connects containers.
func TestBridgeBecomesUplink(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		s := newStandby(t, kind)
		startMonitor(t, s.fence, noRescan)
		s.run(t, "ip link add br0 address 02:00:00:00:00:77 type bridge", "ip link set br0 up",
			"ip link add guest0 type veth peer name guest1", "ip link set guest0 master br0 up",
			"ip link add uplink0 link eth0 type macvlan mode bridge")
		nstest.Eventually(t, "uplink0 is an uplink", func() bool { return s.isUplink(t, "uplink0") })
		for _, name := range []string{"lo", "br0", "guest0", "guest1"} {
			if s.isUplink(t, name) {
				t.Errorf("%s is an uplink, want it internal because it does not lead to other hosts", name)
			}
		}
		s.run(t, "ip link set uplink0 master br0")
		nstest.Eventually(t, "br0 is an uplink", func() bool { return s.isUplink(t, "br0") })
	})
}
