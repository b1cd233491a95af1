package wire

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// minRefreshInterval limits how often errors trigger a new read of the kernel's state. Without it,
// failing sends could cause a hundred reads per second.
const minRefreshInterval = 100 * time.Millisecond

// isRefreshDue reports whether the cached host state is at least minRefreshInterval old.
func (t *Transport) isRefreshDue() bool {
	return time.Since(t.host.Load().readAt) >= minRefreshInterval
}

// refresh calls reconcile if a refresh is due, and reports whether it ran and succeeded.
func (t *Transport) refresh(device string) bool {
	return t.isRefreshDue() && t.reconcile(device) == nil
}

// reconcileIfUsed calls reconcile, unless nothing has needed the host's state yet. A host that does
// not use VRRP therefore reads nothing.
func (t *Transport) reconcileIfUsed() error {
	if !t.used.Load() {
		return nil
	}
	return t.reconcile()
}

// devicesInUse returns the names of the interfaces that have a sender or a requested listener.
func (t *Transport) devicesInUse() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key := range t.listeners {
		names = append(names, key.device)
	}
	for key := range t.senders {
		names = append(names, key.via)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// reconcile reads the interfaces and addresses from the kernel and updates the sockets to match. It
// opens listeners on interfaces that are new, changed or recreated, closes those on deleted
// interfaces, and closes senders whose interface index has changed. It returns an error if the
// kernel's state cannot be read.
//
// The given devices and those in use are read even if no notification has arrived for them.
func (t *Transport) reconcile(devices ...string) error {
	t.used.Store(true)
	t.reconcileMu.Lock()
	defer t.reconcileMu.Unlock()
	if t.isClosed() { // a closed netlink.Handle would open a new socket in this thread's namespace
		return fmt.Errorf("vrrp transport: %w", net.ErrClosed)
	}
	host, err := t.readHostState(t.host.Load(), append(t.devicesInUse(), devices...))
	if err != nil {
		return fmt.Errorf("vrrp transport: %w", err)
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
	// The kernel drops the membership if the MTU is briefly too small for IPv6.
	membershipLost := key.family == vrrpcompat.IPv6 && t.lacksIPv6Membership(link.receiveIndex())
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
	// maxReconcileFailures is the number of consecutive failures after which Run gives up.
	maxReconcileFailures = 100
)

// watchKernel reconciles after every interface or address change and reports changed source
// addresses, until ctx is cancelled.
func (t *Transport) watchKernel(ctx context.Context) error {
	defer t.changes.setSubscribed(false)
	changed := syncx.NewSignal()
	subscriber := rtnetlink.Subscriber{
		In:     t.opts.In,
		Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Filter: rtnetlink.IgnoreManagedAddresses(),
		Look: func() error {
			t.changes.setSubscribed(true)
			return t.reconcileIfUsed()
		},
		Hear: func(m syscall.NetlinkMessage) error {
			t.changes.add(interfaceOf(m.Data))
			if t.isRelevant(m) {
				changed.Notify()
			}
			return nil
		},
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return subscriber.Run(ctx) })
	g.Go(func() error { return t.followChanges(ctx, changed) })
	if err := g.Wait(); err != nil {
		return fmt.Errorf("vrrp transport: watch interfaces and addresses: %w", err)
	}
	return nil
}

// followChanges reconciles after each signal and every pollInterval, until ctx is cancelled.
func (t *Transport) followChanges(ctx context.Context, changed syncx.Signal) error {
	reported := map[route]netip.Addr{}
	poll := time.NewTimer(syncx.AlignedDelay(pollInterval))
	defer poll.Stop()
	for failures := 0; ; {
		var pause time.Duration
		select {
		case <-ctx.Done():
			return nil
		case <-t.sourcesDirty:
			t.notifySources(reported)
			continue
		case <-poll.C:
			poll.Reset(syncx.AlignedDelay(pollInterval))
		case <-changed:
			pause = minReconcileInterval
		}
		switch err := t.reconcileIfUsed(); {
		case err == nil:
			failures = 0
		case failures == maxReconcileFailures:
			return err
		default:
			failures++
			changed.Notify() // retry
		}
		t.notifySources(reported)
		syncx.Sleep(ctx, pause)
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
// updates that map. It is called only by followChanges, with no lock held.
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
