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
		reason := a.readOnlyView().BlockReason(r.conflict.isFree)
		if reason != "" && reason != nodestatus.ReasonNoRouter {
			return a, reason
		}
		// A router with a lower priority also stays Active until the advertiser takes over from it.
		isTakingOver := a.lifecycle.phase == binding || a.lifecycle.phase == active
		if r.isOwner() && !isTakingOver && r.shared.Now < a.ExternalActiveUntil() {
			return a, nodestatus.ReasonOutranked
		}
	}
	return nil, ""
}

// advertiserProblem describes why the companion yields to an external router, or returns "" if it
// does not.
func (r *groupRouters) advertiserProblem() string {
	a, reason := r.blockingAdvertiser()
	if reason != nodestatus.ReasonOutranked {
		return ""
	}
	return "yields together with " + a.name + ", which a VRRP router outside the cluster holds"
}

// advertiserHasSeenExternal reports whether an external router has advertised the VIPs of one of
// the companion's advertisers. A host that uses the companion's VIPs is then no address conflict.
func (r *groupRouters) advertiserHasSeenExternal() bool {
	return slices.ContainsFunc(r.advertisers, func(a *groupRouters) bool { return a.HasSeenExternal() })
}

// wakeCompanions schedules those companions of an advertiser that must close, or may open.
func (g *group) wakeCompanions() {
	for _, c := range g.companions {
		isBlocked := c.vrrp.blockReason() != ""
		if isBlocked && c.lifecycle.isOpen() || !isBlocked && c.lifecycle.phase == waiting {
			c.MarkDirty()
		}
	}
}
