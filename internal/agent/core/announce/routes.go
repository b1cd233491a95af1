package announce

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// Routes announce a group to the routers of a fabric. There is no deadline for what they say: where a route leads to a node whose
// lease is over, the fence drops everything.
//
// Routers take their time to pass a route on: each one of FRR 50 ms. So the next owner announces the group while the last one still
// has it. Both are announced then, and the path of the next one is shorter.
type Routes struct {
	announced  []vipctl.Address
	pathLength int
	since      election.Instant // when this owner's routes were first said
	open       bool

	shortKey        pathKey
	shortPathLength int // how often this host's AS is in the path until the routes of earlier owners are gone
}

// A ranking is what the length of a path is made of.
type pathKey struct {
	epoch     uint64
	retention time.Duration // for so long routers may keep the route of an earlier owner
}

func (r *Routes) announce(v View, m Trigger) {
	if !v.Def.Routed() && r.announced == nil {
		return
	}
	switch m {
	case OnPending:
		r.update(v, v.UpcomingAddrs(), false)
	case OnFenceOpened:
		r.update(v, v.Bound, !r.open)
		r.open = true
	case OnTick:
		r.update(v, v.FilterPresent(v.Bound), false)
	case OnFenceClosed, OnRemoved:
		r.open = false
		r.update(v, nil, false)
	}
}

// say announces the addresses, if that is not what was said last. What is said first when the group opens counts as its announcement.
// When the routes of earlier owners are gone, the path becomes as long as it is at rest, so that the next owner can have a shorter one.
func (r *Routes) update(v View, addrs []vipctl.Address, first bool) {
	if r.announced == nil {
		r.since = v.Now
	}
	retention := max(fsm.RouteTime, v.RouteRetention+time.Second)
	if key := (pathKey{v.State.Assignments[v.Def.Name].Epoch, retention}); key != r.shortKey {
		r.shortKey, r.shortPathLength = key, v.State.PathLength(v.Def.Name, retention)
	}
	pathLength := r.shortPathLength
	if steadyAt := r.since.Add(retention); pathLength < fsm.LongestPath && len(addrs) > 0 {
		if v.Now < steadyAt {
			v.WakeAt(steadyAt)
		} else {
			pathLength = fsm.LongestPath
		}
	}
	if len(addrs) == 0 {
		pathLength = 0
	}
	if slices.Equal(addrs, r.announced) && pathLength == r.pathLength && !first {
		return
	}
	v.Emit(core.AnnounceRoutes{Group: v.Def.Name, Addrs: addrs, PathLength: pathLength, First: first})
	r.announced, r.pathLength = slices.Clone(addrs), pathLength
}
