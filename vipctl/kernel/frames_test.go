package kernel

import (
	"fmt"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestSendersOfDeletedInterfacesAreClosed checks that cached sockets do not leak. A virtual MAC
// interface can get a different name each time it is recreated.
func TestSendersOfDeletedInterfacesAreClosed(t *testing.T) {
	host := nstest.New(t)
	k := open(t, host)
	for i := range 3 * minSendersToPrune {
		name := fmt.Sprintf("br%d", i)
		host.Run(t, func() error {
			if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}); err != nil {
				return err
			}
			return nstest.SetLinkUp(name)
		})
		l := must.Get(k.Link(name))(t)
		must.Do(t, k.Send(l, [][]byte{make([]byte, 60)}))
		host.Run(t, func() error { return netlink.LinkDel(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}) })
	}
	if len(k.senders) > minSendersToPrune {
		t.Errorf("%d sockets are cached after all interfaces were deleted, want at most %d",
			len(k.senders), minSendersToPrune)
	}
}

// TestHearAfterDeadline checks that Receive handles the frames that are queued when its deadline
// has passed, and that a steady stream of frames does not keep it from returning.
func TestHearAfterDeadline(t *testing.T) {
	const etherType = 0x88b5 // reserved for experiments
	k, _, neighbour := newLAN(t)
	in := must.Get(k.Listen(must.Get(k.Link("eth0"))(t), etherType, nil))(t)
	defer in.Close()
	out := neighbour.ListenPacket(t, "eth0")
	frame := make([]byte, 60)
	copy(frame, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 12: etherType >> 8, etherType & 0xff})
	must.Do(t, in.SetReadDeadline(time.Unix(1, 0)))
	nstest.Send(t, out, frame)
	nstest.Eventually(t, "Receive handles the queued frame", func() bool {
		handled := 0
		must.Do(t, in.Receive(t.Context(), func(time.Time, []byte) error {
			if handled++; handled > maxOverdueFrames {
				return fmt.Errorf("Receive handled %d frames after the deadline, want at most %d",
					handled, maxOverdueFrames)
			}
			nstest.Send(t, out, frame)
			return nil
		}))
		return handled > 0
	})
}
