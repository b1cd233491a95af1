package host

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A ConnRelay keeps established connections alive on this host after their VIP has moved, with the
// new owner relaying their packets (keep_connections). It implements agent.ConnRelay.
//
// The VIP must be removed from its interface. Otherwise this host would use it as the source of
// neighbour requests, which the fence drops, and local programs would connect to this host instead
// of the new owner. But the kernel neither sends from nor accepts packets for an IPv4 address that
// it does not have. The VIP is therefore parked on a dedicated veth interface, and reached through
// a routing table that applies only to incoming packets.
//
// The veth's peer is in a network namespace that only this process references. However the process
// dies, the kernel then removes the interface and with it the parked addresses.
type ConnRelay struct {
	fence *fence.Fence
	k     *kernel.Kernel
	name  string // name of the veth interface
	table int    // routing table ID, derived from FenceTag because a host can run several clusters

	mu            sync.Mutex // guards the fields below
	peerNamespace *netns.Handle
	link          netlink.Link // nil until the veth interface is created
	// Maps each VIP that was moved to the veth interface, to keep its connections alive after a
	// handover, to its original interface.
	parked       map[netip.Addr]string
	rules        map[relayRuleKey]bool // the installed routing rules
	pendingReset []netip.Addr          // VIPs whose connections await a reset

	countMu sync.Mutex // guards the fields below; also held while connections are reset
	counts  map[netip.Addr]int
	// For each VIP, a client whose connection cannot be relayed through the VIP's new owner,
	// because this host does not reach that client through the VIP's original interface.
	unroutablePeers map[netip.Addr]netip.Addr
	nextCountAt     time.Time // when the cached counts expire
}

// A relayRuleKey identifies the routing rule for packets of one address family that arrive on one
// interface.
type relayRuleKey struct {
	link   string
	family int
}

func NewConnRelay(f *fence.Fence, k *kernel.Kernel, tag string) *ConnRelay {
	id, _ := strconv.ParseUint(tag, 16, 24) // see FenceTag
	return &ConnRelay{fence: f, k: k, name: relayLinkName(tag), table: 0x71<<24 | int(id), parked: map[netip.Addr]string{}, rules: map[relayRuleKey]bool{}}
}

// RelayToPrevious makes this host, the new owner, forward to the previous owner the packets of
// connections that are still established there.
func (r *ConnRelay) RelayToPrevious(addrs []vipctl.Address) error {
	return forEachLink(groupByLink(addrs), r.fence.Share)
}

// groupByLink groups the addresses by interface name.
func groupByLink(addrs []vipctl.Address) map[string][]netip.Addr {
	out := map[string][]netip.Addr{}
	for _, a := range addrs {
		out[a.Link] = append(out[a.Link], a.Prefix.Addr())
	}
	return out
}

// Reclaim is called when the addresses have been installed on their regular interfaces. If any of
// them had been moved to a veth interface to keep old connections alive, Reclaim removes them from
// there.
func (r *ConnRelay) Reclaim(addrs []vipctl.Address) error { return r.unpark(r.filterParked(addrs)) }

// RetainConns moves addresses that are about to be removed from their interfaces to the relay's
// veth interface, so that their connections continue for at most the given duration. On error it
// removes them from the veth interface again.
func (r *ConnRelay) RetainConns(vips []vipctl.Address, duration time.Duration) error {
	err := r.Prepare()
	for _, a := range vips {
		if err == nil {
			err = r.park(a)
		}
	}
	if err == nil {
		// Let the packet filter forward this host's connections a little longer than duration, so
		// that those still open at the end can be reset.
		until := clock.Read().Boot + clock.Boottime(duration+fence.Greeted)
		err = forEachLink(groupByLink(vips), func(link string, addrs []netip.Addr) error { return r.fence.KeepBehind(link, addrs, until) })
	}
	if err != nil {
		err = errors.Join(err, r.unpark(r.filterParked(vips)))
	}
	return err
}

// Prepare creates the veth interface that holds VIPs whose connections stay on this host after a
// handover, unless it already exists.
func (r *ConnRelay) Prepare() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link != nil {
		return nil
	}
	ns, err := netns.New()
	if err != nil {
		return err
	}
	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: r.name, TxQLen: -1}, PeerName: r.name, PeerNamespace: netlink.NsFd(ns.Fd())}
	if err := r.k.Netlink().LinkAdd(link); err != nil {
		return errors.Join(fmt.Errorf("make device %s: %w", r.name, err), ns.Close())
	}
	r.peerNamespace, r.link = ns, link
	return r.k.Netlink().LinkSetUp(link)
}

// localRoute returns the route in the given table that delivers packets for a to local programs.
func (r *ConnRelay) localRoute(a netip.Addr, table int) *netlink.Route {
	return &netlink.Route{LinkIndex: r.link.Attrs().Index, Dst: singleHostNet(a), Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST, Table: table}
}

func singleHostNet(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

// park moves a VIP to the veth interface that keeps its connections alive after a handover. Packets
// that arrive on the VIP's original interface are then looked up in a dedicated routing table,
// which takes precedence over all tables except the kernel's local table.
func (r *ConnRelay) park(vip vipctl.Address) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, rt := vip.Prefix.Addr(), r.k.Netlink()
	r.parked[a] = vip.Link
	if key := (relayRuleKey{vip.Link, nl.GetIPFamily(a.AsSlice())}); !r.rules[key] {
		// Let the kernel choose the rule's priority. An explicit one would change the default
		// priority of rules that are added later.
		rule := netlink.NewRule()
		rule.Family, rule.IifName, rule.Table = key.family, key.link, r.table
		if err := rt.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		r.rules[key] = true
	}
	if err := rt.RouteReplace(r.localRoute(a, r.table)); err != nil || a.Is6() {
		return err
	}
	if err := rt.AddrReplace(r.link, &netlink.Addr{IPNet: singleHostNet(a), Scope: unix.RT_SCOPE_HOST, Label: r.name + kernel.Kept}); err != nil {
		return err
	}
	// Delete the route that the kernel added to its local table, or local programs would connect to
	// this host instead of the new owner.
	return ignoreNotFound(rt.RouteDel(r.localRoute(a, unix.RT_TABLE_LOCAL)))
}

// filterParked returns those of the VIPs that are parked, that is, kept on the relay's veth
// interface for old connections.
func (r *ConnRelay) filterParked(vips []vipctl.Address) (addrs []netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, vip := range vips {
		if a := vip.Prefix.Addr(); r.parked[a] != "" {
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// unpark removes the addresses from the veth interface that kept their connections alive after a
// handover, and stops the BPF packet filter from sending their packets through the new owner. It
// deletes the routing rules once the interface has no VIPs left.
func (r *ConnRelay) unpark(addrs []netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, a := range addrs {
		if r.parked[a] == "" {
			continue // another caller has already removed it from the veth interface
		}
		err := errors.Join(r.fence.EndBehind(a), ignoreNotFound(r.k.Netlink().RouteDel(r.localRoute(a, r.table))))
		if a.Is4() {
			err = errors.Join(err, ignoreNotFound(r.k.Netlink().AddrDel(r.link, &netlink.Addr{IPNet: singleHostNet(a)})))
		}
		errs = append(errs, err)
		if err == nil {
			delete(r.parked, a)
		}
	}
	if len(r.parked) == 0 && len(r.rules) > 0 {
		errs = append(errs, r.deleteRules())
	}
	return errors.Join(errs...)
}

// ignoreNotFound returns nil if err means that the route, address or interface does not exist, and
// err otherwise.
func ignoreNotFound(err error) error {
	if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

// PollRelay sends a keepalive that tells the new owner that this host still has connections for the
// addresses, and returns the number of those connections.
func (r *ConnRelay) PollRelay(addrs []vipctl.Address) (remaining int, err error) {
	// Send the usual address announcements for the VIPs. On this host, the previous owner, the BPF
	// packet filter turns each one into a keepalive for the new owner.
	err = forEachLink(groupByLink(addrs), lan.Of(r.k).FirstWord)
	remaining, countErr := r.countConnections(r.filterParked(addrs))
	// ENOBUFS is expected: the BPF packet filter drops the keepalive until it has seen the VIP's
	// new owner.
	if errors.Is(err, unix.ENOBUFS) {
		err = nil
	}
	return remaining, errors.Join(err, countErr)
}

// countConnections returns the number of connections of the addresses. It counts those of all
// groups at once, and caches the result for longer if counting is slow.
//
// If the new owner cannot relay the packets of one connection, countConnections returns zero and an
// error, so that this host resets all connections. The new owner would not reset that one
// connection, because it resets none while it receives keepalives from this host.
func (r *ConnRelay) countConnections(addrs []netip.Addr) (total int, err error) {
	if len(addrs) == 0 {
		return 0, nil
	}
	r.countMu.Lock()
	defer r.countMu.Unlock()
	if began := time.Now(); began.After(r.nextCountAt) {
		err = r.refreshCounts()
		r.nextCountAt = time.Now().Add(max(time.Second/2, 20*time.Since(began)))
		if err != nil {
			r.counts = nil // counting failed, so assume that some connections remain
			return 1, err
		}
	}
	for _, a := range addrs {
		if peer, ok := r.unroutablePeers[a]; ok {
			return 0, fmt.Errorf("all are reset, because this host does not reach %s by the device of %s, and so cannot answer it through the owner", peer, a)
		}
		n, known := r.counts[a]
		total += n
		if !known {
			total++
		}
	}
	return total, nil
}

func (r *ConnRelay) refreshCounts() error {
	r.mu.Lock()
	parked := maps.Clone(r.parked)
	r.mu.Unlock()
	r.counts, r.unroutablePeers = map[netip.Addr]int{}, map[netip.Addr]netip.Addr{}
	devices, seen := map[string]int{}, map[[2]netip.Addr]bool{}
	for a, name := range parked {
		r.counts[a] = 0
		if devices[name] == 0 {
			l, _ := r.k.Link(name) // if the interface is gone, no client is routable through it
			devices[name] = l.Index
		}
	}
	egress, err := r.fence.Outlets()
	if err != nil {
		return err
	}
	return traffic.Connections(r.k, slices.Collect(maps.Keys(parked)), egress, func(own, peer netip.Addr) {
		r.counts[own]++
		if ends := [2]netip.Addr{own, peer}; !seen[ends] && !peer.IsLinkLocalUnicast() {
			seen[ends] = true
			routes, _ := r.k.Netlink().RouteGetWithOptions(peer.AsSlice(), &netlink.RouteGetOptions{SrcAddr: own.AsSlice()})
			if len(routes) == 0 || routes[0].LinkIndex != devices[parked[own]] {
				r.unroutablePeers[own] = peer
			}
		}
	})
}

// StopRelay resets the connections that remain on this host for the addresses, and stops relaying
// their packets through the new owner. If some cannot be reset, for example on a firewall that
// tracks a million connections, the new owner resets them once this host stops responding for them.
//
// After a node is drained, StopRelay is called for hundreds of groups concurrently. The caller that
// gets the lock does the work of all waiting callers in one batch.
func (r *ConnRelay) StopRelay(vips []vipctl.Address) error {
	addrs := r.filterParked(vips)
	r.mu.Lock()
	r.pendingReset = append(r.pendingReset, addrs...)
	r.mu.Unlock()
	r.countMu.Lock()
	defer r.countMu.Unlock()
	r.mu.Lock()
	batch := r.pendingReset
	r.pendingReset, r.nextCountAt = nil, time.Time{} // invalidate the cached counts
	r.mu.Unlock()
	if egress, err := r.fence.Outlets(); err == nil && len(batch) > 0 {
		_, _ = traffic.EndConnections(r.k, batch, egress)
		_ = r.unpark(batch) // ignore the error: each caller retries below for its own addresses
		_ = traffic.Follow(r.k, batch, egress)
	}
	return r.unpark(addrs)
}

// Close removes the relay's veth interface and routing rules. The BPF packet filter that enforces
// leases must not be removed until Close has succeeded.
func (r *ConnRelay) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link == nil {
		return nil
	}
	if err := r.k.Netlink().LinkDel(r.link); ignoreNotFound(err) != nil {
		return err
	}
	r.link = nil
	return errors.Join(r.peerNamespace.Close(), r.deleteRules())
}

func (r *ConnRelay) deleteRules() error {
	clear(r.rules)
	rules, err := r.k.Netlink().RuleListFiltered(netlink.FAMILY_ALL, &netlink.Rule{Table: r.table}, netlink.RT_FILTER_TABLE)
	errs := []error{err}
	for _, rule := range rules {
		errs = append(errs, r.k.Netlink().RuleDel(&rule))
	}
	return errors.Join(errs...)
}

func relayLinkName(tag string) string { return "qk" + tag }

// removeStaleRelayLink removes the veth interface on which a dead process kept VIPs for old
// connections. The kernel removes it too, but that can take a while. Until then the host still has
// those VIPs, and only the BPF packet filter blocks their traffic.
func removeStaleRelayLink(k *kernel.Kernel, tag string) error {
	link, err := k.Link(relayLinkName(tag))
	if err == nil {
		err = ignoreNotFound(k.Netlink().LinkDel(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Index: link.Index}}))
	}
	if err != nil && !errors.Is(err, kernel.ErrNoLink) {
		return err
	}
	// Leftover rules are harmless, as their routing table is empty.
	_ = NewConnRelay(nil, k, tag).deleteRules()
	return nil
}
