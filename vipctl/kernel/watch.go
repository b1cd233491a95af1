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

// A LinkChange is the state of a device after something about it has changed.
type LinkChange struct {
	Name    string
	Index   int
	MAC     net.HardwareAddr
	Up      bool // it is set up
	Carrier bool
	Gone    bool // it was destroyed, renamed or moved away; the other fields have its last state
	// AltNames are the other names by which the device may be called (ip link property).
	AltNames []string
}

func newLinkChange(l LinkInfo) LinkChange {
	return LinkChange{Name: l.Name, Index: l.Index, MAC: l.MAC, Up: l.Up, Carrier: l.Carrier, AltNames: l.AltNames}
}

// An AddressGone says that an address has left a device, because we or another program have removed it, or because its
// lifetime was over. It may be there again if somebody has put it back at once.
type AddressGone struct {
	Link string // empty if the device went away first
	Addr netip.Addr
}

// Watch calls link for each device that exists and then again for each change. It calls gone for each address that goes
// away. It makes one call at a time, on the caller's goroutine. A device that is renamed is first reported as gone
// under the old name.
//
// If the kernel had to drop messages, or after any other problem, Watch compares what there is with what it has
// reported, and reports the difference. So nothing is missed for good, except for what came and went in between. It
// returns nil when ctx ends, and an error only if nothing has worked for five seconds.
func (k *Kernel) Watch(ctx context.Context, onLink func(LinkChange), onAddrGone func(AddressGone)) error {
	w := &watcher{k: k, onLink: onLink, onAddrGone: onAddrGone, links: map[int]LinkChange{}, addrs: map[addrKey]bool{}}
	if err := w.follower().Run(ctx); err != nil {
		return fmt.Errorf("watch links and addresses: %w", err)
	}
	return nil
}

// A watch has what Watch has reported.
type watcher struct {
	k          *Kernel
	onLink     func(LinkChange)
	onAddrGone func(AddressGone)
	links      map[int]LinkChange
	addrs      map[addrKey]bool
}

func (w *watcher) follower() rtnetlink.Follower {
	return rtnetlink.Follower{
		In: w.k.In, Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Filter: rtnetlink.WithoutOurs(), Look: w.resync, Hear: w.handleMessage,
	}
}

// resync compares what there is with what was reported last, and reports the difference.
func (w *watcher) resync() error {
	links, err := w.k.Links()
	if err != nil {
		return err
	}
	w.trackOwnAddrs() // this comes before the look, because an address that is put there after it is not gone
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
	// Devices that are gone come first, because two devices may have exchanged their names.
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

// addOurs notes the addresses that this program has put there. The kernel does not report those (see
// rtnetlink.WithoutOurs).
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

// linkMessage reads a message of struct ifinfomsg (rtnetlink(7)).
func (w *watcher) handleLinkMessage(m syscall.NetlinkMessage) error {
	if len(m.Data) < unix.SizeofIfInfomsg || m.Data[0] != unix.AF_UNSPEC {
		return nil // this is a bridge's message about a port; a port that has left the bridge still exists
	}
	l, err := netlink.LinkDeserialize(nil, m.Data)
	if err != nil {
		return fmt.Errorf("read the news of a device: %w", err)
	}
	c := newLinkChange(InfoOf(l.Attrs()))
	if m.Header.Type == unix.RTM_DELLINK {
		w.removeLink(c.Index)
		return nil
	}
	if l.Attrs().MTU == 0 { // some messages about wireless devices have only a part of the attributes
		c.MAC, c.AltNames = w.links[c.Index].MAC, w.links[c.Index].AltNames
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
	old.Gone, old.Up, old.Carrier = true, false, false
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
	// This is also reported for an address that was never seen. The kernel reports an IPv6 address a little after it
	// can be used, and not at all if it has gone by then.
	delete(w.addrs, h)
	w.reportAddrGone(h)
}

func (w *watcher) reportAddrGone(h addrKey) {
	w.onAddrGone(AddressGone{Link: w.links[h.index].Name, Addr: h.addr})
}
