package groups

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A groupTable indexes the groups by name and iterates over them in a fixed order, so that the same
// events always produce the same effects.
type groupTable struct {
	byName map[string]*group
	sorted []*group      // nil if it must be rebuilt
	chunks []*groupChunk // the sorted slice, split into consecutive runs of groups
	// byAddr maps an address to the groups that may have it on this host. It is nil if it must be
	// rebuilt.
	byAddr map[netip.Addr][]*group
}

// A groupChunk is a run of groups with a cached summary of their lifecycles. A step skips every
// chunk whose summary shows nothing to do, which saves most of the work when there are a thousand
// groups.
type groupChunk struct {
	groups     []*group
	cached     lifecycle
	cacheValid bool // false if a group has changed since the summary was computed
}

const groupsPerChunk = 64

func (t *groupTable) add(g *group) {
	t.byName[g.name] = g
	t.sorted = nil
}

func (t *groupTable) remove(g *group) {
	delete(t.byName, g.name)
	t.sorted = nil
}

// all returns the groups sorted by name, and rebuilds the chunks if necessary.
func (t *groupTable) all() []*group {
	if t.sorted == nil {
		t.sorted = slices.SortedFunc(maps.Values(t.byName), func(a, b *group) int {
			return cmp.Compare(a.def.Name, b.def.Name)
		})
		t.chunks = nil
		for groups := range slices.Chunk(t.sorted, groupsPerChunk) {
			chunk := &groupChunk{groups: groups}
			for _, g := range groups {
				g.lifecycle.chunk = chunk
			}
			t.chunks = append(t.chunks, chunk)
		}
	}
	return t.sorted
}

// summary merges the lifecycle states of the chunk's groups into one. In the result, the dirty and
// advanced flags and isPresent are true if they are for any group, and the due times are the
// earliest of any group.
func (c *groupChunk) summary() *lifecycle {
	if !c.cacheValid {
		c.cached = lifecycle{phase: idle}
		c.cacheValid = true
		for _, g := range c.groups {
			c.cached.dirty = c.cached.dirty || isDirty(g.lifecycle)
			c.cached.advanced = c.cached.advanced || g.lifecycle.advanced
			c.cached.dueAt = core.Earliest(c.cached.dueAt, g.lifecycle.nextDueAt())
			c.cached.routerDueAt = core.Earliest(c.cached.routerDueAt, g.lifecycle.routerDueAt)
			if g.lifecycle.isPresent() {
				c.cached.phase = active
			}
		}
	}
	return &c.cached
}

// forEachMatching calls fn, in order, for each group whose lifecycle satisfies match. That includes
// a group that starts to match during the iteration, if the iteration has not yet passed it.
func (t *groupTable) forEachMatching(match func(*lifecycle) bool, fn func(*group)) {
	t.all()
	for _, chunk := range t.chunks {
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

func isDirty(l *lifecycle) bool     { return l.dirty || l.extendable }
func wasAdvanced(l *lifecycle) bool { return l.advanced }

// nextWakeup returns the earliest instant at which a group is due, or zero if none is.
func (t *groupTable) nextWakeup(now election.Instant) (at election.Instant) {
	t.all()
	for _, chunk := range t.chunks {
		s := chunk.summary()
		at = core.Earliest(at, s.dueAt, s.routerDueAt)
		if s.dirty { // a group needs processing again after its state machine has already run
			at = core.Earliest(at, now)
		}
	}
	return at
}

// allIdle reports whether every group is idle on this host, with no connections remaining from an
// earlier move.
func (t *groupTable) allIdle() bool {
	t.all()
	return !slices.ContainsFunc(t.chunks, func(c *groupChunk) bool { return c.summary().isPresent() })
}
