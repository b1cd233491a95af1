package wire

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// A linkState holds the properties of an interface that affect its sockets and multicast
// memberships.
type linkState struct {
	index   int
	mtu     int
	up      bool
	carrier bool
	bridge  int // index of the bridge that the interface is a port of, or 0
}

// receiveIndex returns the index of the interface on which this interface's packets are delivered.
// For a bridge port, that is the bridge.
func (l linkState) receiveIndex() int { return cmp.Or(l.bridge, l.index) }

// A hostState is an immutable snapshot of the host's interfaces and addresses. It covers all
// interfaces, because each received packet is compared with every address of the host.
type hostState struct {
	readAt time.Time
	links  map[string]linkState
	addrs  map[int][]hostAddr       // keyed by interface index, in the kernel's order
	macs   map[int]net.HardwareAddr // keyed by interface index
}

// hasAddr reports whether a is currently an address of this host, as seen from the interface with
// the given index. An IPv6 link-local address counts only on that interface, because on another
// link it may belong to a different host.
func (h *hostState) hasAddr(index int, a netip.Addr) bool {
	matches := func(x hostAddr) bool { return x.prefix.Addr() == a && x.lostAt.IsZero() }
	if a.IsLinkLocalUnicast() && a.Is6() {
		return slices.ContainsFunc(h.addrs[index], matches)
	}
	for _, addrs := range h.addrs {
		if slices.ContainsFunc(addrs, matches) {
			return true
		}
	}
	return false
}

// hasMAC reports whether an interface of this host has the MAC address.
func (h *hostState) hasMAC(mac net.HardwareAddr) bool {
	for _, own := range h.macs {
		if bytes.Equal(own, mac) {
			return true
		}
	}
	return false
}

func (h *hostState) addLink(a *netlink.LinkAttrs, isBridgePort bool) {
	state := linkState{
		index:   a.Index,
		mtu:     a.MTU,
		up:      a.RawFlags&unix.IFF_UP != 0,
		carrier: a.RawFlags&unix.IFF_LOWER_UP != 0,
	}
	if isBridgePort {
		state.bridge = a.MasterIndex
	}
	h.links[a.Name] = state
	if len(a.HardwareAddr) > 0 {
		h.macs[a.Index] = slices.Clone(a.HardwareAddr) // the original would pin the netlink message
	}
}

// readHostState returns the successor of previous. If the kernel's notifications are complete, it
// reads only the interfaces that have changed and those with the given names.
func (t *Transport) readHostState(previous *hostState, names []string) (h *hostState, err error) {
	if changed, complete := t.changes.take(); complete {
		h, err = t.readLinks(previous, append(changed, t.indexesOf(previous, names)...))
	} else {
		h, err = t.readAllLinks()
	}
	if err != nil {
		t.changes.invalidate()
		return nil, err
	}
	for index, before := range previous.addrs {
		h.addrs[index] = retainLostAddrs(before, h.addrs[index], h.readAt, t.opts.IsVirtual)
		if len(h.addrs[index]) == 0 {
			delete(h.addrs, index)
		}
	}
	return h, nil
}

// indexesOf returns the previous and current indexes of the named interfaces, and those of their
// bridges. The result can have duplicates.
func (t *Transport) indexesOf(previous *hostState, names []string) (indexes []int) {
	for _, name := range names {
		if link, known := previous.links[name]; known {
			indexes = append(indexes, link.index, link.receiveIndex())
		}
		if index, err := t.conn.Index(name); err == nil {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// readAllLinks reads every interface and its current addresses.
func (t *Transport) readAllLinks() (*hostState, error) {
	h := &hostState{
		readAt: time.Now(),
		links:  map[string]linkState{},
		addrs:  map[int][]hostAddr{},
		macs:   map[int]net.HardwareAddr{},
	}
	links, err := rtnetlink.Dump("devices", t.nl.LinkList)
	if err != nil {
		return nil, err
	}
	bridges := map[int]bool{}
	for _, l := range links {
		bridges[l.Attrs().Index] = l.Type() == "bridge"
	}
	for _, l := range links {
		h.addLink(l.Attrs(), bridges[l.Attrs().MasterIndex])
	}
	return h, t.readAddrs(h, 0)
}

// readLinks reads the given interfaces and their current addresses, and copies the other interfaces
// from previous, without their lost addresses.
func (t *Transport) readLinks(previous *hostState, indexes []int) (*hostState, error) {
	h := &hostState{
		readAt: time.Now(),
		links:  maps.Clone(previous.links),
		addrs:  make(map[int][]hostAddr, len(previous.addrs)),
		macs:   maps.Clone(previous.macs),
	}
	for index, addrs := range previous.addrs {
		h.addrs[index] = withoutLostAddrs(addrs)
	}
	outdated := slicesx.Set(indexes)
	maps.DeleteFunc(h.links, func(_ string, l linkState) bool { return outdated[l.index] })
	for index := range outdated {
		delete(h.addrs, index)
		delete(h.macs, index)
		if err := t.readLink(h, index); err != nil {
			return nil, fmt.Errorf("read interface %d: %w", index, err)
		}
	}
	return h, nil
}

// readLink adds an interface and its addresses to h, if the interface exists.
func (t *Transport) readLink(h *hostState, index int) error {
	link, err := t.linkOrNil(index)
	if link == nil {
		return err
	}
	master, err := t.linkOrNil(link.Attrs().MasterIndex)
	if err != nil {
		return err
	}
	h.addLink(link.Attrs(), master != nil && master.Type() == "bridge")
	return t.readAddrs(h, index)
}

// linkOrNil returns an interface, or nil if none has the index.
func (t *Transport) linkOrNil(index int) (netlink.Link, error) {
	if index == 0 {
		return nil, nil
	}
	link, err := t.nl.LinkByIndex(index)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil, nil
	}
	return link, err
}

// readAddrs adds the addresses of an interface to h, or those of all interfaces if index is 0.
func (t *Transport) readAddrs(h *hostState, index int) error {
	addrs, err := t.conn.ListAddresses(index)
	for _, a := range addrs {
		h.addrs[a.Index] = append(h.addrs[a.Index], hostAddr{prefix: a.Prefix, flags: a.Flags})
	}
	return err
}

// lacksIPv6Membership reports whether the kernel says that no process has joined the IPv6 VRRP
// group on an interface. It returns false on a host without IPv6.
func (t *Transport) lacksIPv6Membership(index int) bool {
	header := binary.NativeEndian.AppendUint32([]byte{unix.AF_INET6, 0, 0, 0}, uint32(index)) // struct ifaddrmsg
	joined := false
	err := t.conn.Dump(rtnetlink.DumpRequest(unix.RTM_GETMULTICAST, header), time.Time{}, func(entry []byte) {
		// Kernels before 4.20 ignore the index in the request.
		if len(entry) < unix.SizeofIfAddrmsg || interfaceOf(entry) != index {
			return
		}
		group := rtnetlink.NestedAttr(entry[unix.SizeofIfAddrmsg:], unix.IFA_MULTICAST)
		joined = joined || bytes.Equal(group, vrrpcompat.GroupIPv6.AsSlice())
	})
	return err == nil && !joined
}

// interfaceOf returns the interface index in a struct ifaddrmsg or ifinfomsg, or 0 if the message
// is too short.
func interfaceOf(message []byte) int {
	const offset = 4
	return int(rtnetlink.Uint32(message[min(offset, len(message)):]))
}
