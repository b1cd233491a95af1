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
	said  []vipctl.Address
	times int
	since election.Instant // when this owner's routes were first said
	open  bool

	of    ranking
	short int // how often this host's AS is in the path until the routes of earlier owners are gone
}

// A ranking is what the length of a path is made of.
type ranking struct {
	epoch uint64
	kept  time.Duration // for so long routers may keep the route of an earlier owner
}

func (r *Routes) announce(v View, m Moment) {
	if !v.Def.Routed() && r.said == nil {
		return
	}
	switch m {
	case Awaits:
		r.say(v, v.Soon(), false)
	case Opens:
		r.say(v, v.Bound, !r.open)
		r.open = true
	case GoesOn:
		r.say(v, v.Here(v.Bound), false)
	case Shuts, IsGone:
		r.open = false
		r.say(v, nil, false)
	}
}

// say announces the addresses, if that is not what was said last. What is said first when the group opens counts as its announcement.
// When the routes of earlier owners are gone, the path becomes as long as it is at rest, so that the next owner can have a shorter one.
func (r *Routes) say(v View, at []vipctl.Address, first bool) {
	if r.said == nil {
		r.since = v.Now
	}
	kept := max(fsm.RouteTime, v.RoutesKept+time.Second)
	if of := (ranking{v.State.Assignments[v.Def.Name].Epoch, kept}); of != r.of {
		r.of, r.short = of, v.State.PathLength(v.Def.Name, kept)
	}
	times := r.short
	if rest := r.since.Add(kept); times < fsm.LongestPath && len(at) > 0 {
		if v.Now < rest {
			v.WakeAt(rest)
		} else {
			times = fsm.LongestPath
		}
	}
	if len(at) == 0 {
		times = 0
	}
	if slices.Equal(at, r.said) && times == r.times && !first {
		return
	}
	v.Do(core.Route{Group: v.Def.Name, At: at, Times: times, First: first})
	r.said, r.times = slices.Clone(at), times
}
