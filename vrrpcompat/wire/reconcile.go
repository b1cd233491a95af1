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

// A hostState is an immutable snapshot of the host's interfaces and addresses.
type hostState struct {
	readAt     time.Time
	links      map[string]linkState
	addrs      map[int][]hostAddr // keyed by interface index, in the kernel's order
	macs       map[string]bool    // MAC addresses of all interfaces, as raw bytes
	joinedIPv6 map[int]bool       // interfaces on which any process has joined the IPv6 VRRP group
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

// readHostState reads the interfaces, addresses and IPv6 multicast memberships from the kernel.
func (t *Transport) readHostState() (*hostState, error) {
	h := &hostState{
		readAt: time.Now(),
		links:  map[string]linkState{},
		addrs:  map[int][]hostAddr{},
		macs:   map[string]bool{},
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
		a := l.Attrs()
		state := linkState{
			index:   a.Index,
			mtu:     a.MTU,
			up:      a.RawFlags&unix.IFF_UP != 0,
			carrier: a.RawFlags&unix.IFF_LOWER_UP != 0,
		}
		if bridges[a.MasterIndex] {
			state.bridge = a.MasterIndex
		}
		h.links[a.Name] = state
		if len(a.HardwareAddr) > 0 {
			h.macs[string(a.HardwareAddr)] = true
		}
	}
	addrs, err := rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) {
		return t.nl.AddrList(nil, netlink.FAMILY_ALL)
	})
	if err != nil {
		return nil, err
	}
	for _, a := range addrs {
		h.addrs[a.LinkIndex] = append(h.addrs[a.LinkIndex], hostAddr{
			prefix: rtnetlink.PrefixOf(a.IPNet),
			flags:  a.Flags,
		})
	}
	var text []byte
	if err := t.opts.In(func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/igmp6")
		return err
	}); err == nil {
		h.joinedIPv6 = parseGroupMembers(string(text))
	}
	return h, nil
}

// parseGroupMembers parses /proc/net/igmp6 and returns the indexes of the interfaces that have
// joined the IPv6 VRRP group. Each line starts with the interface index, the interface name and the
// group.
func parseGroupMembers(igmp6 string) map[int]bool {
	members := map[int]bool{}
	group := hex.EncodeToString(vrrpcompat.GroupIPv6.AsSlice())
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

// minRefreshInterval limits how often errors trigger a new read of the kernel's state. Without it,
// failing sends could cause a hundred reads per second.
const minRefreshInterval = 100 * time.Millisecond

// isRefreshDue reports whether the cached host state is at least minRefreshInterval old.
func (t *Transport) isRefreshDue() bool {
	return time.Since(t.host.Load().readAt) >= minRefreshInterval
}

// refresh calls reconcile if a refresh is due, and reports whether it ran and succeeded.
func (t *Transport) refresh() bool { return t.isRefreshDue() && t.reconcile() == nil }

// reconcile reads the interfaces and addresses from the kernel and updates the sockets to match. It
// opens listeners on interfaces that are new, changed or recreated, closes those on deleted
// interfaces, and closes senders whose interface index has changed. It returns an error if the
// kernel's state cannot be read.
func (t *Transport) reconcile() error {
	t.reconcileMu.Lock()
	defer t.reconcileMu.Unlock()
	if t.isClosed() { // a closed netlink.Handle would open a new socket in this thread's namespace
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
		_ = s.close() // the socket is being discarded, so the error is irrelevant
	}
	for key, old := range listeners {
		t.reconcileListener(key, old, host)
	}
	t.sourcesDirty.Notify()
	return nil
}

// reconcileListener opens, replaces, rejoins or closes one requested listener to match the current
// state of its interface.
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
	// The kernel drops the membership if the MTU is briefly too small for IPv6. On a host without
	// IPv6 there is no membership list to check.
	membershipLost := key.family == vrrpcompat.IPv6 && host.joinedIPv6 != nil && !host.joinedIPv6[link.receiveIndex()]
	if old.state == link && !membershipLost {
		return
	}
	// Rejoin the VRRP multicast group. After a loss of carrier, the interface may be connected to a
	// different switch, which must learn of the membership.
	old.state = link
	if !link.up {
		return
	}
	if err := t.opts.In(old.join); err != nil {
		t.replaceListener(key, old, nil, err)
	}
}

// replaceListener replaces old with l and closes old. If l is nil, listenErr is recorded as the
// reason.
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
		t.closeListener(l) // the Transport was closed in the meantime
	}
}

const (
	// minReconcileInterval is the minimum time between reconciliations triggered by netlink events.
	// It bounds the CPU usage during a burst of changes.
	minReconcileInterval = 50 * time.Millisecond
	// pollInterval bounds how long a change goes unnoticed if the kernel sends no event for it,
	// such as IPv6 being disabled and enabled again.
	pollInterval = 2 * time.Second
)

// watchKernel reconciles after every interface or address change and reports changed source
// addresses, until ctx is cancelled.
func (t *Transport) watchKernel(ctx context.Context) error {
	changed := syncx.NewSignal()
	subscriber := rtnetlink.Subscriber{
		In:     t.opts.In,
		Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Filter: rtnetlink.IgnoreManagedAddresses(),
		Look:   t.reconcile,
		Every:  pollInterval,
		Hear: func(m syscall.NetlinkMessage) error {
			if t.isRelevant(m) {
				changed.Notify()
			}
			return nil
		},
	}
	done := make(chan error, 1)
	go func() { done <- subscriber.Run(ctx) }()
	reported := map[route]netip.Addr{}
	for {
		select {
		case err := <-done:
			if err != nil {
				return fmt.Errorf("vrrp transport: watch interfaces and addresses: %w", err)
			}
			return nil
		case <-t.sourcesDirty:
			t.notifySources(reported)
		case <-changed:
			if t.reconcile() != nil {
				// Retry. This cannot loop forever: the rtnetlink.Subscriber also calls reconcile,
				// and stops with an error if the failure persists.
				changed.Notify()
			}
			t.notifySources(reported)
			syncx.Sleep(ctx, minReconcileInterval)
		}
	}
}

// isRelevant reports whether a netlink message requires a reconciliation. Messages about VIPs do
// not; they arrive constantly, because the VIPs' lifetimes are refreshed.
func (t *Transport) isRelevant(m syscall.NetlinkMessage) bool {
	isAddrChange := m.Header.Type == unix.RTM_NEWADDR || m.Header.Type == unix.RTM_DELADDR
	if !isAddrChange || len(m.Data) < unix.SizeofIfAddrmsg {
		return true
	}
	for kind, value := range rtnetlink.Attributes(m.Data[unix.SizeofIfAddrmsg:]) {
		addr, ok := netip.AddrFromSlice(value)
		isAddrAttr := kind == unix.IFA_LOCAL || kind == unix.IFA_ADDRESS
		if ok && isAddrAttr && t.opts.IsVirtual(addr) {
			return false
		}
	}
	return true
}

// A route identifies a destination of adverts by interface, family and unicast peer. The zero peer
// address denotes the multicast group.
type route struct {
	portKey
	peer netip.Addr
}

// routes returns the advert destinations for which Options.SourceChanged is called: the multicast
// group and the unicast peers of each requested listener.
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

// notifySources calls Options.SourceChanged for each source address that differs from reported, and
// updates that map. It is called only from Run's goroutine, with no lock held.
func (t *Transport) notifySources(reported map[route]netip.Addr) {
	routes := t.routes()
	for r, last := range reported {
		if slices.Contains(routes, r) {
			continue
		}
		delete(reported, r)
		// This destination is no longer tracked. Report a zero source for it, because its last
		// source address may later be given to another host.
		if last.IsValid() {
			t.opts.SourceChanged(r.device, r.family, r.peer, netip.Addr{})
		}
	}
	for _, r := range routes {
		to := r.peer
		if !to.IsValid() {
			to = r.family.Group()
		}
		source, _, _ := t.cachedSource(r.device, r.family, to) // the zero address on error
		if last, known := reported[r]; !known || last != source {
			reported[r] = source
			t.opts.SourceChanged(r.device, r.family, r.peer, source)
		}
	}
}
