package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

const (
	// convergeEvery is the time between two looks at the host. The kernel reports some changes by itself, and these are mended at
	// once. The look finds the others.
	reconcileInterval = time.Second
	// refreshEvery is how often the lifetime of an address is renewed if that is only the second line behind the fence.
	refreshInterval = 3 * time.Second
	// refreshTries is how long the kernel may fail to renew the lifetime of an address. That allows for two failures in a row,
	// and the lifetime is not over by then.
	refreshTimeout = refreshInterval * 3 / 2
)

// An upkeep notes how well the kernel keeps what an active group has on the host.
type reconcileState struct {
	lastSuccessAt election.Instant // when the kernel last accepted the addresses or their lifetimes
	nextRefreshAt election.Instant // when their lifetimes have to be renewed
	repairCount   int              // how often something was missing and was put back
}

// renew reports whether the next look at the host has to renew the lifetimes.
func (u *reconcileState) startRefreshIfDue(now election.Instant) bool {
	if now < u.nextRefreshAt {
		return false
	}
	u.nextRefreshAt = now.Add(refreshInterval)
	return true
}

// took notes what the host has answered. It returns false if the kernel fails for too long to keep the addresses: an address is
// missing, or two renewals in a row have failed.
func (u *reconcileState) recordResult(now election.Instant, ev core.EnsureResult) (ok bool) {
	if ev.Err != nil {
		u.nextRefreshAt = now
		return len(ev.Missing.Addrs) == 0 && now.Sub(u.lastSuccessAt) < refreshTimeout
	}
	u.lastSuccessAt = now
	if !ev.Missing.IsEmpty() {
		u.repairCount++
	}
	return true
}

// A look compares the host with what it should hold. This is the one under way, or the next one.
type reconcilePass struct {
	dueAt      election.Instant  // when it is due
	activeGens map[string]uint64 // the groups that were held when it began, with their gen; nil if no look is under way
}

// converge has the host compared with what it should hold, all groups in one look. It also renews the lifetimes of addresses if
// these are only the second line behind the fence.
func (h *Groups) reconcileIfDue() {
	if !h.isCleanupDone() || h.reconciliation.activeGens != nil || h.Now < h.reconciliation.dueAt {
		return
	}
	h.reconciliation = reconcilePass{dueAt: h.Now.Add(reconcileInterval), activeGens: map[string]uint64{}}
	e := core.Reconcile{VIPs: h.State.Document.Addrs()}
	for _, g := range h.all() {
		if g.phase == active {
			h.reconciliation.activeGens[g.name] = g.gen
			renew := !h.LifetimeFence && g.reconcile.startRefreshIfDue(h.Now)
			e.Want = append(e.Want, core.Desired{Ensure: g.ensureRequest(g.FilterPresent(g.bound), g.gen), RefreshLifetime: renew})
		}
	}
	h.Emit(e)
}

// seen takes what that look has found, and has put right where that was possible.
func (h *Groups) onReconcileResult(ev core.ReconcileResult) {
	activeGens := h.reconciliation.activeGens
	h.reconciliation.activeGens = nil
	if ev.Err != nil {
		h.Log(core.Warn, "cannot see what is on this host", "error", ev.Err)
		for _, g := range h.all() {
			if g.phase == active {
				g.onRefreshResult(core.EnsureResult{Err: ev.Err})
			}
		}
		return
	}
	if ev.NetworksChanged {
		for _, g := range h.all() {
			g.resolveLinks()
		}
	}
	for i, p := range ev.ManualVIPs { // the document may call the device by another name
		for _, g := range h.all() {
			if idx := slices.IndexFunc(g.resolved.addrs, p.Is); idx >= 0 {
				ev.ManualVIPs[i].Spec = g.resolved.addrs[idx].Spec
			}
		}
	}
	if !h.Unfenced && h.VIPBlocklist.Update(ev.Foreign, ev.Loopback, ev.ManualVIPs) {
		h.onEligibilityChanged()
	}
	for _, group := range ev.Groups {
		h.onEnsureResult(group)
	}
	for _, p := range ev.Orphans {
		h.removeOrphan(p, activeGens)
	}
	h.reconcileIfDue()
}

// has takes what the host has of a group, or has no more.
func (h *Groups) onEnsureResult(ev core.EnsureResult) {
	g := h.byName[ev.Group]
	switch {
	case ev.Group == "":
		if h.PreviousRun.OnEnsureResult(ev) {
			h.onCleanupDone()
		}
	case g == nil, ev.Gen == 0: // nothing depends on it, and the next look shows whether it has worked
	case g.isOpen() && ev.Gen == g.leaving.gen:
		g.onRemovalResult(&g.leaving, ev)
	case g.phase == closing && ev.Gen == g.removal.gen:
		g.onRemovalResult(&g.removal, ev)
	case g.phase == active && ev.Gen == g.joining.gen:
		g.onJoinResult(ev)
	case ev.Gen != g.gen: // the group was shut meanwhile, and its removal follows in the same queue
	case g.phase == active:
		g.onRefreshResult(ev)
	case g.phase == binding, g.prestaged.gen != 0:
		g.onInstallResult(ev)
	}
}

// keeps takes how the host keeps an active group. If the kernel does not keep its addresses, the group is let go. Then this node
// serves nobody, however good its lease is, and another node may do better.
func (g *group) onRefreshResult(ev core.EnsureResult) {
	g.obsoleteRoutesAndRules = slicesx.Difference(g.obsoleteRoutesAndRules, ev.Removed.RoutesAndRules)
	switch {
	case !g.reconcile.recordResult(g.Now, ev):
		g.LogForGroup(core.Error, "the kernel does not keep the address", "error", ev.Err)
		g.markIneligible(election.UnfitKernel, ev.Err, kernelErrorBackoff)
		g.closeGroup(election.UnfitKernel.String())
		g.MarkDirty()
	case ev.Err == nil && !ev.Missing.IsEmpty():
		g.LogForGroup(core.Warn, "what the group has on this host was not as it should be, and is put right",
			"addresses", core.PlainAddrs(ev.Missing.Addrs), "with", ev.Missing.RoutesAndRules)
		g.Reannounce(ev.Missing.Addrs)
	}
}

// strayed removes an address of the document that this daemon has put on the host although no group has it there. Such an address
// has no entry in the fence, so the host would answer for it. It is shut, removed, seen to be gone, and only then forgotten, like
// a group that is let go. held has the groups that were held when the look began. A group that was opened since then may have its
// addresses there.
func (h *Groups) removeOrphan(p vipctl.Address, activeGens map[string]uint64) {
	addr := p.Prefix.Addr()
	if fsm.OneLink(addr) && h.isAddressManaged(p) {
		return // a group was opened since then, and others have the same number on other links
	}
	for _, g := range h.all() {
		switch {
		case g.phase == active && activeGens[g.name] == g.gen && slices.ContainsFunc(g.bound, func(b vipctl.Address) bool { return b.Prefix.Addr() == addr && b.Link != p.Link }):
			g.LogForGroup(core.Warn, "an address that is held stands on a second device, and is taken off there", "address", p.Prefix, "link", p.Link)
			req := g.ensureRequest(g.bound, g.gen) // the address may be removed from the right device too
			req.Remove.Addrs = []vipctl.Address{p}
			h.Emit(req)
			return
		case !slices.Contains(g.def.Addrs(), addr), g.phase == binding, g.phase == closing, h.isAddressManaged(p):
			continue
		}
		g.LogForGroup(core.Warn, "an address that this host does not hold was there, and is taken off", "address", p.Prefix, "link", p.Link)
		if g.phase == active { // the address has not joined the others yet, and its entry stays shut until it does
			g.closeFence([]vipctl.Address{p})
			h.Emit(core.Ensure{Group: g.name, Remove: core.Resources{Addrs: []vipctl.Address{p}}})
		} else {
			g.purge([]vipctl.Address{p})
		}
		return
	}
}

// handled reports whether a group has the address on this host, or is removing it.
func (h *Groups) isAddressManaged(addr vipctl.Address) bool {
	matches := func(p vipctl.Address) bool { return p.Is(addr) }
	for _, o := range h.byName {
		if slices.ContainsFunc(o.bound, matches) || slices.ContainsFunc(o.leaving.Addrs, matches) || o.phase == closing && slices.ContainsFunc(o.removal.Addrs, matches) {
			return true
		}
	}
	return false
}

// purge removes what is on the host of a group that this node does not hold.
func (g *group) purge(addrs []vipctl.Address) {
	g.bound = addrs
	g.beginRemoval()
	g.MarkDirty()
	g.closeFence(g.bound)
	g.requestRemoval(&g.removal)
}

// refresh gives the host the group as it is now, with new lifetimes for its addresses.
func (g *group) refresh() {
	req := g.ensureRequest(g.bound, g.gen)
	req.Remove.RoutesAndRules = g.obsoleteRoutesAndRules
	g.Emit(req)
}

// addressGone looks at the host at once if somebody has removed an address of a group that is held.
func (h *Groups) onAddressGone(ev core.AddressRemoved) {
	groups := h.all()
	if !fsm.OneLink(ev.Addr) {
		groups = h.groupTable.groupsWithAddr(ev.Addr)
	}
	for _, g := range groups {
		if g.phase == active && slices.Contains(core.PlainAddrs(g.FilterPresent(g.bound)), ev.Addr) {
			h.reconciliation.dueAt = 0
			h.reconcileIfDue()
			return
		}
	}
}
