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
func (g *situation) priority() vrrpcompat.Priority {
	p := vrrpcompat.Priority(g.def.VRRP.Priority)
	if !g.Unfenced || p == vrrpcompat.Owner {
		return p
	}
	return vrrpcompat.Priority(min(max(int(p)+g.condition().adjust, 1), int(vrrpcompat.Owner)-1))
}

// resign decides, while the group is still open, which adverts are sent after it was closed.
func (g *group) resign() {
	if g.Unfenced {
		g.vrrpView().Rejoin()
	} else if g.def.VRRP.ID != 0 && g.forbidden() == "" && g.lastHolder() {
		g.said.Adverts.Resign(g.bound)
	}
}

// askAhead asks the LAN while the Routers still wait.
func (g *group) askAhead() {
	if !g.Unfenced || !g.toProbe() {
		return
	}
	if at := g.vrrp.AskAt(g.Now); !g.waitFor(at) && at != 0 {
		g.probe()
	}
}

// describeAlone leaves out of a status what only a cluster has, such as a named owner.
func (g *situation) describeAlone(v *core.VIPStatus) {
	v.Owner, v.LeaseRemainingMS = "", 0
	if g.phase == active {
		v.Owner = g.Self.Name
	}
	if g.vrrp.Cause != 0 {
		v.Reason = g.vrrp.Cause.String()
	}
	if v.State == core.GroupWaiting && g.forbidden() == strings.ToLower(vrrpcompat.Backup.String()) {
		v.State = core.GroupBackup
	}
}

// lastHolder reports whether the whole cluster lets the group go, because it is certain that no other node can hold it. Only then
// may the routers outside be told to take over at once. At a planned move they would claim the group.
func (g *situation) lastHolder() bool {
	if _, wants := g.wants(); wants {
		return false // the group is let go only for a moment
	}
	if g.gone {
		return !g.lives()
	}
	a := g.assigned()
	nobodyNamed := a.Epoch != 0 && a.Owner.IsZero()
	return nobodyNamed || g.owns() && !g.outdated() && g.NobodyElse(g.name)
}

// lives reports whether another group of the document has an address of this one, or its virtual router id.
func (g *situation) lives() bool {
	return slices.ContainsFunc(g.State.Document.Groups, func(o fsm.Group) bool {
		return o.VRRP.ID == g.def.VRRP.ID ||
			slices.ContainsFunc(o.Addrs(), func(a netip.Addr) bool { return slices.Contains(g.def.Addrs(), a) })
	})
}
