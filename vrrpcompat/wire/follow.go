package wire

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// A linkState has what matters about a device for its sockets and memberships.
type linkState struct {
	index   int
	mtu     int
	up      bool
	carrier bool
	bridge  int // the number of the bridge of which it is a port, or 0
}

// hears returns the number of the device on which packets are heard that come by this one. The bridge receives what its ports
// receive.
func (l linkState) receiveIndex() int { return cmp.Or(l.bridge, l.index) }

// A hostState has what the kernel said about the host when it was last asked. It is never changed.
type hostState struct {
	readAt     time.Time
	links      map[string]linkState
	addrs      map[int][]hostAddr // by device number, in the kernel's order
	macs       map[string]bool    // the bytes of each device's hardware address
	joinedIPv6 map[int]bool       // the devices on which anybody has joined the IPv6 group
}

// has reports whether the address is one of this host's, seen from a device. An IPv6 link-local address can be another host's on
// another device.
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

// ask reads the host's state from the kernel.
func (t *Transport) readHostState() (*hostState, error) {
	h := &hostState{readAt: time.Now(), links: map[string]linkState{}, addrs: map[int][]hostAddr{}, macs: map[string]bool{}}
	links, err := rtnetlink.Dump("devices", t.nl.LinkList)
	if err != nil {
		return nil, err
	}
	bridges := map[int]bool{}
	for _, l := range links {
		bridges[l.Attrs().Index] = l.Type() == "bridge"
	}
	for _, l := range links {
		a := l.Attrs()
		state := linkState{index: a.Index, mtu: a.MTU, up: a.RawFlags&unix.IFF_UP != 0, carrier: a.RawFlags&unix.IFF_LOWER_UP != 0}
		if bridges[a.MasterIndex] {
			state.bridge = a.MasterIndex
		}
		h.links[a.Name] = state
		if len(a.HardwareAddr) > 0 {
			h.macs[string(a.HardwareAddr)] = true
		}
	}
	addrs, err := rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) { return t.nl.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	for _, a := range addrs {
		h.addrs[a.LinkIndex] = append(h.addrs[a.LinkIndex], hostAddr{prefix: rtnetlink.PrefixOf(a.IPNet), flags: a.Flags})
	}
	var text []byte
	if err := t.opts.In(func() (err error) { text, err = os.ReadFile("/proc/thread-self/net/igmp6"); return err }); err == nil {
		h.joinedIPv6 = parseGroupMembers(string(text))
	}
	return h, nil
}

// groupMembers reads the kernel's list of IPv6 memberships. Each entry has the number and name of the device, and the group.
func parseGroupMembers(igmp6 string) map[int]bool {
	members, group := map[int]bool{}, hex.EncodeToString(vrrpcompat.GroupIPv6.AsSlice())
	for line := range strings.Lines(igmp6) {
		fields := strings.Fields(line)
		if len(fields) < 3 || fields[2] != group {
			continue
		}
		if index, err := strconv.Atoi(fields[0]); err == nil {
			members[index] = true
		}
	}
	return members
}

// refreshEvery is how soon the kernel may be asked again because of trouble with sending. Without that bound it could be asked a
// hundred times a second.
const minRefreshInterval = 100 * time.Millisecond

// due reports whether it makes sense to ask the kernel again.
func (t *Transport) isRefreshDue() bool {
	return time.Since(t.host.Load().readAt) >= minRefreshInterval
}

// refresh calls converge unless that was done a moment ago, and reports whether it did.
func (t *Transport) refresh() bool { return t.isRefreshDue() && t.reconcile() == nil }

// converge asks the kernel which devices and addresses there are, and makes the sockets fit. It opens listeners on devices that
// are new, have changed or were made again, closes those on devices that are gone, and closes senders if their device is another
// one now. It returns an error if the kernel could not be asked.
func (t *Transport) reconcile() error {
	t.reconcileMu.Lock()
	defer t.reconcileMu.Unlock()
	if t.isClosed() { // netlink would open another socket, in whatever namespace this thread is
		return fmt.Errorf("vrrp transport: %w", net.ErrClosed)
	}
	host, err := t.readHostState()
	if err != nil {
		return fmt.Errorf("vrrp transport: %w", err)
	}
	for index, before := range t.host.Load().addrs {
		host.addrs[index] = retainLostAddrs(before, host.addrs[index], host.readAt, t.opts.IsVirtual)
	}
	t.host.Store(host)
	t.mu.Lock()
	listeners := maps.Clone(t.listeners)
	var stale []*sender
	for key, s := range t.senders {
		if host.links[key.via].index != s.index {
			stale = append(stale, s)
			delete(t.senders, key)
		}
	}
	t.mu.Unlock()
	for _, s := range stale {
		_ = s.close() // it is of no more use, whatever the error
	}
	for key, old := range listeners {
		t.reconcileListener(key, old, host)
	}
	t.sourcesDirty.Notify()
	return nil
}

// fit makes one wanted listener fit the device as it is now.
func (t *Transport) reconcileListener(key portKey, old *listener, host *hostState) {
	link, ok := host.links[key.device]
	if !ok {
		t.replaceListener(key, old, nil, unix.ENODEV)
		return
	}
	if old == nil || old.index != link.receiveIndex() {
		var l *listener
		err := t.opts.In(func() (err error) {
			l, err = openListener(key, link)
			return err
		})
		t.replaceListener(key, old, l, err)
		return
	}
	// If the MTU was too small for IPv6 for a moment, the kernel has forgotten the membership. A host without IPv6 has no list
	// that could show it.
	membershipLost := key.family == vrrpcompat.IPv6 && host.joinedIPv6 != nil && !host.joinedIPv6[link.receiveIndex()]
	if old.state == link && !membershipLost {
		return
	}
	// After a pause without a cable there may be another switch, which has to learn of the membership.
	old.state = link
	if !link.up {
		return
	}
	if err := t.opts.In(old.join); err != nil {
		t.replaceListener(key, old, nil, err)
	}
}

// swap replaces an old listener by a new one, or by none because of some trouble.
func (t *Transport) replaceListener(key portKey, old, l *listener, listenErr error) {
	t.mu.Lock()
	_, wanted := t.listeners[key]
	if wanted {
		t.listeners[key] = l
		t.startReader(l)
		delete(t.listenErrs, key)
		if listenErr != nil {
			t.listenErrs[key] = fmt.Errorf("listen for vrrp, %v: %w", key, listenErr)
		}
	}
	t.mu.Unlock()
	t.closeListener(old)
	if !wanted {
		t.closeListener(l) // the Transport was closed meanwhile
	}
}

const (
	// settle is the least time between two convergences, so that very many changes cost a bounded share of a processor.
	minReconcileInterval = 50 * time.Millisecond
	// backstop is how long a change stays unseen that the kernel does not report, for instance if IPv6 is switched off and on
	// again.
	pollInterval = 2 * time.Second
)

// followKernel converges whenever something has changed, and reports changed source addresses, until ctx ends.
func (t *Transport) watchKernel(ctx context.Context) error {
	changed := syncx.NewSignal()
	follower := rtnetlink.Follower{
		In: t.opts.In, Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Filter: rtnetlink.WithoutOurs(), Look: t.reconcile, Every: pollInterval,
		Hear: func(m syscall.NetlinkMessage) error {
			if t.isRelevant(m) {
				changed.Notify()
			}
			return nil
		},
	}
	done := make(chan error, 1)
	go func() { done <- follower.Run(ctx) }()
	reported := map[route]netip.Addr{}
	for {
		select {
		case err := <-done:
			if err != nil {
				return fmt.Errorf("vrrp transport: follow devices and addresses: %w", err)
			}
			return nil
		case <-t.sourcesDirty:
			t.notifySources(reported)
		case <-changed:
			if t.reconcile() != nil {
				changed.Notify() // this is tried again; if the trouble lasts, it also ends the follower, which asks the same
			}
			t.notifySources(reported)
			syncx.Sleep(ctx, minReconcileInterval)
		}
	}
}

// matters returns false for virtual addresses, whose lifetimes are renewed all the time.
func (t *Transport) isRelevant(m syscall.NetlinkMessage) bool {
	if m.Header.Type != unix.RTM_NEWADDR && m.Header.Type != unix.RTM_DELADDR || len(m.Data) < unix.SizeofIfAddrmsg {
		return true
	}
	for kind, value := range rtnetlink.Attributes(m.Data[unix.SizeofIfAddrmsg:]) {
		addr, ok := netip.AddrFromSlice(value)
		if ok && (kind == unix.IFA_LOCAL || kind == unix.IFA_ADDRESS) && t.opts.IsVirtual(addr) {
			return false
		}
	}
	return true
}

// A route names where adverts go: from a device, in a family, to a unicast peer. The zero address stands for the multicast group.
type route struct {
	portKey
	peer netip.Addr
}

// routes returns the routes whose source addresses are reported.
func (t *Transport) routes() []route {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []route
	for key := range t.listeners {
		out = append(out, route{portKey: key})
		for _, peer := range t.peers[key] {
			out = append(out, route{key, peer})
		}
	}
	slices.SortFunc(out, func(a, b route) int {
		return cmp.Or(cmp.Compare(a.device, b.device), cmp.Compare(a.family, b.family), a.peer.Compare(b.peer))
	})
	return out
}

// tellSources reports the source addresses that have changed. Only Run's goroutine calls it, and holds no lock.
func (t *Transport) notifySources(reported map[route]netip.Addr) {
	routes := t.routes()
	for r, last := range reported {
		if slices.Contains(routes, r) {
			continue
		}
		delete(reported, r)
		if last.IsValid() { // nobody follows this source any more; later another host may have the address, and it must not count as ours
			t.opts.SourceChanged(r.device, r.family, r.peer, netip.Addr{})
		}
	}
	for _, r := range routes {
		to := r.peer
		if !to.IsValid() {
			to = r.family.Group()
		}
		source, _, _ := t.cachedSource(r.device, r.family, to) // without one it is not valid
		if last, known := reported[r]; !known || last != source {
			reported[r] = source
			t.opts.SourceChanged(r.device, r.family, r.peer, source)
		}
	}
}
