// Package relay keeps established connections alive after their VIP has moved to another node
// (keep_connections). The previous owner retains the connections, and the new owner relays their
// packets to it. The fence does the forwarding; this package manages the kernel state around it,
// and resets the connections that cannot continue.
package relay

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A Relay keeps established connections alive on this host after their VIP has moved, with the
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
type Relay struct {
	// NodeMAC returns another node's MAC address on an interface, or nil if it is unknown. It must
	// be set before ResetUnrelayable or RelayToPrevious is called, and must not block.
	NodeMAC func(link string, node fsm.InstanceID) net.HardwareAddr

	fence *fence.Fence
	k     *kernel.Kernel
	name  string // name of the veth interface
	table int    // routing table ID, derived from the tag because a host can run several clusters

	abortConns abortFunc      // traffic.AbortConnections, except in tests
	batches    sync.WaitGroup // the goroutines that call runBatch

	mu            sync.Mutex // guards the fields below
	peerNamespace *netns.Handle
	link          netlink.Link // nil until the veth interface is created
	// Maps each VIP that was moved to the veth interface, to keep its connections alive after a
	// handover, to its original interface.
	parked map[netip.Addr]string
	// The parked VIPs whose connections have been ended, so that delivery must not be restored.
	stopped   map[netip.Addr]bool
	rules     map[ruleKey]bool // the installed routing rules
	nextBatch *resetBatch      // the VIPs whose connections await a reset, or nil

	countMu     sync.Mutex // guards the fields below; also held while connections are reset
	counts      map[netip.Addr]int
	broken      map[netip.Addr]error // for each VIP, why one of its connections cannot be relayed
	nextCountAt time.Time            // when the cached counts expire
}

// A ruleKey identifies the routing rule for packets of one address family that arrive on one
// interface.
type ruleKey struct {
	link   string
	family int
}

// New returns the Relay of the cluster with the given fence tag. It changes nothing on the host.
func New(f *fence.Fence, k *kernel.Kernel, tag string) *Relay {
	id, _ := strconv.ParseUint(tag, 16, 24) // see host.FenceTag
	return &Relay{
		fence:      f,
		k:          k,
		name:       linkName(tag),
		table:      0x71<<24 | int(id),
		abortConns: traffic.AbortConnections,
		parked:     map[netip.Addr]string{},
		stopped:    map[netip.Addr]bool{},
		rules:      map[ruleKey]bool{},
	}
}

// RelayToPrevious makes this host, the new owner, forward to the previous owner the packets of
// connections that are still established there. It withholds resets for unknown connections while
// it waits for that host's first keepalive: for wait, or for fence.KeepaliveTimeout if wait is
// zero. If previous is zero, or its MAC address is unknown, the sender of that keepalive counts as
// the previous owner.
func (r *Relay) RelayToPrevious(vips []vipctl.Address, previous fsm.InstanceID, wait time.Duration) error {
	return forEachLink(vips, func(link string, addrs []netip.Addr) error {
		var mac net.HardwareAddr
		if !previous.IsZero() {
			mac = r.NodeMAC(link, previous)
		}
		return r.fence.RelayConns(link, addrs, mac, cmp.Or(wait, fence.KeepaliveTimeout))
	})
}

// forEachLink groups the VIPs by interface and calls fn for each interface. It continues after an
// error and returns all errors joined.
func forEachLink(vips []vipctl.Address, fn func(link string, addrs []netip.Addr) error) error {
	addrsByLink := map[string][]netip.Addr{}
	for _, vip := range vips {
		addrsByLink[vip.Link] = append(addrsByLink[vip.Link], vip.Prefix.Addr())
	}
	var errs []error
	for link, addrs := range addrsByLink {
		errs = append(errs, fn(link, addrs))
	}
	return errors.Join(errs...)
}

// Reclaim is called when the addresses have been installed on their regular interfaces. If any of
// them had been moved to a veth interface to keep old connections alive, Reclaim removes them from
// there.
func (r *Relay) Reclaim(addrs []vipctl.Address) error { return r.unpark(r.filterParked(addrs)) }

// RetainConns moves addresses that are about to be removed from their interfaces to the relay's
// veth interface, so that their connections continue for at most the given duration. On error it
// removes them from the veth interface again. The addresses may also have been removed already,
// provided that the fence blocks them.
func (r *Relay) RetainConns(vips []vipctl.Address, duration time.Duration) error {
	err := r.Prepare()
	for _, a := range vips {
		if err == nil {
			err = r.park(a)
		}
	}
	if err == nil {
		// Let the fence forward this host's connections a little longer than duration, so that
		// those still open at the end can be reset.
		until := clock.Read().Boot + vipctl.Boottime(duration+fence.KeepaliveTimeout)
		err = forEachLink(vips, func(link string, addrs []netip.Addr) error {
			return r.fence.RetainConns(link, addrs, until)
		})
	}
	if err != nil {
		err = errors.Join(err, r.unpark(r.filterParked(vips)))
	}
	return err
}

// Prepare creates the veth interface that holds VIPs whose connections stay on this host after a
// handover, unless it already exists.
func (r *Relay) Prepare() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ensureLink()
}

// ensureLink creates the veth interface unless it exists and is up. The caller must hold r.mu.
func (r *Relay) ensureLink() error {
	rt := r.k.Netlink()
	if r.link != nil {
		// Another program may have deleted the interface or set it down.
		if l, err := rt.LinkByIndex(r.link.Attrs().Index); err == nil && l.Attrs().Flags&net.FlagUp != 0 {
			return nil
		}
		if err := r.deleteLink(); err != nil {
			return err
		}
	}
	ns, err := netns.New()
	if err != nil {
		return err
	}
	link := &netlink.Veth{
		LinkAttrs:     netlink.LinkAttrs{Name: r.name, TxQLen: -1},
		PeerName:      r.name,
		PeerNamespace: netlink.NsFd(ns.Fd()),
	}
	if err := rt.LinkAdd(link); err != nil {
		return errors.Join(fmt.Errorf("create interface %s: %w", r.name, err), ns.Close())
	}
	r.peerNamespace = ns
	r.link = link
	if err := rt.LinkSetUp(link); err != nil {
		return errors.Join(fmt.Errorf("set interface %s up: %w", r.name, err), r.deleteLink())
	}
	return nil
}

// deleteLink deletes the veth interface, which must have been created. The caller must hold r.mu.
func (r *Relay) deleteLink() error {
	if err := r.k.Netlink().LinkDel(r.link); ignoreNotFound(err) != nil {
		return fmt.Errorf("delete interface %s: %w", r.name, err)
	}
	r.link = nil
	return r.peerNamespace.Close()
}

// localRoute returns the route in the given table that delivers packets for a to local programs.
func (r *Relay) localRoute(a netip.Addr, table int) *netlink.Route {
	return &netlink.Route{
		LinkIndex: r.link.Attrs().Index,
		Dst:       singleHostNet(a),
		Type:      unix.RTN_LOCAL,
		Scope:     netlink.SCOPE_HOST,
		Table:     table,
	}
}

func singleHostNet(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}

// park moves a VIP to the veth interface that keeps its connections alive after a handover. Packets
// that arrive on the VIP's original interface are then looked up in a dedicated routing table,
// which takes precedence over all tables except the kernel's local table.
func (r *Relay) park(vip vipctl.Address) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parked[vip.Prefix.Addr()] = vip.Link
	delete(r.stopped, vip.Prefix.Addr())
	return r.startDelivery(vip.Prefix.Addr())
}

// startDelivery installs the rule, route and address that deliver packets for the parked VIP a to
// local programs. The caller must hold r.mu.
func (r *Relay) startDelivery(a netip.Addr) error {
	rt := r.k.Netlink()
	if r.link == nil {
		return fmt.Errorf("interface %s does not exist", r.name)
	}
	if key := (ruleKey{r.parked[a], nl.GetIPFamily(a.AsSlice())}); !r.rules[key] {
		// Let the kernel choose the rule's priority. An explicit one would change the default
		// priority of rules that are added later.
		rule := netlink.NewRule()
		rule.Family = key.family
		rule.IifName = key.link
		rule.Table = r.table
		if err := rt.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the routing rule for %s: %w", key.link, err)
		}
		r.rules[key] = true
	}
	if err := rt.RouteReplace(r.localRoute(a, r.table)); err != nil || a.Is6() {
		return err
	}
	addr := &netlink.Addr{
		IPNet: singleHostNet(a),
		Scope: unix.RT_SCOPE_HOST,
		Label: r.name + kernel.RetainedLabelSuffix,
	}
	if err := rt.AddrReplace(r.link, addr); err != nil {
		return err
	}
	// Delete the route that the kernel added to its local table, or local programs would connect to
	// this host instead of the new owner.
	return ignoreNotFound(rt.RouteDel(r.localRoute(a, unix.RT_TABLE_LOCAL)))
}

// ensureDelivery verifies that packets from client to the parked VIP a reach local programs, and
// reinstalls what is missing. By default, systemd-networkd removes the rules of other programs.
func (r *Relay) ensureDelivery(a, client netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	link := r.parked[a]
	if link == "" || r.stopped[a] {
		return nil // the VIP has returned to this host, or StopRelay was called, in the meantime
	}
	lookUp := func() (isLocal bool, err error) {
		routes, err := r.k.Netlink().RouteGetWithOptions(a.AsSlice(),
			&netlink.RouteGetOptions{Iif: link, SrcAddr: client.AsSlice()})
		return len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL, err
	}
	if isLocal, _ := lookUp(); isLocal {
		return nil
	}
	if err := r.reinstall(); err != nil {
		return err
	}
	// A failed lookup proves nothing, because real packets may have a firewall mark.
	if isLocal, err := lookUp(); err == nil && !isLocal {
		return fmt.Errorf("a routing rule takes precedence over `iif %s lookup %d`; see `ip rule`", link, r.table)
	}
	return nil
}

// reinstall restores the veth interface, and the rules, routes and addresses of all parked VIPs.
// The caller must hold r.mu.
func (r *Relay) reinstall() error {
	if err := errors.Join(r.ensureLink(), r.readRules()); err != nil {
		return err
	}
	for a := range r.parked {
		if r.stopped[a] {
			continue
		}
		if err := r.startDelivery(a); err != nil {
			return err
		}
	}
	return nil
}

// readRules updates r.rules from the kernel. The caller must hold r.mu.
func (r *Relay) readRules() error {
	rules, err := r.listRules()
	if err != nil {
		return err
	}
	clear(r.rules)
	for _, rule := range rules {
		r.rules[ruleKey{rule.IifName, rule.Family}] = true
	}
	return nil
}

func (r *Relay) listRules() ([]netlink.Rule, error) {
	return rtnetlink.Dump("rules", func() ([]netlink.Rule, error) {
		return r.k.Netlink().RuleListFiltered(netlink.FAMILY_ALL, &netlink.Rule{Table: r.table}, netlink.RT_FILTER_TABLE)
	})
}

// stopDelivery stops delivering packets for the parked VIPs to local programs. It ignores errors,
// because unpark repeats the work.
func (r *Relay) stopDelivery(addrs []netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range addrs {
		r.stopped[a] = true
		_ = r.removeFromLink(a)
	}
}

// removeFromLink deletes the route and address of a parked VIP. The caller must hold r.mu.
func (r *Relay) removeFromLink(a netip.Addr) error {
	if r.link == nil {
		return nil
	}
	err := ignoreNotFound(r.k.Netlink().RouteDel(r.localRoute(a, r.table)))
	if a.Is4() {
		err = errors.Join(err, ignoreNotFound(r.k.Netlink().AddrDel(r.link, &netlink.Addr{IPNet: singleHostNet(a)})))
	}
	return err
}

// filterParked returns those of the VIPs that are parked, that is, kept on the relay's veth
// interface for old connections.
func (r *Relay) filterParked(vips []vipctl.Address) (addrs []netip.Addr) {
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
// handover, and stops the fence from sending their packets through the new owner. It deletes the
// routing rules once the interface has no VIPs left.
func (r *Relay) unpark(addrs []netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, a := range addrs {
		if r.parked[a] == "" {
			continue // another caller has already removed it from the veth interface
		}
		err := errors.Join(r.fence.ReleaseConns(a), r.removeFromLink(a))
		errs = append(errs, err)
		if err == nil {
			delete(r.parked, a)
			delete(r.stopped, a)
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

// Close removes the relay's veth interface and routing rules. The fence must not be removed until
// Close has succeeded.
func (r *Relay) Close() error {
	r.batches.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.link == nil {
		return nil
	}
	if err := r.deleteLink(); err != nil {
		return err
	}
	return r.deleteRules()
}

func (r *Relay) deleteRules() error {
	clear(r.rules)
	rules, err := r.listRules()
	errs := []error{err}
	for _, rule := range rules {
		errs = append(errs, r.k.Netlink().RuleDel(&rule))
	}
	return errors.Join(errs...)
}

func linkName(tag string) string { return "qk" + tag }

// RemoveStale removes the veth interface on which a dead process kept VIPs for old connections. The
// kernel removes it too, but that can take a while. Until then the host still has those VIPs, and
// only the fence blocks their traffic.
func RemoveStale(k *kernel.Kernel, tag string) error {
	link, err := k.Link(linkName(tag))
	if err == nil {
		err = ignoreNotFound(k.Netlink().LinkDel(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Index: link.Index}}))
	}
	if err != nil && !errors.Is(err, kernel.ErrNoLink) {
		return err
	}
	// Leftover rules are harmless, as their routing table is empty.
	_ = New(nil, k, tag).deleteRules()
	return nil
}
