package groups

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A roster lists the groups of a host by name and in a fixed order, so that the same events always have the same effects.
type roster struct {
	byName map[string]*group
	order  []*group // nil if it has to be made anew
	blocks []*block // of the groups, in the same order
	// sharers has the groups that can have an address on this host. It is nil if that has to be found out anew.
	sharers map[netip.Addr][]*group
}

// A block has some of the groups, and sums up their standings in one. Where nothing in that concerns a step, the step need not look at
// the groups. With a thousand of them that is most of the work.
type block struct {
	groups []*group
	sum    standing
	known  bool // false if a group has changed since the sum was made
}

const inBlock = 64

func (r *roster) add(g *group)    { r.byName[g.name], r.order = g, nil }
func (r *roster) remove(g *group) { delete(r.byName, g.name); r.order = nil }

// all returns the groups in order.
func (r *roster) all() []*group {
	if r.order == nil {
		r.order = slices.SortedFunc(maps.Values(r.byName), func(a, b *group) int { return cmp.Compare(a.def.Name, b.def.Name) })
		r.blocks = nil
		for groups := range slices.Chunk(r.order, inBlock) {
			b := &block{groups: groups}
			for _, g := range groups {
				g.in = b
			}
			r.blocks = append(r.blocks, b)
		}
	}
	return r.order
}

// all returns what the groups of a block have in common: it is touched, has news or is present if one of them is, and is due when the
// first of them is.
func (b *block) all() *standing {
	if !b.known {
		b.sum, b.known = standing{phase: idle}, true
		for _, g := range b.groups {
			b.sum.touched, b.sum.news = b.sum.touched || g.touched, b.sum.news || g.news
			b.sum.due, b.sum.tick = core.First(b.sum.due, g.due), core.First(b.sum.tick, g.tick)
			if g.present() {
				b.sum.phase = active
			}
		}
	}
	return &b.sum
}

// each calls do for all groups of which something is true, in order. That includes a group of which it becomes true meanwhile, if its
// turn is still to come.
func (r *roster) each(is func(*standing) bool, do func(*group)) {
	r.all()
	for _, b := range r.blocks {
		if !is(b.all()) {
			continue
		}
		for _, g := range b.groups {
			if is(g.standing) {
				do(g)
			}
		}
	}
}

func touched(s *standing) bool { return s.touched }
func news(s *standing) bool    { return s.news }

// wake returns when the first group is due, or zero if none is.
func (r *roster) wake(now election.Instant) (at election.Instant) {
	r.all()
	for _, b := range r.blocks {
		s := b.all()
		at = core.First(at, s.due, s.tick)
		if s.touched { // another group has touched it after its turn
			at = core.First(at, now)
		}
	}
	return at
}

// Idle reports whether no group is on the host, on its way there, or being removed.
func (r *roster) Idle() bool {
	r.all()
	return !slices.ContainsFunc(r.blocks, func(b *block) bool { return b.all().present() })
}
