package fence

import (
	"net"
	"net/netip"
	"testing"

	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
)

// TestLinkLocalOnOtherLink closes the fence for a link-local VIP that the host also uses as an
// ordinary address on another link. The host must keep replying on that link until a hello arrives
// there, which shows that the link leads to the cluster's LAN too.
func TestLinkLocalOnOtherLink(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder := nstest.New(t)
		lan := nstest.New(t)
		container := nstest.New(t)
		nstest.Connect(t, holder, "eth0", lan, "eth0")
		nstest.Connect(t, holder, "docker0", container, "eth0")
		holder.AddAddr(t, "eth0", "fe80::1/64")
		holder.AddAddr(t, "docker0", "fe80::1/64")
		vip := netip.MustParseAddr("fe80::1")
		f := openFence(t, holder, kind)
		attachAll(t, f)
		conns := map[*nstest.Host]*prober{
			lan:       {lan.ListenPacket(t, "eth0"), lan.MAC(t, "eth0")},
			container: {container.ListenPacket(t, "eth0"), container.MAC(t, "eth0")},
		}
		check := func(when string, wantOnLAN, wantOnDocker bool) {
			t.Helper()
			names := map[*nstest.Host]string{lan: "eth0", container: "docker0"}
			for h, want := range map[*nstest.Host]bool{lan: wantOnLAN, container: wantOnDocker} {
				if _, got := nstest.ProbeAddr(t, conns[h].conn, conns[h].mac, vip, timeoutFor(want)); got != want {
					t.Errorf("%s: host replies to ND for %s on %s = %t, want %t", when, vip, names[h], got, want)
				}
			}
		}
		otherLinks := map[vipctl.InterfaceVLAN]bool{{Index: indexOf(t, holder, "docker0")}: true}
		setDeadline(t, f, vip, 0)
		check("fence closed, before SetNonClusterLinks", false, false)
		must.Do(t, f.SetNonClusterLinks(otherLinks))
		check("fence closed, docker0 is another link", false, true)
		must.Do(t, f.Delete([]netip.Addr{vip})) // moves the VIP to the blocklist
		must.Do(t, f.SetUplinks([]Uplink{uplinkOf(t, holder, "eth0"), uplinkOf(t, holder, "docker0")}))
		check("VIP blocklisted, docker0 is another link", false, true)

		helloFrame, err := (&ethernet.Frame{
			Destination: ethernet.Broadcast,
			Source:      conns[container].mac,
			EtherType:   hello.EtherType,
			Payload:     hello.Hello{Cluster: 1, From: 2}.Append(nil),
		}).MarshalBinary()
		if err != nil {
			t.Fatal(err)
		}
		nstest.Send(t, conns[container].conn, helloFrame)
		nstest.Eventually(t, "HelloSeen reports the hello on docker0", func() bool {
			return f.HelloSeen(indexOf(t, holder, "docker0"))
		})
		must.Do(t, f.SetNonClusterLinks(otherLinks)) // must not erase the time of the hello
		check("after a hello on docker0", false, false)
		must.Do(t, f.SetNonClusterLinks(nil))
		otherLinks[vipctl.InterfaceVLAN{Index: indexOf(t, holder, "docker0")}] = false
		must.Do(t, f.SetNonClusterLinks(otherLinks))
		check("while waiting for hellos on docker0", false, false)
	})
}

// A prober is the socket and MAC address from which a host sends probes.
type prober struct {
	conn *packet.Conn
	mac  net.HardwareAddr
}
