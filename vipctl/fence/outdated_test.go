package fence

import (
	"maps"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// The tests in this file change a host's interfaces while no Monitor is running, as happens when
// the daemon is frozen or dead.

// reachesLAN reports whether the client receives a frame that the member sends with m.
func (n *network) reachesLAN(t *testing.T, m sendMethod, expected bool) bool {
	t.Helper()
	capture := n.client.ListenPacket(t, "eth0")
	defer capture.Close()
	m.send(t, n)
	return nstest.WaitForFrame(t, capture, timeoutFor(expected), sentFrom(m.vip))
}

// TestOutdatedListsBlockSending makes a host without a lease send IP packets from a VIP through an
// uplink that the fence does not know as it is. The host's own packets must be dropped, and those
// that it forwards for the owner must pass.
func TestOutdatedListsBlockSending(t *testing.T) {
	for name, outdate := range map[string]func(*testing.T, *network, *Fence){
		"another MAC address": func(t *testing.T, n *network, f *Fence) {
			attachAll(t, f)
			must.Do(t, f.SetUplinks([]Uplink{{Index: indexOf(t, n.member, "eth0"), MAC: peerMAC[:]}}))
		},
		"no fence": func(t *testing.T, _ *network, f *Fence) {
			for _, name := range []string{"lo", "c0", "o0"} {
				must.Do(t, f.Attach(name))
			}
		},
	} {
		for _, m := range sendMethods {
			if m.claim {
				continue // packet sockets bypass nftables
			}
			t.Run(name+"/"+m.name, func(t *testing.T) {
				t.Parallel()
				n := newNetwork(t)
				f := openFence(t, n.member, 0)
				outdate(t, n, f)
				if !n.reachesLAN(t, m, true) {
					t.Fatalf("control: no frame from %s reached the LAN before SetBlocklist, want one", m.vip)
				}
				setBlocklist(t, f, vip4, vip6)
				must.Do(t, f.UpdateARPFilter())
				if got := n.reachesLAN(t, m, !m.local); got == m.local {
					t.Errorf("a frame from blocklisted VIP %s reaches the LAN = %t, want %t", m.vip, got, !m.local)
				}
				must.Do(t, f.SetRealServerVIPs([]netip.Addr{vip4, vip6}))
				must.Do(t, f.UpdateARPFilter())
				if !n.reachesLAN(t, m, true) {
					t.Errorf("no packet from %s reached the LAN from a real server, want one", m.vip)
				}
			})
		}
	}
}

// repliesOn reports whether the client gets an ARP reply or Neighbor Advertisement for addr on one
// of its interfaces.
func (s standby) repliesOn(t *testing.T, link string, addr netip.Addr, expected bool) bool {
	t.Helper()
	conn := s.client.ListenPacket(t, link)
	defer conn.Close()
	_, ok := nstest.ProbeAddr(t, conn, s.client.MAC(t, link), addr, timeoutFor(expected))
	return ok
}

// TestOutdatedListsBlockReplies checks that a host that has the VIPs but no lease sends no ARP
// reply or Neighbor Advertisement for them after a change of its interfaces.
func TestOutdatedListsBlockReplies(t *testing.T) {
	addVIP6 := "ip addr add " + vip6.String() + "/64 nodad dev "
	for name, tt := range map[string]struct {
		before, after []string // commands for the host, before and after its daemon dies
		link          string   // the client's interface
	}{
		"MAC address changes": {after: []string{"ip link set eth0 address 02:00:00:00:00:77"}, link: "eth0"},
		"new macvlan": {
			after: []string{
				"ip link add late0 link eth0 type macvlan mode bridge", addVIP6 + "late0", "ip link set late0 up",
			},
			link: "eth0",
		},
		"veth that looks internal gets the VIP": {after: []string{addVIP6 + "eth1"}, link: "eth1"},
		"container bridge gets its first uplink": {
			before: []string{"ip link add br0 type bridge forward_delay 0 mcast_snooping 0", "ip link set br0 up"},
			after:  []string{"ip link set eth1 master br0", addVIP6 + "br0"},
			link:   "eth1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachKind(t, func(t *testing.T, kind AttachMode) {
				s := newStandby(t, kind)
				nstest.Connect(t, s.host, "eth1", s.client, "eth1")
				s.run(t, tt.before...)
				attachAll(t, s.fence)
				must.Do(t, s.fence.Close())
				s.run(t, tt.after...)
				s.host.WaitForIPv6(t)
				for _, vip := range []netip.Addr{vip4, vip6} {
					if s.repliesOn(t, tt.link, vip, false) {
						t.Errorf("got an ARP or ND reply for %s without a lease, want none", vip)
					}
				}
				must.Do(t, openFence(t, s.host, kind).Detach())
				for _, vip := range []netip.Addr{vip4, vip6} {
					if !s.repliesOn(t, tt.link, vip, true) {
						t.Errorf("control: no ARP or ND reply for %s without the fence, want one", vip)
					}
				}
			})
		})
	}
}

// TestNICJoinsContainerBridge checks that packets from a VIP do not leave through a port that an
// internal bridge has gained. A VXLAN interface stands for the NIC.
func TestNICJoinsContainerBridge(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		s := newStandby(t, kind)
		s.run(t, "ip link add nic0 type vxlan id 7 local 192.0.2.1 remote 192.0.2.9 dstport 4789",
			"ip link add br0 type bridge forward_delay 0", "ip addr add 172.31.0.1/16 dev br0",
			"ip link set br0 up", "ip link set nic0 up")
		runCommands(t, s.client, "ip link add nic0 type vxlan id 7 local 192.0.2.9 remote 192.0.2.1 dstport 4789",
			"ip link set nic0 up")
		attachAll(t, s.fence)
		s.run(t, "ip link set nic0 master br0", "ip neigh add 172.31.0.2 lladdr 02:00:00:00:00:02 dev br0")
		capture := s.client.ListenPacket(t, "nic0")
		leaves := func(expected bool) bool {
			sendUDP(t, s.host, netip.AddrPortFrom(vip4, 53), addrPort("172.31.0.2", 9), 10)
			return nstest.WaitForFrame(t, capture, timeoutFor(expected), sentFrom(vip4))
		}
		setDeadline(t, s.fence, vip4, now(t).Add(time.Hour))
		nstest.Eventually(t, "control: a packet from the leased VIP leaves through the new port",
			func() bool { return leaves(false) })
		must.Do(t, s.fence.Delete([]netip.Addr{vip4}))
		discardFrames(t, capture)
		if leaves(false) {
			t.Error("a packet from a blocklisted VIP left through the new port of a container bridge, want it dropped")
		}
	})
}

// TestPermanentVIPOnNewInterface checks that local programs receive no packets for a VIP that a
// dead daemon has left, through an interface that was created later.
func TestPermanentVIPOnNewInterface(t *testing.T) {
	s := newStandby(t, 0)
	vips := []netip.Addr{vip4, vip6}
	must.Do(t, s.fence.MarkPermanent(vips))
	must.Do(t, s.fence.SetUntil(vips, 1))
	must.Do(t, s.fence.Close())
	nstest.Connect(t, s.host, "late0", s.client, "late0")
	s.host.SetSysctls(t, "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.late0.rp_filter=0")
	for _, vip := range vips {
		runCommands(t, s.client, "ip route add "+vip.String()+" dev late0",
			"ip neigh add "+vip.String()+" dev late0 lladdr "+s.host.MAC(t, "late0").String())
	}
	var server net.PacketConn
	s.host.Run(t, func() (err error) {
		server, err = net.ListenPacket("udp", ":5300")
		return err
	})
	defer server.Close()
	receives := func(from, vip netip.Addr, expected bool) bool {
		sendUDP(t, s.client, netip.AddrPortFrom(from, 4000), netip.AddrPortFrom(vip, 5300), 10)
		must.Do(t, server.SetReadDeadline(time.Now().Add(timeoutFor(expected))))
		_, _, err := server.ReadFrom(make([]byte, 16))
		return err == nil
	}
	clients := map[netip.Addr]netip.Addr{vip4: client4, vip6: client6}
	for vip, from := range clients {
		if receives(from, vip, false) {
			t.Errorf("a local program received a packet to %s through a new interface, want it dropped", vip)
		}
	}
	must.Do(t, openFence(t, s.host, 0).Detach())
	for vip, from := range clients {
		if !receives(from, vip, true) {
			t.Errorf("control: a local program received no packet to %s without the fence, want one", vip)
		}
	}
}

// TestRelayAfterMACChange checks that the previous owner of a VIP neither replies to ARP nor sends
// its connections' packets directly after its MAC address has changed.
func TestRelayAfterMACChange(t *testing.T) {
	r := newRelayTest(t, 0, relayCase{})
	must.Do(t, r.previousFence.UpdateARPFilter())
	must.Do(t, r.previousFence.SetUntil(r.vips, r.until))
	addVIPs(t, r.previous)
	conn := r.dial(t, vip4)
	checkReply(t, conn, previousReply)
	r.retainConns(t)
	r.takeOver(t)
	checkReply(t, conn, previousReply)

	runCommands(t, r.previous, "ip link set eth0 address 02:00:00:00:00:77")
	capture := r.client.ListenPacket(t, "eth0")
	nstest.ProbeAddr(t, r.client.ListenPacket(t, "eth0"), r.client.MAC(t, "eth0"), vip4, long)
	sendUDP(t, r.previous, netip.AddrPortFrom(vip4, 53), addrPort("192.0.2.3", 9), 10)
	mac := string(r.previous.MAC(t, "eth0"))
	fromPrevious := func(b []byte) bool { return hasSender(b, vip4) && string(b[6:12]) == mac }
	if nstest.WaitForFrame(t, capture, short, fromPrevious) {
		t.Errorf("the previous owner sent a frame from %s with its new MAC address, want none", vip4)
	}
}

// TestMarkIsCleared checks that the owner's frames reach the queueing discipline with their
// original priority, and that the fence leaves the mark on other addresses, which may be another
// cluster's.
func TestMarkIsCleared(t *testing.T) {
	h := newSandboxHost(t)
	s := newSandbox(t, bpfObject, TCX, true)
	const priority = 0x1_0010
	for _, vip := range []netip.Addr{vip4, vip6} {
		payloads := payloadsOfKind("reply", vip)
		maps.Copy(payloads, payloadsOfKind("IP from addr", vip))
		for name, p := range payloads {
			for want, entries := range map[uint32][]mapEntry{
				priority:                     entriesForState("LEASED", vip)[0],
				priority | netfilter.OwnMark: nil,
			} {
				h.Run(t, func() error {
					if err := s.reset(entries); err != nil {
						return err
					}
					out, _, err := s.run(input{
						Direction: egress,
						Framing:   ethernetFraming,
						Frame:     p.frame(clientMAC, ownMAC),
						Ifindex:   firstIfindex,
						Priority:  priority | netfilter.OwnMark,
					})
					if out.Priority != want {
						t.Errorf("priority of a marked %s for %s with the map entries %v = %#x, want %#x",
							name, vip, entries, out.Priority, want)
					}
					return err
				})
			}
		}
	}
}

// newBridgedOwner returns a network whose container has the VIPs, behind a bridge of the member
// with br_netfilter, and the member's fence.
func newBridgedOwner(t *testing.T, kind AttachMode) (*network, *Fence) {
	n := newNetwork(t)
	runCommands(t, n.member, "ip link add br0 type bridge forward_delay 0 mcast_snooping 0 "+
		"nf_call_iptables 1 nf_call_ip6tables 1",
		"ip link set eth0 master br0", "ip link set c0 master br0", "ip link set br0 up")
	runCommands(t, n.client, "ip neigh flush all nud permanent")
	addVIPs(t, n.container)
	f := openFence(t, n.member, kind)
	setBlocklist(t, f, vip4, vip6)
	attachAll(t, f)
	n.uplink = "br0"
	must.Do(t, f.SetUplinks(n.uplinks(t)))
	return n, f
}

// TestBridgedPacketsAreNotMarked checks that a VM can own a VIP behind the bridge of a member with
// br_netfilter, which sends bridged packets through the IP hooks.
func TestBridgedPacketsAreNotMarked(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		n, _ := newBridgedOwner(t, kind)
		for _, vip := range []netip.Addr{vip4, vip6} {
			if !n.client.CanReach(t, vip, long) {
				t.Errorf("the client cannot reach %s on a VM behind the member's bridge, want it reachable", vip)
			}
		}
	})
}
