package rtnetlink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file has queries for one object or one interface. Their counterparts in package net and in
// vishvananda/netlink list every object of the host and filter the list afterwards.

// receiveBuffers holds the buffers of With, which periodic checks call about once a second.
var receiveBuffers = sync.Pool{New: func() any { return new(receiveBuffer) }}

// With calls f with a NETLINK_ROUTE socket in the calling thread's network namespace. Neither the
// socket nor the bytes of a reply may be used after f returns.
func With(f func(*Conn) error) error {
	buf := receiveBuffers.Get().(*receiveBuffer)
	defer receiveBuffers.Put(buf)
	c, err := open(unix.NETLINK_ROUTE, buf)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// Get sends a request for one object and calls fn with the reply, without its netlink header.
func (c *Conn) Get(request *Batch, fn func(entry []byte)) error {
	request.requestAck(0) // the acknowledgement ends the reply
	return c.Dump(request, time.Time{}, fn)
}

// InterfaceIndex returns the index of the named interface in the calling thread's network
// namespace, or ENODEV if the interface does not exist.
func InterfaceIndex(name string) (int, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return 0, fmt.Errorf("open netlink: %w", err)
	}
	c := Conn{fd: fd} // Index needs no buffer and no socket options
	defer c.Close()
	return c.Index(name)
}

// IndexByPrimaryName is like InterfaceIndex, but accepts the same names as net.InterfaceByName. It
// returns ENODEV for an alternative name or an address label.
func IndexByPrimaryName(name string) (int, error) {
	link, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) || err == nil && link.Attrs().Name != name {
		return 0, unix.ENODEV
	}
	if err != nil {
		return 0, err
	}
	return link.Attrs().Index, nil
}

// An Address is an IP address on an interface, as the kernel reports it.
type Address struct {
	Index    int // of the interface
	Prefix   netip.Prefix
	Flags    int // IFA_F_*
	Scope    uint8
	Label    string // IPv4 only
	Protocol uint8  // IFA_PROTO of the program that added the address, or 0 if unknown
	Metric   uint32 // IFA_RT_PRIORITY, or 0 if unset
	// Lifetime is the remaining valid lifetime. It is meaningless if Permanent is set.
	Lifetime  time.Duration
	Permanent bool
}

// Addresses calls fn for each address of an interface, or of all interfaces if index is 0. An
// interface that does not exist has no addresses. The errors are those of Conn.Dump.
func (c *Conn) Addresses(index int, fn func(Address)) error {
	// struct ifaddrmsg: family, prefix length, flags, scope, index
	header := binary.NativeEndian.AppendUint32(make([]byte, 4), uint32(index))
	err := c.Dump(DumpRequest(unix.RTM_GETADDR, header), time.Time{}, func(entry []byte) {
		// Kernels before 4.20 ignore the index in the request.
		if a, ok := ParseAddress(entry); ok && (index == 0 || a.Index == index) {
			fn(a)
		}
	})
	if errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

// ListAddresses is like Addresses, but returns a list and retries an interrupted dump.
func (c *Conn) ListAddresses(index int) ([]Address, error) {
	return Dump("addresses", func() (all []Address, err error) {
		err = c.Addresses(index, func(a Address) { all = append(all, a) })
		return all, err
	})
}

const ifaProto = 11 // IFA_PROTO in include/uapi/linux/if_addr.h, since Linux 5.18

// ParseAddress parses struct ifaddrmsg and its attributes (rtnetlink(7)). ok is false for a
// malformed entry.
func ParseAddress(entry []byte) (a Address, ok bool) {
	if len(entry) < unix.SizeofIfAddrmsg {
		return a, false
	}
	a = Address{Index: int(Uint32(entry[4:])), Flags: int(entry[2]), Scope: entry[3]}
	var local, other netip.Addr
	const infiniteLifetime = math.MaxUint32
	valid := uint32(infiniteLifetime)
	for kind, value := range Attributes(entry[unix.SizeofIfAddrmsg:]) {
		switch kind {
		case unix.IFA_LOCAL:
			local, _ = netip.AddrFromSlice(value)
		case unix.IFA_ADDRESS:
			other, _ = netip.AddrFromSlice(value)
		case unix.IFA_LABEL:
			a.Label = unix.ByteSliceToString(value)
		case unix.IFA_FLAGS:
			a.Flags = int(Uint32(value))
		case unix.IFA_CACHEINFO:
			if len(value) >= unix.SizeofIfaCacheinfo {
				valid = Uint32(value[4:])
			}
		case unix.IFA_RT_PRIORITY:
			a.Metric = Uint32(value)
		case ifaProto:
			if len(value) == 1 {
				a.Protocol = value[0]
			}
		}
	}
	addr := other
	bits := int(entry[1])
	if local.IsValid() {
		addr = local
		if other.IsValid() && other != local {
			bits = local.BitLen() // on point-to-point interfaces the prefix length is the peer's
		}
	}
	a.Prefix = netip.PrefixFrom(addr, bits)
	a.Permanent = a.Flags&unix.IFA_F_PERMANENT != 0 || valid == infiniteLifetime
	a.Lifetime = time.Duration(valid) * time.Second
	return a, a.Prefix.IsValid()
}
