package fence

import (
	"net"
	"net/netip"
	"testing"

	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
)

// TestLinkLocalOnOtherLink: the fence is shut for a link-local address, which somebody else has on
// another link. There it goes on answering, until a node says hello: then that device leads to the
// cluster's LAN too.
func TestLinkLocalOnOtherLink(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder := nstest.New(t)
		lan := nstest.New(t)
		inside := nstest.New(t)
		nstest.Connect(t, holder, "eth0", lan, "eth0")
		nstest.Connect(t, holder, "docker0", inside, "eth0")
		holder.AddAddr(t, "eth0", "fe80::1/64")
		holder.AddAddr(t, "docker0", "fe80::1/64")
		vip := netip.MustParseAddr("fe80::1")
		f := open(t, holder, kind)
		cover(t, f)
		conns := map[*nstest.Host]*ask{
			lan:    {lan.ListenPacket(t, "eth0"), lan.MAC(t, "eth0")},
			inside: {inside.ListenPacket(t, "eth0"), inside.MAC(t, "eth0")},
		}
		check := func(when string, onLAN, within bool) {
			t.Helper()
			for h, want := range map[*nstest.Host]bool{lan: onLAN, inside: within} {
				wait := short
				if want {
					wait = long
				}
				if _, got := nstest.ProbeAddr(t, conns[h].conn, conns[h].mac, vip, wait); got != want {
					t.Errorf("%s: it answers on the LAN %v: %v, want %v", when, h == lan, got, want)
				}
			}
		}
		elsewhere := map[vipctl.InterfaceVLAN]bool{{Index: indexOf(t, holder, "docker0")}: true}
		set(t, f, vip, 0)
		check("shut on every device", false, false)
		must.Do(t, f.SetOtherLinks(elsewhere))
		check("shut", false, true)
		if err := f.Delete([]netip.Addr{vip}); err != nil { // from here on it is guarded
			t.Fatal(err)
		}
		if err := f.SetUplinks([]Uplink{{Index: indexOf(t, holder, "eth0"), MAC: holder.MAC(t, "eth0")},
			{Index: indexOf(t, holder, "docker0"), MAC: holder.MAC(t, "docker0")}}); err != nil {
			t.Fatal(err)
		}
		check("guarded", false, true)

		said, err := (&ethernet.Frame{
			Destination: ethernet.Broadcast,
			Source:      conns[inside].mac,
			EtherType:   hello.EtherType,
			Payload:     hello.Hello{Cluster: 1, From: 2}.Append(nil),
		}).MarshalBinary()
		if err != nil {
			t.Fatal(err)
		}
		nstest.Send(t, conns[inside].conn, said)
		nstest.Eventually(t, "a node is heard", func() bool { return f.HelloSeen(indexOf(t, holder, "docker0")) })
		if err := f.SetOtherLinks(elsewhere); err != nil { // the next look at the devices does not forget that
			t.Fatal(err)
		}
		check("where a node was heard", false, false)
		must.Do(t, f.SetOtherLinks(nil))
		elsewhere[vipctl.InterfaceVLAN{Index: indexOf(t, holder, "docker0")}] = false
		must.Do(t, f.SetOtherLinks(elsewhere))
		check("while nobody knows yet where the device leads", false, false)
	})
}

// An ask is from where a host asks.
type ask struct {
	conn *packet.Conn
	mac  net.HardwareAddr
}

func indexOf(t *testing.T, h *nstest.Host, name string) (index int) {
	t.Helper()
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err == nil {
			index = l.Attrs().Index
		}
		return err
	})
	return index
}
