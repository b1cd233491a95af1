package lab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// secondNetwork is the value of `second_network:` with ClusterOptions.SecondNetwork.
const secondNetwork = "10.0.79.0/24"

// AttachToSecondNetwork connects an interface eth1 with host number n to a second bridge, which it
// creates if necessary. Only UnplugSecondNetwork affects that interface.
func (h *Host) AttachToSecondNetwork(n int) error {
	err := h.lab.bridge.do(func() error {
		if _, err := netlink.LinkByName("br1"); err == nil {
			return nil
		}
		attrs := netlink.LinkAttrs{Name: "br1", Flags: net.FlagUp, TxQLen: -1}
		return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs})
	})
	if err != nil {
		return fmt.Errorf("make the second bridge: %w", err)
	}
	err = run("ip", "-n", h.lab.bridge.name, "link", "add", h.secondPort(), "up", "master", "br1",
		"type", "veth", "peer", "name", "eth1", "netns", h.Namespace())
	if err != nil {
		return fmt.Errorf("connect %s to the second bridge: %w", h.Name, err)
	}
	addr := netip.MustParsePrefix(secondNetwork).Addr().As4()
	addr[3] = byte(n)
	eth1 := namedLink("eth1")
	return errors.Join(h.nl.AddrAdd(eth1, lanAddr(netip.AddrFrom4(addr))), h.nl.LinkSetUp(eth1))
}

// UnplugSecondNetwork is like Unplug, for eth1.
func (h *Host) UnplugSecondNetwork() error { return h.setPort(h.secondPort(), "down") }

// ReplugSecondNetwork undoes UnplugSecondNetwork.
func (h *Host) ReplugSecondNetwork() error { return h.setPort(h.secondPort(), "up") }

func (h *Host) secondPort() string { return "s" + h.Name }
