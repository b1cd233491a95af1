package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
)

// announce tells others what follows for them from this moment of the group's life.
func (g *group) announce(m announce.Moment) { g.said.Announce(g.view(), m) }

// view returns what announcers decide by.
func (g *situation) view() announce.View {
	advert := g.def.VRRP
	advert.Priority = uint8(g.priority())
	return announce.View{
		Scene: g.Scene, Pace: &g.groups.pace, Def: g.def, Advert: advert, Bound: g.bound, Quiet: core.QuietFrom(g.deadline), Group: g,
	}
}
