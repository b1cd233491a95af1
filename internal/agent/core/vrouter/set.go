package vrouter

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A Set has all virtual routers of a group on this host. In a cluster each has a Gate, which can only narrow what the lease
// allows. With election: vrrp each has a Router.
type Set struct {
	All    []*VRouter
	Err    string           // why there are none, for people
	Cause  vrrpcompat.Cause // why a Router changed last
	made   fsm.Group        // the definition of the group for which they were made
	called bool             // the Routers are started
	// Until ListenUntil this node listens for a router outside that is Active already. It is zero if nothing can be heard. After
	// a tie the group does not come back before RestUntil.
	ListenUntil, RestUntil election.Instant
	muteSaid               string // what people were told about adverts that cannot be sent
}

// A View is a Set with what its virtual routers decide by.
type View struct {
	*Set
	*core.Scene
	Ports        *Ports
	Def          *fsm.Group
	Priority     vrrpcompat.Priority // what the group's adverts say
	Open, Active bool                // Open: the group's fence may be open. Active: its addresses are on the host too
	Group
}

// Say adds a line about the group to the log.
func (v View) Say(l core.Level, text string, args ...any) {
	v.Scene.Say(l, text, append([]any{"group", v.Def.Name}, args...)...)
}

// A Group has what virtual routers ask of their group.
type Group interface {
	Touch()
	// TickAt says when Tick has to be called. Zero means never.
	TickAt(at election.Instant)
	// Repeat announces the addresses once more. Answer sends their adverts at once. Resign makes the group advertise them with
	// priority 0 when they are gone.
	Repeat(at []vipctl.Address)
	Answer(at []vipctl.Address)
	Resign(at []vipctl.Address)
	// Competes says that a router outside advertises these addresses.
	Competes(at []vipctl.Address)
}

// Take makes the virtual routers for a group whose addresses are on these devices. It keeps those that have not changed.
func (v View) Take(at []vipctl.Address) {
	old, was := v.All, v.made
	v.All, v.made, v.Err = nil, *v.Def, ""
	at = core.Advertised(*v.Def, at)
	virtuals, err := core.Virtuals(v.Def.VRRP, at)
	for _, one := range virtuals {
		before, _ := slicesx.Find(old, func(s *VRouter) bool { return s.Link == one.Link && s.Family == one.Family })
		if before != nil && slices.Equal(before.Addresses, one.Addresses) && core.SameVRRP(was.VRRP, v.Def.VRRP) && was.Preempt == v.Def.Preempt {
			before.At = core.AddressesOf(at, one)
			v.All = append(v.All, before)
			continue
		}
		s := &VRouter{Virtual: one, Made: v.Now, At: core.AddressesOf(at, one), Peers: core.PeersOf(v.Def.VRRP, one.Family)}
		if before != nil {
			s.Heard = before.Heard
		}
		if err = v.begin(s, before); err != nil {
			break
		}
		v.All = append(v.All, s)
	}
	if err != nil {
		v.All, v.Err = nil, err.Error()
		v.Say(core.Error, "the group cannot be a virtual router, and is not held", "error", err)
	}
	v.Adapt()
	v.TickAt(v.wake())
	v.Touch()
}

// begin gives a new virtual router its Gate or Router, and tells that what this node is doing.
func (v View) begin(s, before *VRouter) (err error) {
	if !v.Unfenced {
		if s.Gate, err = v.newGate(s, before); err == nil {
			s.Step(v.Now, vrrpcompat.Insiders{From: v.Ports.insiders})
			s.Step(v.Now, vrrpcompat.Speaking{Yes: v.Active})
		}
		return err
	}
	if s.Router, err = v.newRouter(s); err == nil {
		v.weigh(s)
		if v.called {
			v.play(s, vrrpcompat.Startup{})
		}
	}
	return err
}

// Adapt tells the virtual routers from which addresses they can send adverts now, and Routers their present priority. A Backup adapts its
// timer to that, and an Active Router states it in its next advert.
func (v View) Adapt() {
	for _, s := range v.All {
		v.supply(s)
		v.weigh(s)
	}
}

func (v View) supply(s *VRouter) {
	source := map[netip.Addr]netip.Addr{}
	for _, peer := range s.Peers {
		if v.Ports.down[s.Link] {
			break
		}
		at := route{s.Link, s.Family, peer}
		if _, mute := v.Ports.mute[at]; mute {
			v.listen() // a host that cannot send adverts there still hears them
		}
		if a, ok := v.Ports.from[at]; ok {
			source[peer] = a
		}
	}
	if maps.Equal(source, s.Source) {
		return
	}
	s.Source = source
	if len(source) == 0 {
		v.play(s, vrrpcompat.LinkDown{})
		return
	}
	v.listen()
	v.play(s, vrrpcompat.LinkUp{Source: s.Shown()})
}

// listen begins to listen for a router outside that is Active already. Before that, nothing could be heard.
func (v View) listen() {
	if v.ListenUntil == 0 {
		v.ListenUntil = v.Now.Add(ListenFor(v.Def.VRRP.Interval))
	}
}

// Heard takes an advert of another router.
func (v View) Heard(ev core.AdvertHeard) {
	for i, s := range v.All {
		if s.Link != ev.Link || s.Family != vrrpcompat.FamilyOf(ev.From) || s.Refuse(ev.Advert, ev.From, s.Self(ev.From)) != nil {
			continue
		}
		if !s.Heard && ev.Advert.Priority != vrrpcompat.Release && !slices.Contains(v.Ports.insiders, ev.From.WithZone("")) {
			s.Heard = true
			v.Competes(s.At)
		}
		if s.Router != nil {
			v.contend(i, ev)
		} else {
			v.play(s, vrrpcompat.Received{From: ev.From, Advert: ev.Advert, Self: s.Self(ev.From), Unheard: v.unheard(s, ev.From)})
		}
	}
}

// Tick gives every Gate and Router its time.
func (v View) Tick() {
	for _, s := range v.All {
		if v.Due(s.Wake()) {
			v.play(s, vrrpcompat.Tick{})
		}
	}
}

// wake returns when the next Tick is due for one of them, or zero if none is.
func (r *Set) wake() (at election.Instant) {
	for _, s := range r.All {
		at = core.First(at, s.Wake())
	}
	return at
}

func (v View) weigh(s *VRouter) {
	if s.Router != nil && s.Router.Priority() != v.Priority {
		v.play(s, vrrpcompat.SetPriority{Priority: v.Priority})
		v.Touch()
	}
}

// play tells the virtual router what happened, and does what follows.
func (v View) play(s *VRouter, ev vrrpcompat.Event) {
	for _, e := range s.Step(v.Now, ev) {
		v.carryOut(s, ev, e)
	}
	v.TickAt(v.wake())
}

// carryOut does what a Gate or Router says. It ignores Bind and Unbind, because the group decides about these by all of its
// virtual routers.
func (v View) carryOut(s *VRouter, because vrrpcompat.Event, e vrrpcompat.Effect) {
	switch e := e.(type) {
	case vrrpcompat.Send:
		_, answer := because.(vrrpcompat.Received)
		switch {
		case e.Priority == vrrpcompat.Release:
			if v.Open { // else nothing was claimed
				v.Resign(s.At)
			}
		case answer && v.Active: // the group itself sends the regular adverts
			v.Answer(s.At)
		}
	case vrrpcompat.Announce:
		v.Repeat(s.At)
	case vrrpcompat.Changed:
		v.Cause = e.Cause
		v.Touch()
		v.Say(core.Debug, "virtual router", "link", s.Link, "family", s.Family.String(),
			"from", e.From.String(), "to", e.To.String(), "reason", e.Cause.String())
	case vrrpcompat.OwnerConflict:
		if s.Owner != e.From {
			s.Owner = e.From
			v.Say(core.Error, "another router claims to own the addresses too (priority 255)", "link", s.Link, "router", e.From)
		}
	default:
		v.gateSaid(s, e)
	}
}

// Forbid returns the reason why the routers that are heard do not let this node hold the group, or an empty text if they do. free
// means that no other host has the addresses.
func (v View) Forbid(free bool) string {
	switch {
	case len(v.All) == 0 && v.Def.VRRP.ID != 0:
		return core.ReasonNoRouter
	case v.Unfenced:
		return v.notActive()
	case v.Def.VRRP.ID == 0: // the group had virtual routers before, which go when its devices are found
		return ""
	case !free && v.Now < v.ListenUntil: // no node of the cluster was seen to hold the group
		return "listening"
	case slices.ContainsFunc(v.All, func(s *VRouter) bool { return !s.Gate.Allows() }):
		return "outranked"
	}
	return ""
}

// Unasked returns the addresses for which the LAN has to be asked whether another host has them. It leaves out those that a
// router outside advertises, because VRRP's rules decide about them. Then it also leaves out those that adverts never list.
func (r *Set) Unasked(def *fsm.Group, at []vipctl.Address) []vipctl.Address {
	var spoken []vipctl.Address
	for _, s := range r.All {
		if s.Heard {
			spoken = append(spoken, s.At...)
		}
	}
	if len(spoken) == 0 {
		return at
	}
	return slices.DeleteFunc(slicesx.Minus(at, spoken), func(p vipctl.Address) bool { return def.Specs[p.Prefix.Addr()].Unadvertised })
}

// Outranked returns the strongest router outside that has a better claim than the cluster.
func (r *Set) Outranked() (strongest vrrpcompat.Rival, found bool) {
	for _, s := range r.All {
		if s.Gate == nil {
			continue
		}
		if rival, ok := s.Gate.Outranked(); ok && (!found || rival.Priority > strongest.Priority) {
			strongest, found = rival, true
		}
	}
	return strongest, found
}

// OutrankedProblem tells people about that router. It is empty if there is none.
func (r *Set) OutrankedProblem(policy fsm.Outranked) string {
	rival, ok := r.Outranked()
	switch {
	case !ok:
		return ""
	case policy == fsm.OutrankedHold:
		return fmt.Sprintf("router %s (priority %d) has the better claim, and two hosts answer (outranked: hold)", rival.From, rival.Priority)
	}
	return fmt.Sprintf("router %s (priority %d) has the better claim", rival.From, rival.Priority)
}
