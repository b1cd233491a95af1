package groups

import (
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A companion is a group without VRRP that lists a group with VRRP, its advertiser, under
// `together`. The importer creates one for those VIPs of a keepalived instance that cannot be in the
// instance's own group. No advert names a companion's VIPs, but an external router that holds the
// advertiser's VIPs holds them too. A companion therefore yields with its advertisers.
//
// A hand-written file can have the same shape although no router knows the companion's VIPs. Only the
// LAN can tell the two apart; see vacancy.go.

// updateCompanions sets the advertisers and companions of all groups from the cluster configuration.
func (gs *Groups) updateCompanions() {
	for _, g := range gs.table.all() {
		g.vrrp.setAdvertisers(nil)
		g.companions = nil
	}
	for _, g := range gs.table.all() {
		if g.def.VRRP.ID != 0 || g.def.UsesBGP() {
			continue
		}
		for _, name := range g.def.Together {
			if a := gs.table.byName[name]; a != nil && !a.lifecycle.deleted && a.def.VRRP.ID != 0 {
				g.vrrp.setAdvertisers(append(g.vrrp.advertisers, &a.vrrp))
				a.companions = append(a.companions, g)
			}
		}
	}
}

func (r *groupRouters) setAdvertisers(advertisers []*groupRouters) { r.advertisers = advertisers }

// blockingAdvertiser returns the advertiser whose external routers prevent this node from holding
// the companion, and the reason. It returns nil if there is none.
//
//quorate:rule companion-yields-with-advertiser
func (r *groupRouters) blockingAdvertiser() (advertiser *groupRouters, reason string) {
	for _, a := range r.advertisers {
		reason := r.blockReasonOf(a)
		isRefuted := reason == nodestatus.ReasonOutranked && r.vacancy.isConfirmed()
		if reason != "" && !isRefuted {
			return a, reason
		}
	}
	return nil, ""
}

// blockReasonOf returns why an external router of the advertiser a may be holding the companion's VIPs,
// or "".
func (r *groupRouters) blockReasonOf(a *groupRouters) string {
	reason := a.readOnlyView().BlockReason(r.conflict.isFree)
	if reason != "" && reason != nodestatus.ReasonNoRouter {
		return reason
	}
	if a.resolved.isAdvertLinkDown() {
		return nodestatus.ReasonOutranked // an external backup takes over, unheard by this node
	}
	// A router with a lower priority also stays Active until the advertiser takes over from it.
	isTakingOver := a.lifecycle.phase == binding || a.lifecycle.phase == active
	if r.isOwner() && !isTakingOver && a.IsExternalActive(r.shared.Now) {
		return nodestatus.ReasonOutranked
	}
	return ""
}

// countYieldedAdvertisers returns how many of the companion's advertisers an external router holds.
func (r *groupRouters) countYieldedAdvertisers() (n int) {
	for _, a := range r.advertisers {
		if r.blockReasonOf(a) == nodestatus.ReasonOutranked {
			n++
		}
	}
	return n
}

// advertiserProblem describes why the companion yields to an external router, or returns "" if it
// does not.
func (r *groupRouters) advertiserProblem() string {
	a, reason := r.blockingAdvertiser()
	if reason != nodestatus.ReasonOutranked {
		return ""
	}
	if a.resolved.isAdvertLinkDown() {
		return "yields together with " + a.name + ", whose vrrp.interface is down"
	}
	return "yields together with " + a.name + ", which a VRRP router outside the cluster holds"
}

// takesOverFromRouter reports whether a companion that opened now would take over from an external
// router of one of its advertisers. A host that still uses its VIPs is then no address conflict.
func (r *groupRouters) takesOverFromRouter() bool {
	wasJustActive := func(a *groupRouters) bool {
		// Without carrier, the end of the adverts does not show that the router has gone.
		return a.WasExternalJustActive(r.shared.Now) && a.resolved.firstDownLink() == ""
	}
	return !r.vacancy.isConfirmed() && slices.ContainsFunc(r.advertisers, wasJustActive)
}

// wakeCompanions schedules those companions of an advertiser that must close, may open, or must
// restart their probes.
func (g *group) wakeCompanions() {
	for _, c := range g.companions {
		isBlocked := c.vrrp.blockReason() != ""
		mustClose := isBlocked && c.lifecycle.isOpen()
		mayOpen := !isBlocked && c.lifecycle.phase == waiting
		if mustClose || mayOpen || c.vacancy.yielded != c.vrrp.countYieldedAdvertisers() {
			c.MarkDirty()
		}
	}
}
