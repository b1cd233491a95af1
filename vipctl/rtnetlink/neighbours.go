package rtnetlink

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// NeighbourMAC returns the MAC address that the neighbour table has for addr on an interface, or
// nil if the table has none.
func (c *Conn) NeighbourMAC(index int, addr netip.Addr) (mac net.HardwareAddr, err error) {
	family := byte(unix.AF_INET6)
	if addr.Is4() {
		family = unix.AF_INET
	}
	keep := func(n netlink.Neigh) {
		if n.IP.Equal(addr.AsSlice()) {
			mac = n.HardwareAddr
		}
	}
	var request Batch
	request.Add(unix.RTM_GETNEIGH, 0, neighbourHeader(family, index))
	request.Attr(unix.NDA_DST, addr.AsSlice())
	err = c.Get(&request, parseNeighbours(keep))
	switch {
	case errors.Is(err, unix.EOPNOTSUPP): // before Linux 5.0
		err = c.Neighbours(index, keep)
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV):
		err = nil
	}
	return mac, err
}

// Neighbours calls fn for each ARP and NDP entry of an interface. The kernel omits the entries of
// other interfaces.
func (c *Conn) Neighbours(index int, fn func(netlink.Neigh)) error {
	request := DumpRequest(unix.RTM_GETNEIGH, neighbourHeader(unix.AF_UNSPEC, 0))
	request.Attr32(unix.NDA_IFINDEX, uint32(index))
	return c.Dump(request, time.Time{}, parseNeighbours(func(n netlink.Neigh) {
		if n.LinkIndex == index { // kernels before 4.4 do not filter
			fn(n)
		}
	}))
}

// ForwardingEntries calls fn for each entry in the forwarding databases of all interfaces.
func (c *Conn) ForwardingEntries(fn func(netlink.Neigh)) error {
	return c.Dump(DumpRequest(unix.RTM_GETNEIGH, neighbourHeader(unix.AF_BRIDGE, 0)), time.Time{}, parseNeighbours(fn))
}

// ProxyInterfaces returns the indexes of the interfaces in the calling thread's network namespace that
// have proxy neighbour entries (ip neigh add proxy).
func ProxyInterfaces() (map[int]bool, error) {
	const flagsOffset = 10 // in struct ndmsg
	header := neighbourHeader(unix.AF_UNSPEC, 0)
	header[flagsOffset] = unix.NTF_PROXY
	request := DumpRequest(unix.RTM_GETNEIGH, header)
	found := map[int]bool{}
	record := parseNeighbours(func(n netlink.Neigh) { found[n.LinkIndex] = true })
	_, err := Dump("neighbour proxies", func() (none []struct{}, err error) {
		return nil, With(func(c *Conn) error { return c.Dump(request, time.Time{}, record) })
	})
	return found, err
}

// neighbourHeader returns a struct ndmsg.
func neighbourHeader(family byte, index int) []byte {
	header := make([]byte, unix.SizeofNdMsg)
	header[0] = family
	binary.NativeEndian.PutUint32(header[4:], uint32(index))
	return header
}

// parseNeighbours returns a callback for Conn.Dump that passes each well-formed entry to fn.
func parseNeighbours(fn func(netlink.Neigh)) func(entry []byte) {
	return func(entry []byte) {
		if len(entry) < unix.SizeofNdMsg {
			return
		}
		// The result points into its input, and the Conn reuses its buffer.
		if n, err := netlink.NeighDeserialize(slices.Clone(entry)); err == nil {
			fn(*n)
		}
	}
}
