package groups

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// swept is called when everything that an earlier process left is gone from the host, except for what groups keep. This process
// tells the voters so for all other groups.
func (h *Groups) swept() {
	goOn := h.Past.End()
	for _, g := range h.all() {
		g.Touch()
		if left := goOn[g.name]; len(left) > 0 {
			g.adopt(left)
		} else {
			g.enter(closing, h.Now)
			g.removal = removal{goneAt: h.Now}
		}
	}
}

// adopt opens the group with what an earlier process left of it. If anything forbids that (another owner, another device), the
// group is shut like any other open group.
func (g *group) adopt(left []core.Leftover) {
	g.begin(core.InheritedDeadline(left))
	var at []vipctl.Address
	for _, l := range left {
		at = append(at, l.At)
	}
	g.put(at)
	g.groups.roster.sharers = nil
	g.kept = true
	g.upkeep.renewAt = g.Now.Add(refreshEvery)
	g.resolved.free = true
	if !g.resolved.known || !core.StandsAt(g.resolved.at, left) {
		g.shut("device-changed")
		return
	}
	g.bound = g.resolved.at
	g.AskSoon()
	g.Say(core.Info, "the addresses are kept that an earlier life of the daemon held", "epoch", g.epoch,
		"addresses", core.AddrsOf(g.bound), "left", g.deadline.Sub(g.Now))
	g.refresh()
}
