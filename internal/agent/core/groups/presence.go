package groups

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// A resolution says where the addresses of a group belong on this host.
type resolution struct {
	at    []vipctl.Address // the addresses on their devices, by the last answer of the host
	known bool             // the answer was for the present document, and each address has a device
	// fresh is true if the document has changed and the answer is still to come. Then a missing device says nothing against this
	// host.
	fresh bool
	asked uint64 // the number of the last Resolve; older answers do not count
	err   string // for people, why there is no device, or why a start would find none
	// free is true if no other host has the addresses: a node of the cluster was seen to hold them, or the LAN was asked. Then a
	// takeover need not ask it.
	free bool
}

// A presence is what a group has on this host, or may have. All of it must be removed before the group is gone.
type presence struct {
	// bound has the addresses and the devices on which they were put, even if the devices have changed since then. Those of
	// joining are among them as soon as they are on their way.
	bound []vipctl.Address
	with  []core.Companion // what was put there too
	// dropped has what went with the addresses, and is still to be removed.
	dropped []core.Companion
	gen     uint64 // the number of the last Have or Probe of the whole group; older answers do not count
	kept    bool   // an earlier process has put it there

	early   early   // while the group waits
	earlyIn uint64  // the last epoch in which the group was put on the host early
	joining joining // while it is active
	leaving removal // while it is active: the addresses that have left it
	removal removal // while it is closing: everything
}

// put notes that the whole group is being put on the host.
func (g *group) put(at []vipctl.Address) {
	g.gen, g.bound, g.with = g.NextGen(), at, along(g.def, g.resolved.at)
}

// having returns the order to have these addresses on the host, with the routes and rules of the group.
func (g *situation) having(at []vipctl.Address, gen uint64) core.Have {
	return core.Have{Group: g.name, Gen: gen, Holding: core.Holding{At: at, With: g.with}, Until: g.deadline, Keep: g.def.KeepFor}
}

// Here returns those of the addresses that the group has on this host, and that stay there.
func (p *presence) Here(at []vipctl.Address) []vipctl.Address {
	if len(p.joining.at) == 0 && len(at) > 0 && len(at) == len(p.bound) && &at[0] == &p.bound[0] {
		return at
	}
	return slicesx.Minus(at, slices.Concat(slicesx.Minus(at, p.bound), p.joining.at))
}

// along returns the routes and rules that go with these addresses of a group. A route whose source is an address of the group can
// only be put in when that address is there.
func along(def *fsm.Group, at []vipctl.Address) []core.Companion {
	toCome := slicesx.Minus(def.Addrs(), core.AddrsOf(at))
	return slices.DeleteFunc(core.Companions(def), func(c core.Companion) bool {
		r, is := c.(fsm.Route)
		return is && slices.Contains(toCome, r.Source)
	})
}

// accompany gives an open group the routes and rules of the document. It reports whether the host has to hear of that.
func (g *group) accompany(at []vipctl.Address) bool {
	want := along(g.def, at)
	if slices.Equal(g.with, want) {
		return false
	}
	leftOver := g.unclaimed(slicesx.Minus(g.with, want)) // the next refresh removes it
	g.dropped, g.with = slicesx.Minus(slices.Concat(g.dropped, leftOver), want), want
	return true
}

// unclaimed leaves out the routes and rules that another group here has by now, because they may pass from one group to another.
func (g *situation) unclaimed(with []core.Companion) []core.Companion {
	if len(with) == 0 {
		return nil
	}
	for _, o := range g.groups.byName {
		if &o.situation != g && (o.open() || o.early.gen != 0) {
			with = slicesx.Minus(with, core.Companions(o.def))
		}
	}
	return with
}
