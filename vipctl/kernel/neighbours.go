package kernel

import (
	"net"
	"net/netip"
)

// NeighbourMAC returns the MAC address that the neighbour table has for addr on an interface, or
// nil if the table has none.
func (k *Kernel) NeighbourMAC(index int, addr netip.Addr) (net.HardwareAddr, error) {
	return k.conn.NeighbourMAC(index, addr)
}
