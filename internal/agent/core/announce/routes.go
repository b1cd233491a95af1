package announce

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// Routes announces a group to the BGP routers of a fabric. Routes need no deadline: if one leads to
// a node whose lease has expired, that node's fence drops the traffic.
//
// Routes propagate slowly; each FRR router adds 50 ms. The next owner therefore announces the group
// while the previous owner still holds it. Both routes then exist, and that of the next owner has
// the shorter AS path.
type Routes struct {
	announced  []vipctl.Address
	pathLength int
	since      election.Instant // when this owner first announced its routes
	open       bool

	shortKey        pathKey
	shortPathLength int // AS path length to announce until previous owners' routes have expired
}

// A pathKey holds the inputs from which shortPathLength was computed.
type pathKey struct {
	epoch     uint64
	retention time.Duration // how long routers may keep the route of a previous owner
}

func (r *Routes) announce(v View, trigger Trigger) {
	if !v.Def.UsesBGP() && r.announced == nil {
		return
	}
	switch trigger {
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

// update announces addrs if the routes have changed. If first is set, it announces them regardless,
// marked as the first announcement since this node began serving the group. Once the routes of
// previous owners have expired, the AS path returns to its maximum length, so that the next owner
// can use a shorter one.
func (r *Routes) update(v View, addrs []vipctl.Address, first bool) {
	if r.announced == nil {
		r.since = v.Shared.Now
	}
	retention := max(fsm.StaleRouteTime, v.Shared.RouteRetention+time.Second)
	if key := (pathKey{v.Shared.State.Assignments[v.Def.Name].Epoch, retention}); key != r.shortKey {
		r.shortKey = key
		r.shortPathLength = v.Shared.State.ASPathLength(v.Def.Name, retention)
	}
	pathLength := r.shortPathLength
	if steadyAt := r.since.Add(retention); pathLength < fsm.MaxASPathLength && len(addrs) > 0 {
		if v.Shared.Now < steadyAt {
			v.WakeAt(steadyAt)
		} else {
			pathLength = fsm.MaxASPathLength
		}
	}
	if len(addrs) == 0 {
		pathLength = 0
	}
	if slices.Equal(addrs, r.announced) && pathLength == r.pathLength && !first {
		return
	}
	v.Shared.Emit(core.AnnounceRoutes{Group: v.Def.Name, Addrs: addrs, PathLength: pathLength, First: first})
	r.announced = slices.Clone(addrs)
	r.pathLength = pathLength
}
