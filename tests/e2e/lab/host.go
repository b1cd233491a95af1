package lab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/tests/testutil/virtionic"
)

// A MAC is an Ethernet address. It is comparable, and is encoded as a string in JSON.
type MAC [6]byte

// String returns the address in colon-separated hexadecimal form.
func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// MarshalText implements encoding.TextMarshaler.
func (m MAC) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

func toMAC(hw net.HardwareAddr) (m MAC) {
	copy(m[:], hw)
	return m
}

// A Direction selects a host's inbound or outbound frames for a fault.
type Direction uint8

// The directions, from the host's point of view.
const (
	Inbound  Direction = iota + 1 // frames to the host
	Outbound                      // frames from the host
)

// String returns "in" or "out".
func (d Direction) String() string { return enum.Name(d, "direction", "in", "out") }

// hook returns the nftables hook that sees frames of this direction on the bridge's end of the veth
// pair.
func (d Direction) hook() string {
	if d == Inbound {
		return "egress"
	}
	return "ingress"
}

// A Host is a network namespace whose eth0 is attached to the lab's bridge. Its methods are safe
// for concurrent use, except that only one goroutine at a time may inject faults into a host.
type Host struct {
	Name string
	IPv4 netip.Addr // 10.0.0.N
	IPv6 netip.Addr // 2001:db8::N
	MAC  MAC        // of eth0

	lab         *Lab
	ns          *netns
	port        string // name of the bridge's end of the veth pair
	nl          *netlink.Handle
	ifi         *net.Interface
	lossPercent map[Direction]int // current frame loss, by direction
}

// AddHost creates host number n, from 1 to MaxHost, and attaches it to the bridge. The name
// consists of at most 13 lower-case letters and digits.
func (l *Lab) AddHost(name string, n int) (*Host, error) { return l.addHost(name, n, false) }

// addHost is like AddHost. With virtio, the host's eth0 behaves like the NIC of a virtual machine;
// see package virtionic.
func (l *Lab) addHost(name string, n int, virtio bool) (*Host, error) {
	h, err := l.addNumberedHost(name, n)
	if err != nil {
		return nil, err
	}
	if err := h.attachToBridge(virtio); err != nil {
		return nil, fmt.Errorf("make host %s: %w", name, err)
	}
	return h, nil
}

// addNumberedHost creates a detached host, and reserves the addresses of host number n for it.
func (l *Lab) addNumberedHost(name string, n int) (*Host, error) {
	if n < 1 || n > MaxHost {
		return nil, fmt.Errorf("host %s: number %d is outside 1 to %d", name, n, MaxHost)
	}
	h, err := l.AddDetachedHost(name)
	if err != nil {
		return nil, err
	}
	h.IPv4 = netip.AddrFrom4([4]byte{10, 0, 0, byte(n)})
	h.IPv6 = numberedIPv6(0, n)
	return h, nil
}

// AddDetachedHost creates a host whose only interface is lo. It has no addresses and no switch
// port. Closing the lab removes the host.
func (l *Lab) AddDetachedHost(name string) (*Host, error) {
	if !hostNamePattern.MatchString(name) {
		return nil, fmt.Errorf("host name %q: want a lower-case letter, then at most 12 lower-case letters or digits",
			name)
	}
	ns, err := newNetns(l.id + "-" + name)
	if err != nil {
		return nil, err
	}
	h := &Host{Name: name, lab: l, ns: ns, port: "p" + name, lossPercent: map[Direction]int{}}
	l.mu.Lock()
	l.hosts = append(l.hosts, h)
	l.mu.Unlock()
	return h, nil
}

// numberedIPv6 returns 2001:db8::GROUP:N. The decimal digits of n are used as hexadecimal digits,
// so that host 12 is 2001:db8::12.
func numberedIPv6(group uint16, n int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("2001:db8::%x:%d", group, n))
}

// prepareNamespace configures the host's network namespace, and returns the ID of a thread inside it.
func (h *Host) prepareNamespace() (thread int, err error) {
	err = h.ns.do(func() error {
		thread = unix.Gettid()
		return disableDADAndRA()
	})
	return thread, err
}

// addVeth creates the host's switch port, and its eth0 in the namespace of thread. A nil mac selects a
// random address. addVeth must run in the bridge's namespace.
func (h *Host) addVeth(thread int, mac net.HardwareAddr) error {
	cable := netlink.NewVeth(netlink.LinkAttrs{Name: h.port, Flags: net.FlagUp, TxQLen: -1})
	cable.PeerName = "eth0"
	cable.PeerHardwareAddr = mac
	cable.PeerNamespace = netlink.NsPid(thread)
	return errors.Join(netlink.LinkAdd(cable), netlink.LinkSetMaster(cable, namedLink("br0")))
}

func (h *Host) attachToBridge(virtio bool) error {
	thread, err := h.prepareNamespace()
	if err != nil {
		return err
	}
	if virtio {
		cable, err := virtionic.Connect(h.Do, "eth0", h.lab.bridge.do, h.port)
		if err != nil {
			return err
		}
		h.lab.onClose(func() { _ = cable.Close() })
	}
	err = h.lab.bridge.do(func() error {
		if virtio {
			return errors.Join(netlink.LinkSetMaster(namedLink(h.port), namedLink("br0")),
				netlink.LinkSetUp(namedLink(h.port)))
		}
		return h.addVeth(thread, nil)
	})
	if err != nil {
		return err
	}
	return h.ns.do(func() error {
		if err := h.configureLinks(); err != nil {
			return err
		}
		h.MAC = toMAC(h.ifi.HardwareAddr)
		return nil
	})
}

// configureLinks gives eth0 its addresses, and sets it and lo up. It must run in the host's namespace.
func (h *Host) configureLinks() (err error) {
	if h.nl, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return err
	}
	eth0 := namedLink("eth0")
	err = errors.Join(h.nl.LinkSetUp(namedLink("lo")), h.nl.AddrAdd(eth0, lanAddr(h.IPv4)),
		h.nl.AddrAdd(eth0, lanAddr(h.IPv6)), h.nl.LinkSetUp(eth0))
	if err != nil {
		return err
	}
	h.ifi, err = net.InterfaceByName("eth0")
	return err
}

// namedLink returns a netlink.Link with only its name set. The netlink package looks up the index
// on use.
func namedLink(name string) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}}
}

// lanAddr returns a with the prefix length of the lab's LAN. IPv6 addresses skip duplicate address
// detection, so that they are usable immediately.
func lanAddr(a netip.Addr) *netlink.Addr {
	if a.Is4() {
		return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(24, 32)}}
	}
	return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(64, 128)}, Flags: unix.IFA_F_NODAD}
}

// disableDADAndRA turns off duplicate address detection and the processing of router
// advertisements. Detection would delay the host's link-local address by a second, and is
// unnecessary because the lab controls every host on the LAN.
func disableDADAndRA() error {
	for _, key := range []string{"accept_dad", "dad_transmits", "accept_ra"} {
		for _, scope := range []string{"all", "default"} {
			path := filepath.Join("/proc/sys/net/ipv6/conf", scope, key)
			if err := os.WriteFile(path, []byte("0"), 0); err != nil {
				return fmt.Errorf("set %s: %w", path, err)
			}
		}
	}
	return nil
}

func (h *Host) close() error {
	if h.nl != nil {
		// Delete extra interfaces one by one. The kernel removes all interfaces of a namespace
		// under one global lock, and takes 12 ms or more for each that has the fence attached. With
		// dozens of interfaces, that would keep the owners in parallel tests from activating their
		// VIPs in time.
		links, _ := h.nl.LinkList()
		for _, l := range links[min(2, len(links)):] {
			// Some interfaces are removed with others, and some only with the namespace.
			_ = h.nl.LinkDel(l)
		}
		h.nl.Close()
	}
	return h.ns.close()
}

// Do runs f on a thread in the host's network namespace. Sockets that f opens stay in that
// namespace. f must not call Do on the same host.
func (h *Host) Do(f func() error) error { return h.ns.do(f) }

// EnterNamespace moves the calling goroutine into the host's network namespace for the rest of its
// life. Unlike [Host.Do], it allows blocking calls and several goroutines at once.
func (h *Host) EnterNamespace() error {
	runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
	return enterNetns(h.ns.name)
}

// Namespace returns the name of the host's network namespace, for use with `ip netns exec`.
func (h *Host) Namespace() string { return h.ns.name }

// Lab returns the lab that the host belongs to.
func (h *Host) Lab() *Lab { return h.lab }

// SwitchPort returns the name of the host's port on the bridge. See [Lab.SwitchNamespace].
func (h *Host) SwitchPort() string { return h.port }

// Interface returns the host's eth0.
func (h *Host) Interface() *net.Interface { return h.ifi }

// Netlink returns a route netlink handle in the host's network namespace. It is nil for a detached
// host.
func (h *Host) Netlink() *netlink.Handle { return h.nl }

// An Address is an IP address configured on a host's eth0.
type Address struct {
	Prefix netip.Prefix
	// ValidLft is the remaining valid lifetime in seconds, rounded up by the kernel, or
	// InfiniteLifetime for a permanent address.
	ValidLft int
}

// InfiniteLifetime is the ValidLft of a permanent address.
const InfiniteLifetime = 1<<32 - 1

// Addresses returns the IPv4 and IPv6 addresses of eth0.
func (h *Host) Addresses() ([]Address, error) {
	link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0", Index: h.ifi.Index}}
	list, err := h.nl.AddrList(link, netlink.FAMILY_ALL)
	// Retry, because the addresses changed during the dump.
	for tries := 0; errors.Is(err, netlink.ErrDumpInterrupted) && tries < 100; tries++ {
		list, err = h.nl.AddrList(link, netlink.FAMILY_ALL)
	}
	if err != nil {
		return nil, fmt.Errorf("list addresses of %s: %w", h.Name, err)
	}
	out := make([]Address, 0, len(list))
	for _, a := range list {
		ip, ok := netip.AddrFromSlice(a.IP)
		if !ok {
			continue
		}
		ones, _ := a.Mask.Size()
		out = append(out, Address{netip.PrefixFrom(ip.Unmap(), ones), a.ValidLft})
	}
	return out, nil
}

// LookupAddress returns the entry for ip on eth0, and reports whether there is one.
func (h *Host) LookupAddress(ip netip.Addr) (Address, bool, error) {
	list, err := h.Addresses()
	if err != nil {
		return Address{}, false, err
	}
	for _, a := range list {
		if a.Prefix.Addr() == ip {
			return a, true, nil
		}
	}
	return Address{}, false, nil
}

// Isolate silently drops all frames to and from the host. The host's carrier stays up.
func (h *Host) Isolate() error { return h.applyLoss(map[Direction]int{Inbound: 100, Outbound: 100}) }

// IsolateOneWay drops all frames in direction d and none in the other direction.
func (h *Host) IsolateOneWay(d Direction) error { return h.applyLoss(map[Direction]int{d: 100}) }

// SetLoss randomly drops the given percentage (0 to 100) of frames in each direction.
func (h *Host) SetLoss(percent int) error {
	return h.applyLoss(map[Direction]int{Inbound: percent, Outbound: percent})
}

// ClearLoss undoes Isolate, IsolateOneWay and SetLoss. It does not remove partitions; see
// [Lab.Heal].
func (h *Host) ClearLoss() error { return h.applyLoss(nil) }

// applyLoss atomically sets the loss percentages of the host's switch port to want.
func (h *Host) applyLoss(want map[Direction]int) error {
	var script strings.Builder
	// Both directions are validated before anything is applied.
	for _, d := range []Direction{Inbound, Outbound} {
		chain := d.String() + "_" + h.port
		if h.lossPercent[d] > 0 {
			fmt.Fprintf(&script, "flush chain netdev lab %s\ndelete chain netdev lab %s\n", chain, chain)
		}
		p := want[d]
		if p < 0 || p > 100 {
			return fmt.Errorf("loss at %s: %d percent is outside 0 to 100", h.Name, p)
		}
		if p > 0 {
			fmt.Fprintf(&script, "add chain netdev lab %s { type filter hook %s device %q priority 0; policy accept; }\n",
				chain, d.hook(), h.port)
			fmt.Fprintf(&script, "add rule netdev lab %s %s\n", chain, dropRule(p))
		}
	}
	if script.Len() == 0 {
		return nil
	}
	if err := h.lab.nft(script.String()); err != nil {
		return fmt.Errorf("set loss at %s: %w", h.Name, err)
	}
	h.lossPercent = want
	return nil
}

func dropRule(percent int) string {
	if percent == 100 {
		return "drop"
	}
	return "numgen random mod 100 < " + strconv.Itoa(percent) + " drop"
}

// DropFrames drops the frames in direction d that match any of the given nftables expressions,
// until undo is called.
func (h *Host) DropFrames(d Direction, matches ...string) (undo func() error, err error) {
	chain := fmt.Sprintf("drop%d", h.lab.numDropChains.Add(1))
	var script strings.Builder
	fmt.Fprintf(&script, "add chain netdev lab %s { type filter hook %s device %q priority 0; policy accept; }\n",
		chain, d.hook(), h.port)
	for _, match := range matches {
		fmt.Fprintf(&script, "add rule netdev lab %s %s drop\n", chain, match)
	}
	undo = func() error {
		return h.lab.nft(fmt.Sprintf("flush chain netdev lab %s\ndelete chain netdev lab %s\n", chain, chain))
	}
	return undo, h.lab.nft(script.String())
}

// Unplug takes the host's switch port down, so that the host loses carrier.
func (h *Host) Unplug() error { return h.setPort(h.port, "down") }

// Replug undoes Unplug.
func (h *Host) Replug() error { return h.setPort(h.port, "up") }

func (h *Host) setPort(port, state string) error {
	if err := run("ip", "-n", h.lab.bridge.name, "link", "set", port, state); err != nil {
		return fmt.Errorf("set the switch port of %s %s: %w", h.Name, state, err)
	}
	return nil
}

// errClosed is returned for an attempt to start a process in a closed lab.
var errClosed = errors.New("the lab is closed")
