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
type groupTable struct {
	byName map[string]*group
	sorted []*group      // nil if it has to be made anew
	chunks []*groupChunk // of the groups, in the same order
	// sharers has the groups that can have an address on this host. It is nil if that has to be found out anew.
	byAddr map[netip.Addr][]*group
}

// A block has some of the groups, and sums up their standings in one. Where nothing in that concerns a step, the step need not look at
// the groups. With a thousand of them that is most of the work.
type groupChunk struct {
	groups     []*group
	cached     lifecycle
	cacheValid bool // false if a group has changed since the sum was made
}

const groupsPerChunk = 64

func (r *groupTable) add(g *group)    { r.byName[g.name], r.sorted = g, nil }
func (r *groupTable) remove(g *group) { delete(r.byName, g.name); r.sorted = nil }

// all returns the groups in order.
func (r *groupTable) all() []*group {
	if r.sorted == nil {
		r.sorted = slices.SortedFunc(maps.Values(r.byName), func(a, chunk *group) int { return cmp.Compare(a.def.Name, chunk.def.Name) })
		r.chunks = nil
		for groups := range slices.Chunk(r.sorted, groupsPerChunk) {
			chunk := &groupChunk{groups: groups}
			for _, g := range groups {
				g.chunk = chunk
			}
			r.chunks = append(r.chunks, chunk)
		}
	}
	return r.sorted
}

// all returns what the groups of a block have in common: it is touched, has news or is present if one of them is, and is due when the
// first of them is.
func (c *groupChunk) summary() *lifecycle {
	if !c.cacheValid {
		c.cached, c.cacheValid = lifecycle{phase: idle}, true
		for _, g := range c.groups {
			c.cached.dirty, c.cached.advanced = c.cached.dirty || g.dirty, c.cached.advanced || g.advanced
			c.cached.dueAt, c.cached.routerDueAt = core.Earliest(c.cached.dueAt, g.dueAt), core.Earliest(c.cached.routerDueAt, g.routerDueAt)
			if g.isPresent() {
				c.cached.phase = active
			}
		}
	}
	return &c.cached
}

// each calls do for all groups of which something is true, in order. That includes a group of which it becomes true meanwhile, if its
// turn is still to come.
func (r *groupTable) forEachMatching(match func(*lifecycle) bool, fn func(*group)) {
	r.all()
	for _, chunk := range r.chunks {
		if !match(chunk.summary()) {
			continue
		}
		for _, g := range chunk.groups {
			if match(g.lifecycle) {
				fn(g)
			}
		}
	}
}

func isDirty(s *lifecycle) bool     { return s.dirty }
func wasAdvanced(s *lifecycle) bool { return s.advanced }

// wake returns when the first group is due, or zero if none is.
func (r *groupTable) nextWakeup(now election.Instant) (at election.Instant) {
	r.all()
	for _, chunk := range r.chunks {
		s := chunk.summary()
		at = core.Earliest(at, s.dueAt, s.routerDueAt)
		if s.dirty { // another group has touched it after its turn
			at = core.Earliest(at, now)
		}
	}
	return at
}

// Idle reports whether no group is on the host, on its way there, or being removed.
func (r *groupTable) AllGroupsIdle() bool {
	r.all()
	return !slices.ContainsFunc(r.chunks, func(b *groupChunk) bool { return b.summary().isPresent() })
}
