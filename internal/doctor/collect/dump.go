package collect

import (
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// listAddrs returns the addresses of an interface, or those of all interfaces if l is nil.
func listAddrs(l netlink.Link, family int) ([]netlink.Addr, error) {
	return rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) { return netlink.AddrList(l, family) })
}
