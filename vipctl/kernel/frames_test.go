package kernel

import (
	"fmt"
	"testing"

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
		t.Errorf("%d sockets are open, and no device is left", len(k.senders))
	}
}
