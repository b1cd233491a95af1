package host

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vipctl/traffic"
)

// Install installs the resources: first the addresses, then the routes and rules. If one new
// address cannot be added, none is.
func (h Host) Install(res core.Resources, lifetime time.Duration) error {
	if err := h.fencePermanent(res.Addrs); err != nil {
		return err
	}
	err := h.macs.addAddresses(res.Addrs, func(at []vipctl.Address) error { return h.AddAddresses(at, lifetime) })
	if err != nil {
		return err
	}
	h.lan.SetHeld(res.Addrs, true)
	return h.installRoutesAndRules(res)
}

func (h Host) installRoutesAndRules(res core.Resources) error {
	if routes := core.FilterByType[fsm.Route](res.RoutesAndRules); len(routes) > 0 {
		if err := h.AddRoutes(routes, h.macs.locate(res.Addrs)); err != nil {
			return err
		}
	}
	return h.AddRules(core.FilterByType[fsm.Rule](res.RoutesAndRules))
}

// Remove removes the resources in the reverse order of installation. It continues after an error
// and returns all errors joined.
func (h Host) Remove(res core.Resources) error {
	h.lan.SetHeld(res.Addrs, false)
	errs := []error{h.RemoveRules(core.FilterByType[fsm.Rule](res.RoutesAndRules)),
		h.RemoveRoutes(core.FilterByType[fsm.Route](res.RoutesAndRules))}
	if len(res.Addrs) > 0 {
		errs = append(errs, h.macs.removeAddresses(res.Addrs, h.RemoveAddresses))
	}
	return errors.Join(errs...)
}

// Reconcile reconciles the host with the desired state in one pass. It reinstalls missing
// addresses, routes and rules, restores sysctls, refreshes the lifetimes that are due, and reports
// orphaned and foreign addresses.
func (h Host) Reconcile(req core.Reconcile, lifetime func(until election.Instant) time.Duration) core.ReconcileResult {
	h.egress.refresh()
	otherClusters := h.otherClusters.refresh(req.VIPs, h.egress.fenceOrNil())
	at := time.Now()
	h.macs.restoreSysctls(at)
	v, err := h.Kernel.CachedSnapshot()
	if err != nil {
		return core.ReconcileResult{Err: err}
	}
	own := v.UnmanagedAddrs()
	h.cache.hostAddrs.Store(&hostAddrSnapshot{own, at})
	out := core.ReconcileResult{Foreign: append(own, otherClusters...), Uninstallable: h.findUninstallable(v)}
	h.egress.updateLinkLocalExemptions(v)
	if out.Loopback, err = InspectLoopback(h.Kernel, v); err != nil {
		return core.ReconcileResult{Err: err}
	}
	if out.HostIPv4, err = findHostIPv4(v, req.WatchedLinks); err != nil {
		return core.ReconcileResult{Err: err}
	}
	var all []vipctl.Address
	for _, g := range req.Want {
		at := h.macs.locate(g.Addrs)
		all = append(all, at...)
		missing, err := findMissing(v, g.Resources, at)
		if err == nil && missing.IsEmpty() && !g.RefreshLifetime {
			continue
		}
		m := core.EnsureResult{Group: g.Group, Gen: g.Gen, Missing: missing, Err: err}
		if err == nil {
			m.Err = h.repair(v, g, missing, lifetime(g.Until))
		}
		out.Groups = append(out.Groups, m)
	}
	if out.ManualVIPs, err = findManualVIPs(v, all, req.VIPs); err != nil {
		return core.ReconcileResult{Err: err}
	}
	// Orphans are addresses that this daemon installed, but that it no longer holds or that are on
	// the wrong interface.
	orphans, err := v.UnwantedAddresses(req.VIPs, all)
	out.Orphans = slices.DeleteFunc(toAddresses(orphans), h.macs.managesLinkLocal)
	out.Err = err
	if err == nil {
		out.NetworksChanged = h.updateNetworks(v)
	}
	h.egress.finishReconcile(out)
	if h.offloads != nil {
		out.CoalescingNICs = h.offloads.Poll(clock.Now(), h.doc().Groups)
	}
	return out
}

// InspectLoopback returns the addresses that other programs have added to the loopback interface,
// and whether the host exposes them to neighbours through ARP.
func InspectLoopback(k *kernel.Kernel, v *kernel.Snapshot) (lo core.Loopback, err error) {
	lo.Addrs = v.OnLoopback()
	// Most hosts have no extra loopback addresses, so the ARP check is usually skipped.
	if len(lo.Addrs) > 0 {
		lo.RepliesToARP, lo.UsedAsARPSender, err = k.LoopbackARPBehaviour()
	}
	return lo, err
}

// findManualVIPs returns the VIPs that an operator or another program has added to this host, with
// their interfaces. VIPs that this node holds are excluded.
func findManualVIPs(v *kernel.Snapshot, held []vipctl.Address, vips []netip.Addr) ([]vipctl.Address, error) {
	candidates := slicesx.Set(vips)
	for _, a := range held {
		if !fsm.IsIPv6LinkLocal(a.Prefix.Addr()) {
			delete(candidates, a.Prefix.Addr())
		}
	}
	found, err := v.FindUnmanaged(func(a netip.Addr) bool { return candidates[a] })
	return slices.DeleteFunc(toAddresses(found), func(a vipctl.Address) bool {
		return slices.ContainsFunc(held, a.SameAs)
	}), err
}

func toAddresses(found []kernel.InterfaceAddress) (out []vipctl.Address) {
	for _, f := range found {
		out = append(out, vipctl.Address{Link: f.Link, Prefix: f.Prefix})
	}
	return out
}

// findMissing returns the resources that are absent from the host or differ from the desired state.
// actual lists the addresses of res, in the same order, with the interfaces that really carry them.
func findMissing(v *kernel.Snapshot, res core.Resources, actual []vipctl.Address) (core.Resources, error) {
	d, err := v.FindMissing(actual, core.FilterByType[fsm.Route](res.RoutesAndRules),
		core.FilterByType[fsm.Rule](res.RoutesAndRules))
	missing := core.Resources{RoutesAndRules: core.RoutesAndRules(&fsm.Group{Routes: d.Routes, Rules: d.Rules})}
	if err != nil || len(d.Addresses) == 0 {
		return missing, err
	}
	gone := slicesx.Set(d.Addresses)
	for i, a := range actual {
		if gone[a] {
			missing.Addrs = append(missing.Addrs, res.Addrs[i])
		}
	}
	return missing, nil
}

// repair reinstalls missing resources, and refreshes all address lifetimes if that is due. Removing
// an address also removes dependent state, such as routes through its network, so repair reinstalls
// all routes and rules whenever anything is missing.
func (h Host) repair(v *kernel.Snapshot, g core.Desired, missing core.Resources, lifetime time.Duration) error {
	addrs := missing.Addrs
	if g.RefreshLifetime {
		addrs = g.Addrs
	}
	if lifetime <= 0 {
		return errors.New("restore missing resources: the lease has expired")
	}
	if err := h.fencePermanent(addrs); err != nil {
		return err
	}
	if len(addrs) > 0 {
		err := h.macs.addAddresses(addrs, func(at []vipctl.Address) error { return h.RenewAddresses(v, at, lifetime) })
		if err != nil {
			return err
		}
	}
	if missing.IsEmpty() {
		return nil
	}
	return h.installRoutesAndRules(g.Resources)
}

// DrainQueues blocks until the interfaces' transmit queues have sent the frames that they currently
// hold, or until ctx is cancelled.
func (h Host) DrainQueues(ctx context.Context, links []string) error {
	return traffic.WaitForQueuedFrames(ctx, h.Kernel, links)
}

// Announce sends gratuitous ARP or unsolicited neighbour advertisements for the addresses. The
// frames are sent from the MAC address that neighbours must learn.
func (h Host) Announce(link string, addrs []netip.Addr) error {
	return forEachLink(h.macs.groupByActualLink(link, addrs), lan.Of(h.Kernel).Announce)
}

// AnnounceOnce is like Announce, but sends only one frame for each address.
func (h Host) AnnounceOnce(link string, addrs []netip.Addr) error {
	return forEachLink(h.macs.groupByActualLink(link, addrs), lan.Of(h.Kernel).AnnounceFast)
}

// forEachLink calls fn for each interface and its addresses. It continues after an error and
// returns all errors joined.
func forEachLink(addrsByLink map[string][]netip.Addr, fn func(link string, addrs []netip.Addr) error) error {
	var errs []error
	for link, addrs := range addrsByLink {
		errs = append(errs, fn(link, addrs))
	}
	return errors.Join(errs...)
}

// AnnounceUnicast returns a function that sends the next batch of unicast announcements for the
// addresses each time it is called. They go to the neighbours that are known to have communicated
// with the addresses.
func (h Host) AnnounceUnicast(link string, addrs []netip.Addr) (next func() (more bool, err error)) {
	return h.lan.StartUnicast(link, addrs)
}

// SetHelloLinks replaces the set of interfaces on which this node sends hellos. It does not block,
// and the latest call wins. Only one goroutine may call it.
func (h Host) SetHelloLinks(links core.SetHelloLinks) { h.lan.SetHelloLinks(links) }

// fenceAdapter adapts fence.Fence to agent.Fence. Whereas fence.Fence stops at the first address
// that it cannot write, fenceAdapter continues with the others.
type fenceAdapter struct{ fence *fence.Fence }

// Set converts the lease deadline to the clock that the fence uses, and writes it to the fence for
// as many of the addresses as possible.
func (f fenceAdapter) Set(addrs []netip.Addr, until election.Instant) error {
	return applyWithFallback(addrs, func(a []netip.Addr) error {
		return f.fence.SetUntil(a, clock.Read().FenceDeadline(until))
	})
}

// SetBlocklist first makes addrs the set of addresses that this host must not use without a lease.
// It then allows this host to send from the addresses in realServerAddrs, as a real server behind a
// load balancer does.
func (f fenceAdapter) SetBlocklist(addrs, realServerAddrs []netip.Addr) error {
	if err := f.fence.SetBlocklist(addrs); err != nil {
		return err
	}
	return f.fence.SetRealServerVIPs(realServerAddrs)
}

// Delete removes the fence entries of as many of the addresses as possible.
func (f fenceAdapter) Delete(addrs []netip.Addr) error {
	return applyWithFallback(addrs, f.fence.Delete)
}

// applyWithFallback calls fn for all addresses at once. If that fails, it calls fn for each address
// separately.
func applyWithFallback(addrs []netip.Addr, fn func([]netip.Addr) error) error {
	err := fn(addrs)
	if err == nil || len(addrs) == 1 {
		return err
	}
	var errs []error
	for a := range slices.Chunk(addrs, 1) {
		errs = append(errs, fn(a))
	}
	return errors.Join(errs...)
}
