package groups

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

const (
	// reconcileInterval is the time between two reconciliations of the host. Changes that the
	// kernel reports are repaired immediately; the periodic pass finds the rest.
	reconcileInterval = time.Second
	// refreshInterval is how often the kernel lifetimes of the VIPs are refreshed when the BPF
	// fence enforces the leases and the lifetimes are only a fallback.
	refreshInterval = 3 * time.Second
	// refreshTimeout is how long failures to refresh the addresses' lifetimes are tolerated,
	// counted from the last successful refresh. It leaves room for a retry, and is shorter than the
	// address lifetime.
	refreshTimeout = refreshInterval * 3 / 2
	// repairTimeout is how long the repair of a missing address is retried before the failure counts, unless
	// the lease is shorter. A network manager that reconfigures an interface disables IPv6 for a moment,
	// which is over sooner than a move and the move back.
	repairTimeout = time.Second
	// repairRetryInterval is the time between those attempts.
	repairRetryInterval = 100 * time.Millisecond
)

// A reconcileState tracks the lifetime refreshes and repairs of an active group.
type reconcileState struct {
	lastSuccessAt election.Instant // when the kernel last accepted the addresses or a refresh
	nextRefreshAt election.Instant // when the lifetimes must be refreshed
	failingSince  election.Instant // when a missing address first could not be reinstalled, or zero
	repairCount   int              // how often missing resources were reinstalled
}

// scheduleRefresh is called when the addresses get a new lifetime.
func (r *reconcileState) scheduleRefresh(now election.Instant) {
	r.nextRefreshAt = now.Add(refreshInterval)
}

// onInstalled is called when the kernel has accepted the addresses.
func (r *reconcileState) onInstalled(now election.Instant) {
	r.lastSuccessAt = now
	r.failingSince = 0
}

// startRefreshIfDue reports whether the next reconciliation must refresh the address lifetimes. If
// so, it also schedules the following refresh.
func (r *reconcileState) startRefreshIfDue(now election.Instant) bool {
	if now < r.nextRefreshAt {
		return false
	}
	r.scheduleRefresh(now)
	return true
}

// recordResult records the result of a refresh or repair. It returns false if the group can no
// longer be served: a missing address could not be reinstalled for the time patience, or no attempt
// has succeeded for refreshTimeout.
func (r *reconcileState) recordResult(now election.Instant, ev core.EnsureResult, patience time.Duration) (ok bool) {
	if ev.Err != nil {
		r.nextRefreshAt = now
		if len(ev.Missing.Addrs) == 0 {
			return now.Sub(r.lastSuccessAt) < refreshTimeout
		}
		r.failingSince = cmp.Or(r.failingSince, now)
		return now.Sub(r.failingSince) < patience
	}
	r.onInstalled(now)
	if !ev.Missing.IsEmpty() {
		r.repairCount++
	}
	return true
}

// A reconcilePass describes the reconciliation in progress, or the next one. A reconciliation
// compares the host with the desired state and repairs the differences.
type reconcilePass struct {
	startedAt election.Instant // when the latest pass was requested
	dueAt     election.Instant // when the next pass is due
	// For each group that was active when the pass began, the sequence number of its last install
	// request; nil if no pass is running.
	activeGens map[string]uint64
	vips       []netip.Addr // the VIPs that were configured when the pass began
}

// reconcileIfDue starts a pass that compares the host with the desired state of all groups, if one
// is due and none is running. If the BPF fence enforces the leases, address lifetimes are only a
// backup, and this pass also refreshes them.
func (gs *Groups) reconcileIfDue() {
	if !gs.isCleanupDone() || gs.reconciliation.activeGens != nil || gs.shared.Now < gs.reconciliation.dueAt {
		return
	}
	gs.reconciliation = reconcilePass{
		startedAt:  gs.shared.Now,
		dueAt:      gs.shared.Now.Add(reconcileInterval),
		activeGens: map[string]uint64{},
		vips:       gs.shared.State.Document.Addrs(),
	}
	e := core.Reconcile{VIPs: gs.reconciliation.vips, WatchedLinks: gs.addresses.history.watchedLinks()}
	for _, g := range gs.table.all() {
		if g.lifecycle.phase == active {
			gs.reconciliation.activeGens[g.name] = g.installed.gen
			renew := !gs.shared.LifetimeFence && g.reconcile.startRefreshIfDue(gs.shared.Now)
			e.Want = append(e.Want, core.Desired{
				Ensure:          g.installed.ensureRequest(g.change.servedAddrs(), g.installed.gen),
				RefreshLifetime: renew,
			})
		}
	}
	gs.shared.Emit(e)
}

// onReconcileResult handles the result of a reconciliation: the differences that the host worker
// found, and whether it could repair them.
func (gs *Groups) onReconcileResult(ev core.ReconcileResult) {
	activeGens := gs.reconciliation.activeGens
	gs.reconciliation.activeGens = nil
	if ev.Err != nil {
		gs.shared.Log(core.Warn, "failed to read this host's addresses and routes", "error", ev.Err)
		for _, g := range gs.table.all() {
			if g.lifecycle.phase == active {
				g.onRefreshResult(core.EnsureResult{Err: ev.Err})
			}
		}
		return
	}
	gs.setUninstallable(ev.Uninstallable)
	gs.observeAddresses(ev.HostIPv4)
	gs.setCoalescingNICs(ev.CoalescingNICs)
	if ev.NetworksChanged {
		for _, g := range gs.table.all() {
			g.resolved.request()
		}
	}
	// Match each manually added VIP to its configured address, because the configuration may use
	// another name for the interface.
	for i, p := range ev.ManualVIPs {
		for _, g := range gs.table.all() {
			if idx := slices.IndexFunc(g.resolved.addrs, p.SameAs); idx >= 0 {
				ev.ManualVIPs[i].Spec = g.resolved.addrs[idx].Spec
			}
		}
	}
	if !gs.shared.Standalone {
		if changed := gs.VIPBlocklist.Update(ev.Foreign, ev.Loopback, ev.ManualVIPs); changed {
			gs.OnEligibilityChanged()
		}
	}
	for _, group := range ev.Groups {
		gs.onEnsureResult(group)
	}
	for _, p := range ev.Orphans {
		gs.removeOrphan(p, activeGens)
	}
	gs.reconcileIfDue()
}

// onEnsureResult dispatches the result of a core.Ensure, which installs or removes resources, to
// the operation that requested it.
func (gs *Groups) onEnsureResult(ev core.EnsureResult) {
	g := gs.table.byName[ev.Group]
	switch {
	case ev.Group == "":
		if done := gs.PreviousRun.OnEnsureResult(ev); done {
			gs.onCleanupDone()
		}
	case g == nil, ev.Gen == 0:
		// Nothing waits for this result; the next reconciliation checks the host.
	case g.lifecycle.isOpen() && ev.Gen == g.change.leaving.gen:
		g.change.leaving.onResult(&g.groupEnv, ev)
	case g.lifecycle.phase == closing && ev.Gen == g.installed.removal.gen:
		g.onRemovalResult(ev)
	case g.lifecycle.phase == active && ev.Gen == g.change.joining.gen:
		g.onJoinResult(ev)
	case ev.Gen != g.installed.gen:
		// Outdated result: the group was released after this request, and its removal is already
		// queued.
	case g.lifecycle.phase == active:
		g.onRefreshResult(ev)
	case g.lifecycle.phase == binding, g.prestage.isStarted():
		g.onInstallResult(ev)
	}
}

// onRefreshResult handles the result of refreshing or repairing an active group. If the kernel
// fails to keep the addresses installed, the group is released: this node cannot serve clients even
// with a valid lease, and another node may be able to.
func (g *group) onRefreshResult(ev core.EnsureResult) {
	g.installed.forgetObsolete(ev.Removed.RoutesAndRules)
	canServe := g.reconcile.recordResult(g.shared.Now, ev, min(repairTimeout, g.shared.Lease))
	switch {
	case !canServe:
		g.LogForGroup(core.Error, "failed to restore the VIP in the kernel", "error", ev.Err)
		g.eligibility.markIneligible(election.UnfitKernelRefused, ev.Err, kernelErrorBackoff)
		g.closeGroup(election.UnfitKernelRefused.String())
		g.resolved.request() // the lookup may name the cause; see trackFaultCause
		g.MarkDirty()
	case ev.Err != nil && len(ev.Missing.Addrs) > 0:
		pass := &g.groups.reconciliation
		pass.dueAt = min(pass.dueAt, g.shared.Now.Add(repairRetryInterval))
		g.MarkDirty() // for retryRepair
	case ev.Err == nil && !ev.Missing.IsEmpty():
		g.LogForGroup(core.Warn, "restored missing or modified addresses, routes or rules",
			"addresses", core.PlainAddrs(ev.Missing.Addrs), "with", ev.Missing.RoutesAndRules)
		g.Reannounce(ev.Missing.Addrs)
	}
}

// retryRepair starts the next reconciliation on time while a repair fails. With a long lease, the next
// tick would come too late.
func (g *group) retryRepair() {
	if g.lifecycle.phase == active && g.reconcile.failingSince != 0 {
		g.groups.reconcileIfDue()
		g.wakeIfFuture(g.groups.reconciliation.dueAt)
	}
}

// removeOrphan removes a configured VIP that this daemon installed but that no group accounts for.
// The fence has no entry for such an address, so the host would serve it. The steps are the same as
// for a released group: block the address in the fence, remove it, and delete the fence entry only
// once the address is confirmed gone.
//
// activeGens lists the groups that this node was serving when the reconciliation began. An address
// of a group that it has started serving since then is not an orphan.
func (gs *Groups) removeOrphan(p vipctl.Address, activeGens map[string]uint64) {
	addr := p.Prefix.Addr()
	if fsm.IsIPv6LinkLocal(addr) && gs.isAddressManaged(p) {
		// Keep this link-local VIP: a group now uses it on this link, even if other groups have it
		// elsewhere.
		return
	}
	for _, g := range gs.table.groupsWithVIP(addr) {
		switch {
		case g.lifecycle.phase == active && activeGens[g.name] == g.installed.gen &&
			slices.ContainsFunc(g.installed.bound, func(b vipctl.Address) bool {
				return b.Prefix.Addr() == addr && b.Link != p.Link
			}):
			g.LogForGroup(core.Warn, "removing duplicate of a held VIP from a second interface", "address", p.Prefix,
				"link", p.Link)
			// Removing the duplicate may also remove the address from the correct interface, so
			// reinstall the group in the same request.
			req := g.installed.ensureRequest(g.installed.bound, g.installed.gen)
			req.Remove.Addrs = []vipctl.Address{p}
			gs.shared.Emit(req)
			return
		case !slices.Contains(g.def.Addrs(), addr), g.lifecycle.phase == preparing, g.lifecycle.phase == binding,
			g.lifecycle.phase == closing, gs.isAddressManaged(p):
			continue
		}
		g.LogForGroup(core.Warn, "removing a VIP that this node does not hold", "address", p.Prefix, "link", p.Link)
		// This node is serving the group, so the stray address is one that it has yet to add
		// itself. Keep the address blocked until then.
		if g.lifecycle.phase == active {
			g.fence.close([]vipctl.Address{p})
			gs.shared.Emit(core.Ensure{Group: g.name, Remove: core.Resources{Addrs: []vipctl.Address{p}}})
		} else {
			g.purge([]vipctl.Address{p})
		}
		return
	}
}

// isAddressManaged reports whether any group has installed the address on this host or is removing
// it.
func (gs *Groups) isAddressManaged(addr vipctl.Address) bool {
	matches := func(p vipctl.Address) bool { return p.SameAs(addr) }
	for _, o := range gs.table.groupsWithVIP(addr.Prefix.Addr()) {
		if slices.ContainsFunc(o.installed.bound, matches) || slices.ContainsFunc(o.change.leaving.Addrs, matches) {
			return true
		}
		if o.lifecycle.phase == closing && slices.ContainsFunc(o.installed.removal.Addrs, matches) {
			return true
		}
	}
	return false
}

// onAddressGone starts a reconciliation immediately if an address of an active group was removed
// from the host.
func (gs *Groups) onAddressGone(ev core.AddressRemoved) {
	for _, g := range gs.table.groupsWithVIP(ev.Addr) {
		if g.lifecycle.phase == active &&
			slices.Contains(core.PlainAddrs(g.change.servedAddrs()), ev.Addr) {
			gs.reconciliation.dueAt = 0
			gs.reconcileIfDue()
			return
		}
	}
}
