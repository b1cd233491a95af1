// Package kernel configures Linux for virtual IP addresses (VIPs). It adds and removes addresses,
// routes and policy routing rules, compares them with the desired state, watches interfaces and
// addresses for changes, and sends and receives raw Ethernet frames.
//
// [Open] returns a [Kernel], which always operates in the network namespace of the thread that
// called Open.
//
// Addresses are added with a short lifetime, so that the kernel removes them if the process stops
// renewing them. Addresses, routes and rules are marked with [Protocol]. The lifetime and the mark
// distinguish the managed addresses, which this package may replace or remove, from the host's own
// addresses and those of other programs, which it leaves alone. A permanent VIP has a distinctive
// metric in place of the lifetime.
package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// ErrNoLink means that no interface has the given name. One may appear later.
var ErrNoLink = errors.New("no such interface")

// A Kernel operates on one network namespace. It is safe for concurrent use.
type Kernel struct {
	ns *netns.Handle
	nl *netlink.Handle

	conn            *rtnetlink.Conn // for addresses, routes and rules
	versionHasMarks bool            // Linux 5.18 or later; see supportsMarks

	// configMu serializes changes to addresses, routes and rules, and guards the next four fields.
	configMu sync.Mutex
	// added holds the addresses that this Kernel has added, keyed by identityKey. They are never
	// treated as the host's own.
	added      map[addrKey]addedAddr
	lostRoutes []hostRoute // routes deleted with the last address of their interface
	tables     map[tableID]*routeTable
	isVMACLink map[int]bool // by interface index; see classifyLinks

	addressCache dumpCache[[]address]
	deviceCache  dumpCache[[]netlink.Link]
	ruleCache    dumpCache[ruleSummary]

	otherDaemonAddrs func() map[netip.Addr]bool     // set by SetOtherDaemonsFunc; may be nil
	linkLocal        func() map[netip.Addr][]string // set by SetLinkLocalScope; may be nil
	helloSeen        func(device int) bool
	isVIP            func(netip.Addr) bool // set by SetVIPFunc; may be nil

	sendMu            sync.Mutex // guards the fields below
	senders           map[string]sender
	sendersAfterPrune int // len(senders) after the last pruning
}

// Open returns a Kernel for the calling thread's network namespace. The caller must close it.
func Open() (*Kernel, error) {
	ns, err := netns.Current()
	if err != nil {
		return nil, err
	}
	k := &Kernel{
		ns:              ns,
		versionHasMarks: SupportsAddressProtocol(),
		added:           map[addrKey]addedAddr{},
		senders:         map[string]sender{},
		tables:          map[tableID]*routeTable{},
	}
	k.addressCache.groups = []uint{unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR}
	k.deviceCache.groups = []uint{unix.RTNLGRP_LINK}
	k.ruleCache.groups = []uint{unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE}
	err = ns.Do(func() (err error) {
		if k.nl, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
			return err
		}
		if k.conn, err = rtnetlink.Open(unix.NETLINK_ROUTE); err != nil {
			k.nl.Close()
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open netlink: %w", err), ns.Close())
	}
	if err := k.nl.SetSocketTimeout(rtnetlink.ReplyTimeout); err != nil {
		return nil, errors.Join(fmt.Errorf("set netlink timeout: %w", err), k.Close())
	}
	return k, nil
}

// SetOtherDaemonsFunc sets a callback that returns the addresses held by other quorate daemons in
// this network namespace, which mark their addresses with the same Protocol. This Kernel neither
// adopts nor removes those addresses. The callback runs after the host's addresses have been
// listed, and only if one of them appears to be quorate's but was not added by this Kernel. Call
// SetOtherDaemonsFunc before using the Kernel.
func (k *Kernel) SetOtherDaemonsFunc(addrs func() map[netip.Addr]bool) { k.otherDaemonAddrs = addrs }

// SetVIPFunc sets a callback that reports whether an address is a VIP, regardless of which program
// added it. Without it, only addresses added by quorate are treated as VIPs. Call SetVIPFunc before
// using the Kernel.
func (k *Kernel) SetVIPFunc(isVIP func(netip.Addr) bool) { k.isVIP = isVIP }

// InNamespace runs f on a thread in the Kernel's network namespace.
func (k *Kernel) InNamespace(f func() error) error { return k.ns.Do(f) }

// Netlink returns the vishvananda/netlink handle for the Kernel's network namespace. Its requests
// time out after two seconds.
func (k *Kernel) Netlink() *netlink.Handle { return k.nl }

// Dump sends a dump request and calls fn for each entry, without its netlink header. It returns
// netlink.ErrDumpInterrupted if a concurrent change made the dump inconsistent.
func (k *Kernel) Dump(list *rtnetlink.Batch, fn func(entry []byte)) error {
	return k.conn.Dump(list, time.Time{}, fn)
}

// WithOwnConn calls f with a new netlink socket. A long dump on that socket does not delay the
// changes of addresses, which share the Kernel's socket.
func (k *Kernel) WithOwnConn(f func(*rtnetlink.Conn) error) error {
	return k.InNamespace(func() error { return rtnetlink.With(f) })
}

// dump runs a dump request, retrying if it is interrupted, and returns the entries that parse
// accepts.
func dump[T any](
	k *Kernel, description string, list *rtnetlink.Batch, parse func(entry []byte) (T, bool),
) ([]T, error) {
	return rtnetlink.Dump(description, func() (all []T, err error) {
		err = k.Dump(list, func(entry []byte) {
			if one, ok := parse(entry); ok {
				all = append(all, one)
			}
		})
		return all, err
	})
}

// Close closes all sockets and leaves the addresses in place. No other method, including Watch, may
// be running or be called afterwards.
func (k *Kernel) Close() error {
	k.nl.Close()
	errs := []error{k.conn.Close(), k.addressCache.close(), k.deviceCache.close(), k.ruleCache.close()}
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	for _, s := range k.senders {
		errs = append(errs, s.Close())
	}
	clear(k.senders)
	return errors.Join(append(errs, k.ns.Close())...)
}

// A LinkInfo is the state of a network interface.
type LinkInfo struct {
	Name string
	// AltNames are the alternative names of the interface (ip link property).
	AltNames []string
	Index    int
	MAC      net.HardwareAddr // empty if the interface has none, as with WireGuard
	MTU      int
	Up       bool // administratively up (IFF_UP)
	Carrier  bool // the link is up (IFF_LOWER_UP); implies Up
	// VirtualOn is the index of the parent if this is a virtual MAC interface (see package vmac),
	// and 0 otherwise.
	VirtualOn int
	// Master is the index of the interface that this one is a port of, such as a bridge, or 0 if
	// there is none.
	Master int
}

// HasNeighbours reports whether the interface has a nonzero Ethernet address, and so uses ARP and
// Neighbor Discovery.
func (l LinkInfo) HasNeighbours() bool {
	return len(l.MAC) == 6 && [6]byte(l.MAC) != [6]byte{} // the loopback address is all zeros
}

// Link returns the state of the named interface. The error wraps ErrNoLink if the interface does
// not exist.
func (k *Kernel) Link(name string) (LinkInfo, error) {
	l, err := k.Device(name)
	if err != nil {
		return LinkInfo{}, err
	}
	return InfoOf(l.Attrs()), nil
}

// Device is like Link, but returns the full netlink.Link.
func (k *Kernel) Device(name string) (netlink.Link, error) {
	l, err := k.nl.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) || errors.Is(err, unix.ENODEV) {
		return nil, fmt.Errorf("interface %s: %w", name, ErrNoLink)
	}
	if err != nil {
		return nil, fmt.Errorf("look up interface %s: %w", name, err)
	}
	return l, nil
}

// LinkName returns the name of the interface with the given index. The error wraps ErrNoLink if the
// interface does not exist.
func (k *Kernel) LinkName(index int) (string, error) {
	name, err := k.conn.Name(index)
	if errors.Is(err, unix.ENODEV) {
		err = ErrNoLink
	}
	if err != nil {
		return "", fmt.Errorf("look up interface %d: %w", index, err)
	}
	return name, nil
}

// DevicesOfKind returns the interfaces of one kind, such as "macvlan". The kernel skips the others.
func (k *Kernel) DevicesOfKind(kind string) ([]netlink.Link, error) {
	request := rtnetlink.DumpRequest(unix.RTM_GETLINK, make([]byte, unix.SizeofIfInfomsg))
	request.Attr(unix.IFLA_LINKINFO, nl.NewRtAttr(unix.IFLA_INFO_KIND, nl.ZeroTerminated(kind)).Serialize())
	return dump(k, kind+" interfaces", request, func(entry []byte) (netlink.Link, bool) {
		l, err := netlink.LinkDeserialize(nil, slices.Clone(entry)) // l refers to the bytes
		// The kernel ignores the filter if the module for the kind is not loaded.
		return l, err == nil && l.Type() == kind
	})
}

// VirtualMACAliasPrefix is the prefix of the alias that identifies a virtual MAC interface.
const VirtualMACAliasPrefix = "quorate vmac "

// InfoOf converts netlink link attributes to a LinkInfo.
func InfoOf(a *netlink.LinkAttrs) LinkInfo {
	l := LinkInfo{
		Name:     a.Name,
		AltNames: a.AltNames,
		Index:    a.Index,
		MAC:      a.HardwareAddr,
		MTU:      a.MTU,
		Master:   a.MasterIndex,
		Up:       a.RawFlags&unix.IFF_UP != 0,
		Carrier:  a.RawFlags&unix.IFF_LOWER_UP != 0,
	}
	if strings.HasPrefix(a.Alias, VirtualMACAliasPrefix) {
		l.VirtualOn = a.ParentIndex
	}
	return l
}

// Links returns all interfaces, keyed by index.
func (k *Kernel) Links() (map[int]LinkInfo, error) {
	list, err := rtnetlink.Dump("devices", k.nl.LinkList)
	if err != nil {
		return nil, err
	}
	infos := make(map[int]LinkInfo, len(list))
	for _, l := range list {
		infos[l.Attrs().Index] = InfoOf(l.Attrs())
	}
	return infos, nil
}

// joinErrors is like errors.Join, but keeps only the first five errors and counts the rest, so that
// the message stays readable after a thousand similar failures.
func joinErrors(errs []error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	const maxErrors = 5
	if len(errs) > maxErrors {
		errs = append(errs[:maxErrors:maxErrors], fmt.Errorf("and %d more", len(errs)-maxErrors))
	}
	return errors.Join(errs...)
}
