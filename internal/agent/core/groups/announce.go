package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
)

// announce passes a lifecycle event of the group to its announcers (ARP and NDP, VRRP and BGP).
func (g *group) announce(trigger announce.Trigger) { g.announcers.Announce(g.announceView(), trigger) }

// announceView returns the group's state in the form that the announcers need.
func (g *group) announceView() announce.View {
	advert := g.def.VRRP
	advert.Priority = uint8(g.vrrp.advertPriority())
	return announce.View{
		Shared: g.shared,
		Pacer:  &g.groups.pace,
		Def:    g.def,
		Advert: advert,
		Bound:  g.installed.bound,
		Cutoff: core.SendCutoff(g.lifecycle.deadline),
		Group:  g,
	}
}
