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
	Routers  []*VRouter
	Err      string           // why there are none, for people
	Cause    vrrpcompat.Cause // why a Router changed last
	builtFor fsm.Group        // the definition of the group for which they were made
	running  bool             // the Routers are started
	// Until ListenUntil this node listens for a router outside that is Active already. It is zero if nothing can be heard. After
	// a tie the group does not come back before RestUntil.
	ListenUntil, BackoffUntil election.Instant
	loggedNoSource            string // what people were told about adverts that cannot be sent
}

// A View is a Set with what its virtual routers decide by.
type View struct {
	*Set
	*core.NodeState
	Ports        *Ports
	Def          *fsm.Group
	Priority     vrrpcompat.Priority // what the group's adverts say
	Open, Active bool                // Open: the group's fence may be open. Active: its addresses are on the host too
	Group
}

// Say adds a line about the group to the log.
func (v View) Log(l core.LogLevel, msg string, args ...any) {
	v.NodeState.Log(l, msg, append([]any{"group", v.Def.Name}, args...)...)
}

// A Group has what virtual routers ask of their group.
type Group interface {
	MarkDirty()
	// TickAt says when Tick has to be called. Zero means never.
	ScheduleTick(at election.Instant)
	// Repeat announces the addresses once more. Answer sends their adverts at once. Resign makes the group advertise them with
	// priority 0 when they are gone.
	Reannounce(at []vipctl.Address)
	AdvertiseNow(at []vipctl.Address)
	Resign(at []vipctl.Address)
	// Competes says that a router outside advertises these addresses.
	OnExternalAdvert(at []vipctl.Address)
}

// Take makes the virtual routers for a group whose addresses are on these devices. It keeps those that have not changed.
func (v View) Configure(addrs []vipctl.Address) {
	old, prevDef := v.Routers, v.builtFor
	v.Routers, v.builtFor, v.Err = nil, *v.Def, ""
	addrs = core.AdvertisedAddrs(*v.Def, addrs)
	virtuals, err := core.VirtualRouters(v.Def.VRRP, addrs)
	for _, vr := range virtuals {
		prev, _ := slicesx.Find(old, func(s *VRouter) bool { return s.Link == vr.Link && s.Family == vr.Family })
		if prev != nil && slices.Equal(prev.Addresses, vr.Addresses) && core.SameVRRP(prevDef.VRRP, v.Def.VRRP) && prevDef.Preempt == v.Def.Preempt {
			prev.Addrs = core.RouterAddrs(addrs, vr)
			v.Routers = append(v.Routers, prev)
			continue
		}
		s := &VRouter{VirtualRouter: vr, CreatedAt: v.Now, Addrs: core.RouterAddrs(addrs, vr), Peers: core.AdvertPeers(v.Def.VRRP, vr.Family)}
		if prev != nil {
			s.ExternalSeen = prev.ExternalSeen
		}
		if err = v.initRouter(s, prev); err != nil {
			break
		}
		v.Routers = append(v.Routers, s)
	}
	if err != nil {
		v.Routers, v.Err = nil, err.Error()
		v.Log(core.Error, "the group cannot be a virtual router, and is not held", "error", err)
	}
	v.Refresh()
	v.ScheduleTick(v.nextWakeup())
	v.MarkDirty()
}

// begin gives a new virtual router its Gate or Router, and tells that what this node is doing.
func (v View) initRouter(s, prev *VRouter) (err error) {
	if !v.Unfenced {
		if s.Gate, err = v.newGate(s, prev); err == nil {
			s.Step(v.Now, vrrpcompat.Insiders{From: v.Ports.clusterSources})
			s.Step(v.Now, vrrpcompat.Speaking{Yes: v.Active})
		}
		return err
	}
	if s.Router, err = v.newRouter(s); err == nil {
		v.syncPriority(s)
		if v.running {
			v.deliver(s, vrrpcompat.Startup{})
		}
	}
	return err
}

// Adapt tells the virtual routers from which addresses they can send adverts now, and Routers their present priority. A Backup adapts its
// timer to that, and an Active Router states it in its next advert.
func (v View) Refresh() {
	for _, s := range v.Routers {
		v.syncSources(s)
		v.syncPriority(s)
	}
}

func (v View) syncSources(s *VRouter) {
	source := map[netip.Addr]netip.Addr{}
	for _, peer := range s.Peers {
		if v.Ports.down[s.Link] {
			break
		}
		path := advertPath{s.Link, s.Family, peer}
		if _, noSource := v.Ports.noSourceSince[path]; noSource {
			v.startListening() // a host that cannot send adverts there still hears them
		}
		if a, ok := v.Ports.sources[path]; ok {
			source[peer] = a
		}
	}
	if maps.Equal(source, s.Source) {
		return
	}
	s.Source = source
	if len(source) == 0 {
		v.deliver(s, vrrpcompat.LinkDown{})
		return
	}
	v.startListening()
	v.deliver(s, vrrpcompat.LinkUp{Source: s.PrimarySource()})
}

// listen begins to listen for a router outside that is Active already. Before that, nothing could be heard.
func (v View) startListening() {
	if v.ListenUntil == 0 {
		v.ListenUntil = v.Now.Add(ListenDuration(v.Def.VRRP.Interval))
	}
}

// Heard takes an advert of another router.
func (v View) HandleAdvert(ev core.AdvertReceived) {
	for i, s := range v.Routers {
		if s.Link != ev.Link || s.Family != vrrpcompat.FamilyOf(ev.From) || s.Refuse(ev.Advert, ev.From, s.LocalAddrFor(ev.From)) != nil {
			continue
		}
		if !s.ExternalSeen && ev.Advert.Priority != vrrpcompat.Release && !slices.Contains(v.Ports.clusterSources, ev.From.WithZone("")) {
			s.ExternalSeen = true
			v.OnExternalAdvert(s.Addrs)
		}
		if s.Router != nil {
			v.deliverToRouter(i, ev)
		} else {
			v.deliver(s, vrrpcompat.Received{From: ev.From, Advert: ev.Advert, Self: s.LocalAddrFor(ev.From), Unheard: v.cannotSendTo(s, ev.From)})
		}
	}
}

// Tick gives every Gate and Router its time.
func (v View) Tick() {
	for _, s := range v.Routers {
		if v.IsDue(s.NextWakeup()) {
			v.deliver(s, vrrpcompat.Tick{})
		}
	}
}

// wake returns when the next Tick is due for one of them, or zero if none is.
func (r *Set) nextWakeup() (at election.Instant) {
	for _, s := range r.Routers {
		at = core.Earliest(at, s.NextWakeup())
	}
	return at
}

func (v View) syncPriority(s *VRouter) {
	if s.Router != nil && s.Router.Priority() != v.Priority {
		v.deliver(s, vrrpcompat.SetPriority{Priority: v.Priority})
		v.MarkDirty()
	}
}

// play tells the virtual router what happened, and does what follows.
func (v View) deliver(s *VRouter, ev vrrpcompat.Event) {
	for _, e := range s.Step(v.Now, ev) {
		v.applyEffect(s, ev, e)
	}
	v.ScheduleTick(v.nextWakeup())
}

// carryOut does what a Gate or Router says. It ignores Bind and Unbind, because the group decides about these by all of its
// virtual routers.
func (v View) applyEffect(s *VRouter, cause vrrpcompat.Event, e vrrpcompat.Effect) {
	switch e := e.(type) {
	case vrrpcompat.Send:
		_, isReply := cause.(vrrpcompat.Received)
		switch {
		case e.Priority == vrrpcompat.Release:
			if v.Open { // else nothing was claimed
				v.Resign(s.Addrs)
			}
		case isReply && v.Active: // the group itself sends the regular adverts
			v.AdvertiseNow(s.Addrs)
		}
	case vrrpcompat.Announce:
		v.Reannounce(s.Addrs)
	case vrrpcompat.Changed:
		v.Cause = e.Cause
		v.MarkDirty()
		v.Log(core.Debug, "virtual router", "link", s.Link, "family", s.Family.String(),
			"from", e.From.String(), "to", e.To.String(), "reason", e.Cause.String())
	case vrrpcompat.OwnerConflict:
		if s.ConflictingOwner != e.From {
			s.ConflictingOwner = e.From
			v.Log(core.Error, "another router claims to own the addresses too (priority 255)", "link", s.Link, "router", e.From)
		}
	default:
		v.logGateEffect(s, e)
	}
}

// Forbid returns the reason why the routers that are heard do not let this node hold the group, or an empty text if they do. free
// means that no other host has the addresses.
func (v View) BlockReason(free bool) string {
	switch {
	case len(v.Routers) == 0 && v.Def.VRRP.ID != 0:
		return core.ReasonNoRouter
	case v.Unfenced:
		return v.inactiveState()
	case v.Def.VRRP.ID == 0: // the group had virtual routers before, which go when its devices are found
		return ""
	case !free && v.Now < v.ListenUntil: // no node of the cluster was seen to hold the group
		return "listening"
	case slices.ContainsFunc(v.Routers, func(s *VRouter) bool { return !s.Gate.Allows() }):
		return "outranked"
	}
	return ""
}

// Unasked returns the addresses for which the LAN has to be asked whether another host has them. It leaves out those that a
// router outside advertises, because VRRP's rules decide about them. Then it also leaves out those that adverts never list.
func (r *Set) AddrsToProbe(def *fsm.Group, addrs []vipctl.Address) []vipctl.Address {
	var advertised []vipctl.Address
	for _, s := range r.Routers {
		if s.ExternalSeen {
			advertised = append(advertised, s.Addrs...)
		}
	}
	if len(advertised) == 0 {
		return addrs
	}
	return slices.DeleteFunc(slicesx.Difference(addrs, advertised), func(p vipctl.Address) bool { return def.Specs[p.Prefix.Addr()].Unadvertised })
}

// Outranked returns the strongest router outside that has a better claim than the cluster.
func (r *Set) Outranked() (strongest vrrpcompat.Rival, found bool) {
	for _, s := range r.Routers {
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
