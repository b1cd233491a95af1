package groups

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file contains what differs in standalone mode (election: vrrp, core.Config.Standalone). No
// leader assigns owners there, and each group is held as its vrrpcompat.Router instances decide. In
// a cluster, by contrast, outside routers can only restrict what the voters allow.

// advertPriority returns the priority for the group's adverts: the configured one, adjusted in
// standalone mode by the weights of health checks and tracked interfaces. RFC 9568, section 6.1,
// allows 1 to 254 and reserves 255 for the address owner, whose priority is never adjusted.
func (r *groupRouters) advertPriority() vrrpcompat.Priority {
	p := vrrpcompat.Priority(r.def.VRRP.Priority)
	if !r.shared.Standalone || p == vrrpcompat.PriorityOwner {
		return p
	}
	return vrrpcompat.Priority(min(max(int(p)+r.health.status().priorityAdjustment, 1), int(vrrpcompat.PriorityOwner)-1))
}

// prepareFinalAdverts decides which VRRP adverts to send after this node stops serving the group.
// It must be called while the group is still being served.
func (g *group) prepareFinalAdverts() {
	if g.shared.Standalone {
		g.routerView().RestartActive()
	} else if g.def.VRRP.ID != 0 && g.vrrp.blockReason() == "" && g.isLastHolder() {
		g.announcers.Adverts.Resign(g.installed.bound)
	}
}

// adjustStandaloneStatus removes from v the information that exists only in a cluster, such as an
// assigned owner, and substitutes the VRRP state.
func (g *group) adjustStandaloneStatus(v *nodestatus.VIPStatus) {
	v.Owner = ""
	v.LeaseRemainingMS = 0
	if g.lifecycle.phase == active {
		v.Owner = g.shared.Self.Name
	}
	if g.vrrp.Cause != 0 {
		v.Reason = g.vrrp.Cause.String()
	}
	isBackup := g.vrrp.blockReason() == strings.ToLower(vrrpcompat.Backup.String()) || len(v.OtherRole) > 0 && !v.Failing
	if v.State == nodestatus.GroupWaiting && isBackup {
		v.State = nodestatus.GroupBackup
	}
}

// isLastHolder reports whether the cluster as a whole is giving up the group, because no other node
// can hold it. Only in that case should external VRRP routers be told to take over immediately;
// during a planned move they would take the group from the next owner.
func (g *group) isLastHolder() bool {
	if _, wants := g.shouldHold(); wants {
		return false // the group is closed only temporarily
	}
	if g.lifecycle.deleted {
		return !g.hasSuccessorGroup()
	}
	a := g.assignment()
	if unassigned := a.Epoch != 0 && a.Owner.IsZero(); unassigned {
		return true
	}
	return g.isOwner() && !g.lifecycle.isStale() && g.shared.HasNoOtherCandidate(g.name)
}

// hasSuccessorGroup reports whether a configured group uses one of this deleted group's addresses
// or its virtual router ID.
func (g *group) hasSuccessorGroup() bool {
	return slices.ContainsFunc(g.shared.State.Document.Groups, func(o fsm.Group) bool {
		return o.VRRP.ID == g.def.VRRP.ID ||
			slices.ContainsFunc(o.Addrs(), func(a netip.Addr) bool { return slices.Contains(g.def.Addrs(), a) })
	})
}
