package lanwatch

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

func openKernel(t *testing.T, host *nstest.Host) lanKernelAdapter {
	var k *kernel.Kernel
	host.Run(t, func() (err error) {
		k, err = kernel.Open()
		return err
	})
	t.Cleanup(func() { k.Close() })
	return newKernelAdapter(k)
}

// unrelatedFrames returns frames from a neighbour that are not replies to a request from self.
func unrelatedFrames(t *testing.T, from vipctl.Neighbour, self net.HardwareAddr) [][]byte {
	if from.Addr.Is6() {
		// The reply to another host's probe looks like an announcement.
		announcement := must.Get(vipctl.UnsolicitedNA(from.Addr, from.MAC[:], false, vipctl.AllNodes))(t)
		unicast := append([]byte(nil), announcement...)
		copy(unicast, self)
		return [][]byte{announcement, unicast}
	}
	replyToOtherProbe := must.Get(vipctl.GratuitousARP(from.Addr, from.MAC[:], vipctl.ARPReply))(t)
	clear(replyToOtherProbe[arpTargetIPOffset:])
	to := vipctl.Neighbour{Addr: from.Addr.Next(), MAC: vipctl.MAC(self)}
	return [][]byte{
		must.Get(vipctl.GratuitousARP(from.Addr, from.MAC[:], vipctl.ARPRequest))(t),
		must.Get(vipctl.GratuitousARP(from.Addr, from.MAC[:], vipctl.ARPReply))(t),
		must.Get(vipctl.UnicastARP(from.Addr, from.MAC[:], to))(t),
		replyToOtherProbe,
	}
}

// A host that cannot send still receives its neighbours' traffic, which must not count as a reply.
func TestPingCountsOnlyReplies(t *testing.T) {
	for _, prefix := range []string{"192.0.2.7/24", "2001:db8::7/64"} {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			host := nstest.New(t)
			neighbour := nstest.New(t)
			nstest.Connect(t, host, "eth0", neighbour, "eth0")
			k := openKernel(t, host)
			mac := vipctl.MAC(neighbour.MAC(t, "eth0"))
			target := vipctl.Neighbour{Addr: netip.MustParsePrefix(prefix).Addr(), MAC: mac}
			getsReply := func() (replied bool) {
				ping := neighbourPing{link: "eth0", targets: []vipctl.Neighbour{target}}
				if err := k.Ping(t.Context(), ping, func() { replied = true }); err != nil {
					t.Errorf("Ping() = %v, want nil", err)
				}
				return replied
			}

			conn := neighbour.ListenPacket(t, "eth0")
			frames := unrelatedFrames(t, target, host.MAC(t, "eth0"))
			var wg sync.WaitGroup
			wg.Go(func() {
				if getsReply() {
					t.Error("Ping() of a neighbour that sends only unrelated frames got a reply, want none")
				}
			})
			for range 20 {
				for _, frame := range frames {
					nstest.Send(t, conn, frame)
				}
				time.Sleep(10 * time.Millisecond)
			}
			wg.Wait()

			neighbour.AddAddr(t, "eth0", prefix)
			nstest.Eventually(t, "Ping gets a reply from a neighbour that has the address", getsReply)
		})
	}
}

func TestLocalMACsOnBridge(t *testing.T) {
	host := nstest.New(t)
	others := map[string]*nstest.Host{"uplink": nstest.New(t), "guest": nstest.New(t)}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
	host.Run(t, func() error { return errors.Join(netlink.LinkAdd(bridge), netlink.LinkSetUp(bridge)) })
	for port, other := range others {
		nstest.Connect(t, host, port, other, "eth0")
		host.Run(t, func() error {
			return netlink.LinkSetMaster(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: port}}, bridge)
		})
	}
	sendFrom := func(port string, mac vipctl.MAC) vipctl.MAC {
		frame := must.Get(vipctl.ProbeARP(netip.MustParseAddr("192.0.2.9"), mac[:]))(t)
		nstest.Send(t, others[port].ListenPacket(t, "eth0"), frame)
		return mac
	}
	k := openKernel(t, host)
	nstest.Eventually(t, "LocalMACs lists the guest, and neither host behind the uplink", func() bool {
		peer := sendFrom("uplink", vipctl.MAC{2, 5: 1})
		router := sendFrom("uplink", vipctl.MAC{2, 5: 2})
		guest := sendFrom("guest", vipctl.MAC{2, 5: 3})
		local := must.Get(k.LocalMACs("br0", []vipctl.MAC{peer}))(t)
		return local[guest] && !local[peer] && !local[router]
	})
}
