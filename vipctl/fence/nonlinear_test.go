package fence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestHeadersInPageFragments checks frames whose linear part ends after the Ethernet header, as with
// some drivers. A packet socket builds such a frame if the frame does not fit into a page.
func TestHeadersInPageFragments(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, client := newHostPair(t)
		for _, h := range []*nstest.Host{holder, client} {
			runCommands(t, h, "ip link set eth0 mtu 20000")
		}
		f := openFence(t, holder, kind)
		attachAll(t, f)
		for _, vip := range []netip.Addr{vip4, vip6} {
			send := func(h *nstest.Host, from, to netip.Addr) {
				p := ipPayload(from, to, protoTCP, make([]byte, 17000))
				sendFrame(t, h, "eth0", p.frame([6]byte(holder.MAC(t, "eth0")), [6]byte(h.MAC(t, "eth0"))))
			}
			drops := func() uint64 { return must.Get(f.Drops())(t)[vip] }
			received := client.ListenPacket(t, "eth0")

			setDeadline(t, f, vip, now(t).Add(time.Hour))
			send(holder, vip, vip.Prev())
			if !nstest.WaitForFrame(t, received, long, sentFrom(vip)) {
				t.Errorf("control: the client got no frame from %s before its deadline, want one", vip)
			}

			setDeadline(t, f, vip, 0)
			send(holder, vip, vip.Prev())
			before := drops()
			if before == 0 {
				t.Errorf("the fence dropped no frame from %s after its deadline, want 1", vip)
			}
			send(client, vip.Prev(), vip)
			eventually.True(t, "the fence drops the frame to "+vip.String(), 0, func() bool { return drops() > before })
		}
	})
}
