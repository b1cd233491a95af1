package groups

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// With election: vrrp nobody names an owner (Unfenced). Groups are held as their vrrpcompat.Routers decide, and this file has what is
// different then. In a cluster routers outside can only forbid what the voters allow.

// priority returns what the group's adverts state: the priority of the document and, without a cluster, what checks and tracked devices
// add to it. RFC 9568, section 6.1, allows 1 to 254, and 255 for the owner of the addresses, who keeps that.
func (g *groupView) advertPriority() vrrpcompat.Priority {
	p := vrrpcompat.Priority(g.def.VRRP.Priority)
	if !g.Unfenced || p == vrrpcompat.Owner {
		return p
	}
	return vrrpcompat.Priority(min(max(int(p)+g.healthStatus().priorityAdjustment, 1), int(vrrpcompat.Owner)-1))
}

// resign decides, while the group is still open, which adverts are sent after it was closed.
func (g *group) prepareFinalAdverts() {
	if g.Unfenced {
		g.routerView().RestartActive()
	} else if g.def.VRRP.ID != 0 && g.vrrpBlockReason() == "" && g.isLastHolder() {
		g.announcers.Adverts.Resign(g.bound)
	}
}

// askAhead asks the LAN while the Routers still wait.
func (g *group) probeWhileBackup() {
	if !g.Unfenced || !g.needsProbe() {
		return
	}
	if at := g.vrrp.ProbeAt(g.Now); !g.wakeIfFuture(at) && at != 0 {
		g.startProbe()
	}
}

// describeAlone leaves out of a status what only a cluster has, such as a named owner.
func (g *groupView) adjustStandaloneStatus(v *core.VIPStatus) {
	v.Owner, v.LeaseRemainingMS = "", 0
	if g.phase == active {
		v.Owner = g.Self.Name
	}
	if g.vrrp.Cause != 0 {
		v.Reason = g.vrrp.Cause.String()
	}
	if v.State == core.GroupWaiting && g.vrrpBlockReason() == strings.ToLower(vrrpcompat.Backup.String()) {
		v.State = core.GroupBackup
	}
}

// lastHolder reports whether the whole cluster lets the group go, because it is certain that no other node can hold it. Only then
// may the routers outside be told to take over at once. At a planned move they would claim the group.
func (g *groupView) isLastHolder() bool {
	if _, wants := g.shouldHold(); wants {
		return false // the group is let go only for a moment
	}
	if g.deleted {
		return !g.hasSuccessorGroup()
	}
	a := g.assignment()
	unassigned := a.Epoch != 0 && a.Owner.IsZero()
	return unassigned || g.isOwner() && !g.isStale() && g.HasNoOtherCandidate(g.name)
}

// lives reports whether another group of the document has an address of this one, or its virtual router id.
func (g *groupView) hasSuccessorGroup() bool {
	return slices.ContainsFunc(g.State.Document.Groups, func(o fsm.Group) bool {
		return o.VRRP.ID == g.def.VRRP.ID ||
			slices.ContainsFunc(o.Addrs(), func(a netip.Addr) bool { return slices.Contains(g.def.Addrs(), a) })
	})
}
