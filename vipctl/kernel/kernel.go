// Package kernel carries out on Linux what a virtual IP needs: addresses with a
// lifetime, routes and rules, devices with a virtual MAC address, news of links and
// addresses, and raw frames.
//
// Everything happens in the network namespace of the thread that called Open.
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
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// ErrNoLink means that there is no device of that name. It may appear later.
var ErrNoLink = errors.New("no such device")

// A Kernel acts on one network namespace. Its methods may be called from any goroutine.
type Kernel struct {
	ns *netns.Handle
	nl *netlink.Handle

	conn            *rtnetlink.Conn // for addresses, routes and rules
	versionHasMarks bool            // it is Linux 5.18 or later: see marks

	configMu   sync.Mutex            // allows one change of addresses, routes or rules at a time; guards added and lost
	added      map[addrKey]addedAddr // the addresses that this Kernel has added, by spot; they never count as the host's own
	lostRoutes []hostRoute           // routes that were lost with the last address of their device

	otherDaemonAddrs func() map[netip.Addr]bool     // see HeldByOthers; nil if there are no others
	linkLocal        func() map[netip.Addr][]string // see LinkLocalOn; nil if it was not called
	helloSeen        func(device int) bool
	isVIP            func(netip.Addr) bool // see Virtual; nil if it was not called

	sendMu            sync.Mutex // guards the fields below
	senders           map[string]sender
	sendersAfterPrune int // how many of them dropGone has left
}

// Open opens the calling thread's network namespace.
func Open() (*Kernel, error) {
	ns, err := netns.Current()
	if err != nil {
		return nil, err
	}
	k := &Kernel{ns: ns, versionHasMarks: MarksAddresses(), added: map[addrKey]addedAddr{}, senders: map[string]sender{}}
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
	if err := k.nl.SetSocketTimeout(rtnetlink.AnswerTime); err != nil {
		return nil, errors.Join(fmt.Errorf("set netlink's timeout: %w", err), k.Close())
	}
	return k, nil
}

// HeldByOthers sets the function that returns the addresses which other daemons with our mark have in this network
// namespace. Those are not ours, and are neither taken over nor removed. The Kernel calls it after a look at the host,
// and only if there is an address that could be ours and that this Kernel has not put there. Call HeldByOthers before
// anything else.
func (k *Kernel) HeldByOthers(addrs func() map[netip.Addr]bool) { k.otherDaemonAddrs = addrs }

// Virtual sets the function that says which addresses are virtual ones, whoever has put them on the host. Without it only ours are.
// Call it before anything else.
func (k *Kernel) Virtual(isVIP func(netip.Addr) bool) { k.isVIP = isVIP }

// In runs f on a thread of the Kernel's network namespace.
func (k *Kernel) In(f func() error) error { return k.ns.Do(f) }

// Netlink returns the library's handle for that namespace. It waits up to two seconds for an answer of the kernel.
func (k *Kernel) Netlink() *netlink.Handle { return k.nl }

// Ask sends a request whose answer is a list, and calls each for every entry, without its netlink header. If a change
// has disturbed the list, it returns netlink.ErrDumpInterrupted.
func (k *Kernel) Ask(list *rtnetlink.Batch, fn func(entry []byte)) error {
	return k.conn.Ask(list, time.Time{}, fn)
}

// dump asks for a list until it comes complete, and returns the entries that read accepts.
func dump[T any](k *Kernel, description string, list *rtnetlink.Batch, parse func(entry []byte) (T, bool)) ([]T, error) {
	return rtnetlink.Dump(description, func() (all []T, err error) {
		err = k.Ask(list, func(entry []byte) {
			if one, ok := parse(entry); ok {
				all = append(all, one)
			}
		})
		return all, err
	})
}

// Close closes all sockets. It leaves the addresses as they are. No other method may be running or be called later,
// including Watch.
func (k *Kernel) Close() error {
	k.nl.Close()
	errs := []error{k.conn.Close()}
	k.sendMu.Lock()
	defer k.sendMu.Unlock()
	for _, s := range k.senders {
		errs = append(errs, s.Close())
	}
	clear(k.senders)
	return errors.Join(append(errs, k.ns.Close())...)
}

// A LinkInfo is the state of a device.
type LinkInfo struct {
	Name string
	// AltNames are the other names by which the device may be called (ip link property).
	AltNames []string
	Index    int
	MAC      net.HardwareAddr // empty on devices without one, such as WireGuard
	MTU      int
	Up       bool // it is set up
	Carrier  bool // it has a cable, or what takes its place; only when Up
	// VirtualOn is the number of the device below if this is the device of a virtual MAC address (package vmac), or
	// else 0.
	VirtualOn int
	// Master is the number of the device to which this one belongs as a port, such as a bridge, or else 0.
	Master int
}

// HasNeighbours reports whether the kernel asks for neighbours on the device.
func (l LinkInfo) HasNeighbours() bool {
	return len(l.MAC) == 6 && [6]byte(l.MAC) != [6]byte{} // loopback has only zeros
}

// Link returns the state of a device. The error wraps ErrNoLink if there is no such device.
func (k *Kernel) Link(name string) (LinkInfo, error) {
	l, err := k.Device(name)
	if err != nil {
		return LinkInfo{}, err
	}
	return InfoOf(l.Attrs()), nil
}

// Device does the same as Link, and returns everything that the library knows about the device.
func (k *Kernel) Device(name string) (netlink.Link, error) {
	l, err := k.nl.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) || errors.Is(err, unix.ENODEV) {
		return nil, fmt.Errorf("device %s: %w", name, ErrNoLink)
	}
	if err != nil {
		return nil, fmt.Errorf("look up device %s: %w", name, err)
	}
	return l, nil
}

// VirtualMark is the beginning of the alias that the device of a virtual MAC address has.
const VirtualMark = "quorate vmac "

// InfoOf converts what the library knows about a device.
func InfoOf(a *netlink.LinkAttrs) LinkInfo {
	l := LinkInfo{Name: a.Name, AltNames: a.AltNames, Index: a.Index, MAC: a.HardwareAddr, MTU: a.MTU, Master: a.MasterIndex,
		Up: a.RawFlags&unix.IFF_UP != 0, Carrier: a.RawFlags&unix.IFF_LOWER_UP != 0}
	if strings.HasPrefix(a.Alias, VirtualMark) {
		l.VirtualOn = a.ParentIndex
	}
	return l
}

// Links returns every device by its index.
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

// several joins errors in such a way that people can still read a thousand of the same kind.
func joinErrors(errs []error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	const maxErrors = 5
	if len(errs) > maxErrors {
		errs = append(errs[:maxErrors:maxErrors], fmt.Errorf("and %d more", len(errs)-maxErrors))
	}
	return errors.Join(errs...)
}
