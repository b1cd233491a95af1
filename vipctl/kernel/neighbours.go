package kernel

import (
	"net"
	"net/netip"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// NeighbourMAC returns the MAC address that the neighbour table has for addr on an interface, or
// nil if the table has none.
func (k *Kernel) NeighbourMAC(index int, addr netip.Addr) (net.HardwareAddr, error) {
	return k.conn.NeighbourMAC(index, addr)
}

// WithOwnConn calls f with a new netlink socket. A long dump on that socket does not delay the
// changes of addresses, which share the Kernel's socket.
func (k *Kernel) WithOwnConn(f func(*rtnetlink.Conn) error) error {
	return k.InNamespace(func() error { return rtnetlink.With(f) })
}
