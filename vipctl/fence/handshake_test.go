package fence

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/tcpsegment"
)

// TestBlockedSYNACKIsDroppedSilently takes a host through the stages of a move before the next
// owner is known. No segment from a VIP may leave, and the sender must get an error for each one,
// except for the SYN-ACK of a handshake that can still complete.
func TestBlockedSYNACKIsDroppedSilently(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, peer := newHostPair(t)
		f := openFence(t, holder, kind)
		vips := []netip.Addr{vip4, vip6}
		must.Do(t, f.Attach("eth0"))
		must.Do(t, f.SetUplinks([]Uplink{uplinkOf(t, holder, "eth0")}))
		setBlocklist(t, f, vips...)
		sender := holder.ListenPacket(t, "eth0")
		receiver := peer.ListenPacket(t, "eth0")
		macs := slices.Concat([]byte(peer.MAC(t, "eth0")), holder.MAC(t, "eth0"))
		send := func(vip netip.Addr, flags uint8) error {
			to := addrPort("192.0.2.9", 4000)
			etherType := etherTypeIPv4
			if vip.Is6() {
				to = addrPort("2001:db8::9", 4000)
				etherType = etherTypeIPv6
			}
			segment := tcpsegment.Header{From: netip.AddrPortFrom(vip, 80), To: to, Flags: flags}
			frame := slices.Concat(macs, etherType, segment.Packet())
			_, err := sender.WriteTo(frame, &packet.Addr{HardwareAddr: macs[:6]})
			return err
		}
		const synAck = tcpsegment.SYN | tcpsegment.ACK
		check := func(stage string, wantForSYNACK error) {
			wantByFlags := map[uint8]error{
				synAck:         wantForSYNACK,
				tcpsegment.SYN: unix.ENOBUFS,
				tcpsegment.ACK: unix.ENOBUFS,
			}
			for _, vip := range vips {
				for flags, want := range wantByFlags {
					if err := send(vip, flags); !errors.Is(err, want) {
						t.Errorf("%s: sending a TCP segment with flags %#x from %s = %v, want %v",
							stage, flags, vip, err, want)
					}
				}
			}
		}

		check("standby", unix.ENOBUFS)
		must.Do(t, f.SetUntil(vips, Now()-vipctl.Boottime(time.Millisecond)))
		check("lease expired", nil)
		must.Do(t, f.SetUntil(vips, 0))
		check("fence closed", nil)
		must.Do(t, f.RetainConns("eth0", vips, Now()+vipctl.Boottime(time.Hour)))
		must.Do(t, f.Delete(vips))
		check("owner unknown", nil)

		fromVIP := func(frame []byte) bool {
			h, ok := tcpsegment.Parse(frame[ethernetHeaderLen:])
			return ok && h.From.Port() == 80
		}
		if nstest.WaitForFrame(t, receiver, short, fromVIP) {
			t.Error("a TCP segment from a VIP left the host without a lease, want all dropped")
		}
		must.Do(t, f.SetUntil(vips, Now()+vipctl.Boottime(time.Hour)))
		must.Do(t, send(vip4, synAck))
		if !nstest.WaitForFrame(t, receiver, long, fromVIP) {
			t.Error("control: a SYN-ACK from a leased VIP did not reach the peer, want it delivered")
		}
	})
}
