package rtnetlink

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestNeighbourQueriesSkipOtherEntries counts allocations, of which each received entry needs
// several.
func TestNeighbourQueriesSkipOtherEntries(t *testing.T) {
	const entries, crowded, quiet = 200, 10, 11
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	add := func(index int, ip net.IP) error {
		entry := netlink.Neigh{LinkIndex: index, State: netlink.NUD_PERMANENT, IP: ip, HardwareAddr: mac}
		return netlink.NeighAdd(&entry)
	}
	var c *Conn
	nstest.New(t).Run(t, func() (err error) {
		c, err = Open(unix.NETLINK_ROUTE)
		for name, index := range map[string]int{"crowded": crowded, "quiet": quiet} {
			bridge := netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, Index: index}}
			err = errors.Join(err, netlink.LinkAdd(&bridge))
		}
		for i := range byte(entries) {
			err = errors.Join(err, add(crowded, net.IP{10, 0, 0, i + 1}))
		}
		return errors.Join(err, add(crowded, net.ParseIP("fe80::1")), add(quiet, net.IP{10, 0, 1, 1}))
	})
	defer c.Close()
	allocations := testing.AllocsPerRun(1, func() {
		for addr, want := range map[string]net.HardwareAddr{"10.0.0.7": mac, "fe80::1": mac, "10.0.1.1": nil} {
			if got, err := c.NeighbourMAC(crowded, netip.MustParseAddr(addr)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("NeighbourMAC(%s) = %v, %v; want %v", addr, got, err, want)
			}
		}
		listed := 0
		must.Do(t, c.Neighbours(quiet, func(netlink.Neigh) { listed++ }))
		if listed != 1 {
			t.Errorf("Neighbours() listed %d entries, want 1", listed)
		}
	})
	if allocations >= entries {
		t.Errorf("the queries made %v allocations, want fewer than the %d unrelated entries", allocations, entries)
	}
}
