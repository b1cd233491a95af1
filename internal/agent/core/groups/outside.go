package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
)

// announce tells others what follows for them from this moment of the group's life.
func (g *group) announce(m announce.Trigger) { g.announcers.Announce(g.announceView(), m) }

// view returns what announcers decide by.
func (g *groupView) announceView() announce.View {
	advert := g.def.VRRP
	advert.Priority = uint8(g.advertPriority())
	return announce.View{
		NodeState: g.NodeState, Pacer: &g.groups.pace, Def: g.def, Advert: advert, Bound: g.bound, Cutoff: core.SendCutoff(g.deadline), Group: g,
	}
}
