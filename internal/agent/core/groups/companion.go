package groups

import (
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A companion is a group without VRRP that lists a group with VRRP, its advertiser, under
// `together`. The importer creates one for those VIPs of a keepalived instance that cannot be in the
// instance's own group. No advert names a companion's VIPs, but an external router that holds the
// advertiser's VIPs holds them too. A companion therefore yields with its advertisers.

// updateCompanions sets the advertisers and companions of all groups from the cluster configuration.
func (gs *Groups) updateCompanions() {
	for _, g := range gs.table.all() {
		g.advertisers = nil
		g.companions = nil
	}
	for _, g := range gs.table.all() {
		if g.def.VRRP.ID != 0 || g.def.UsesBGP() {
			continue
		}
		for _, name := range g.def.Together {
			if a := gs.table.byName[name]; a != nil && !a.lifecycle.deleted && a.def.VRRP.ID != 0 {
				g.advertisers = append(g.advertisers, a)
				a.companions = append(a.companions, g)
			}
		}
	}
}

// blockingAdvertiser returns the advertiser whose external routers prevent this node from holding
// the companion, and the reason. It returns nil if there is none.
//
//quorate:rule companion-yields-with-advertiser
func (g *group) blockingAdvertiser() (advertiser *group, reason string) {
	for _, a := range g.advertisers {
		reason := a.readOnlyRouterView().BlockReason(g.resolved.conflictFree)
		if reason != "" && reason != nodestatus.ReasonNoRouter {
			return a, reason
		}
		// A router with a lower priority also stays Active until the advertiser takes over from it.
		isTakingOver := a.lifecycle.phase == binding || a.lifecycle.phase == active
		if g.isOwner() && !isTakingOver && g.shared.Now < a.vrrp.ExternalActiveUntil() {
			return a, nodestatus.ReasonOutranked
		}
	}
	return nil, ""
}

// advertiserProblem describes why the companion yields to an external router, or returns "" if it
// does not.
func (g *group) advertiserProblem() string {
	a, reason := g.blockingAdvertiser()
	if reason != nodestatus.ReasonOutranked {
		return ""
	}
	return "yields together with " + a.name + ", which a VRRP router outside the cluster holds"
}

// advertiserHasSeenExternal reports whether an external router has advertised the VIPs of one of
// the companion's advertisers. A host that uses the companion's VIPs is then no address conflict.
func (g *group) advertiserHasSeenExternal() bool {
	return slices.ContainsFunc(g.advertisers, func(a *group) bool { return a.vrrp.HasSeenExternal() })
}

// wakeForAdvertisers schedules a companion for when time alone can end the block by an advertiser.
func (g *group) wakeForAdvertisers() {
	for _, a := range g.advertisers {
		g.wakeIfFuture(a.vrrp.ListenUntil)
		g.wakeIfFuture(a.vrrp.ExternalActiveUntil())
	}
}

// wakeCompanions schedules those companions of an advertiser that must close, or may open.
func (g *group) wakeCompanions() {
	for _, c := range g.companions {
		isBlocked := c.vrrpBlockReason() != ""
		if isBlocked && c.lifecycle.isOpen() || !isBlocked && c.lifecycle.phase == waiting {
			c.MarkDirty()
		}
	}
}
