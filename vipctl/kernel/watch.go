package kernel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A LinkChange is the state of an interface after a change.
type LinkChange struct {
	Name    string
	Index   int
	MAC     net.HardwareAddr
	Up      bool // administratively up
	Carrier bool
	// Gone means that the interface was deleted, renamed or moved to another namespace. Up and
	// Carrier are then false, and the other fields hold the last known state.
	Gone bool
	// AltNames are the alternative names of the interface (ip link property).
	AltNames []string
}

func newLinkChange(l LinkInfo) LinkChange {
	return LinkChange{Name: l.Name, Index: l.Index, MAC: l.MAC, Up: l.Up, Carrier: l.Carrier, AltNames: l.AltNames}
}

// An AddressGone reports that an address was removed from an interface, by any program or because
// its lifetime expired. The address may already have been added again.
type AddressGone struct {
	Link string // the interface name; empty if the interface had already been deleted
	Addr netip.Addr
}

// Watch calls onLink for each existing interface and then for each change, and calls onAddrGone for
// each address that is removed. The calls are never concurrent, and Watch waits for each to return.
// A renamed interface is first reported as gone under its old name.
//
// After dropped notifications or any other error, Watch compares the current state with what it has
// reported and reports the difference. Only changes that were undone in the meantime are missed.
// Watch returns nil when ctx is done, and an error only after five seconds of continuous failure.
func (k *Kernel) Watch(ctx context.Context, onLink func(LinkChange), onAddrGone func(AddressGone)) error {
	w := &watcher{k: k, onLink: onLink, onAddrGone: onAddrGone, links: map[int]LinkChange{}, addrs: map[addrKey]bool{}}
	if err := w.subscriber().Run(ctx); err != nil {
		return fmt.Errorf("watch links and addresses: %w", err)
	}
	return nil
}

// A watcher holds the state that Watch has reported so far.
type watcher struct {
	k          *Kernel
	onLink     func(LinkChange)
	onAddrGone func(AddressGone)
	links      map[int]LinkChange
	addrs      map[addrKey]bool
}

func (w *watcher) subscriber() rtnetlink.Subscriber {
	return rtnetlink.Subscriber{
		In:     w.k.InNamespace,
		Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Filter: rtnetlink.IgnoreManagedAddresses(),
		Look:   w.resync,
		Hear:   w.handleMessage,
	}
}

// resync compares the current state with the last reported state and reports the difference.
func (w *watcher) resync() error {
	links, err := w.k.Links()
	if err != nil {
		return err
	}
	// Record the addresses that this process added before dumping the kernel's list. In the
	// opposite order, an address added in between would be reported as gone.
	w.trackOwnAddrs()
	addrs, err := w.k.addresses()
	if err != nil {
		return err
	}
	current := map[addrKey]bool{}
	for _, a := range addrs {
		current[a.key()] = true
	}
	for h := range w.addrs {
		if !current[h] {
			w.reportAddrGone(h)
		}
	}
	w.addrs = current
	// Report removed interfaces first, because two interfaces may have swapped names.
	for index, old := range w.links {
		if l, ok := links[index]; !ok || l.Name != old.Name {
			w.removeLink(index)
		}
	}
	for _, l := range links {
		w.updateLink(newLinkChange(l))
	}
	return nil
}

// trackOwnAddrs copies the addresses that this Kernel has added into w.addrs. The watcher would
// otherwise miss them, because its socket filter drops the notifications that they were added (see
// rtnetlink.IgnoreManagedAddresses).
func (w *watcher) trackOwnAddrs() {
	w.k.configMu.Lock()
	defer w.k.configMu.Unlock()
	for h, a := range w.k.added {
		w.addrs[addrKey{a.index, h.addr}] = true
	}
}

func (w *watcher) handleMessage(m syscall.NetlinkMessage) error {
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		return w.handleLinkMessage(m)
	case unix.RTM_NEWADDR, unix.RTM_DELADDR:
		w.handleAddrMessage(m)
	}
	return nil
}

// handleLinkMessage handles a notification with a struct ifinfomsg (rtnetlink(7)).
func (w *watcher) handleLinkMessage(m syscall.NetlinkMessage) error {
	if len(m.Data) < unix.SizeofIfInfomsg || m.Data[0] != unix.AF_UNSPEC {
		return nil // ignore bridge port messages: leaving a bridge does not delete an interface
	}
	l, err := netlink.LinkDeserialize(nil, m.Data)
	if err != nil {
		return fmt.Errorf("parse link notification: %w", err)
	}
	c := newLinkChange(InfoOf(l.Attrs()))
	if m.Header.Type == unix.RTM_DELLINK {
		w.removeLink(c.Index)
		return nil
	}
	if l.Attrs().MTU == 0 { // Some notifications about wireless interfaces omit attributes.
		c.MAC = w.links[c.Index].MAC
		c.AltNames = w.links[c.Index].AltNames
	}
	if c.Name != "" {
		w.updateLink(c)
	}
	return nil
}

func (w *watcher) updateLink(c LinkChange) {
	old, known := w.links[c.Index]
	if known && reflect.DeepEqual(old, c) {
		return
	}
	if known && old.Name != c.Name {
		w.removeLink(c.Index)
	}
	w.links[c.Index] = c
	w.onLink(c)
}

func (w *watcher) removeLink(index int) {
	old, known := w.links[index]
	if !known {
		return
	}
	delete(w.links, index)
	old.Gone = true
	old.Up = false
	old.Carrier = false
	w.onLink(old)
}

func (w *watcher) handleAddrMessage(m syscall.NetlinkMessage) {
	a, ok := parseAddress(m.Data)
	if !ok {
		return
	}
	h := a.key()
	if m.Header.Type == unix.RTM_NEWADDR {
		w.addrs[h] = true
		return
	}
	// Report the removal even if the address was never seen. The kernel announces an IPv6 address
	// slightly after it becomes usable, and not at all if it has been removed by then.
	delete(w.addrs, h)
	w.reportAddrGone(h)
}

func (w *watcher) reportAddrGone(h addrKey) {
	w.onAddrGone(AddressGone{Link: w.links[h.index].Name, Addr: h.addr})
}
