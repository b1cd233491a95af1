package vrouter

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A Set holds the virtual routers of one group on this host. In a cluster each has a Gate, which
// can forbid serving the group in favor of an external VRRP router, but never allows serving
// without a lease. With election: vrrp each has a Router, the standard VRRP state machine.
type Set struct {
	Routers  []*VRouter
	Err      string           // human-readable reason why there are no virtual routers
	Cause    vrrpcompat.Cause // cause of the last state change of a Router
	builtFor fsm.Group        // group definition from which Routers was built
	running  bool             // the Routers are started
	// BackoffUntil ends the period in which the group stays Backup after losing a priority tie.
	BackoffUntil     election.Instant
	ExternalAdvertAt election.Instant // when an external router last advertised, or zero
	loggedNoSource   bool             // the state that LogNoSourceChange last logged
}

// A View combines a Set with the node and group state that its virtual routers depend on.
type View struct {
	*Set
	Shared   *core.NodeState
	Ports    *Ports
	Def      *fsm.Group
	Priority vrrpcompat.Priority // priority in the group's adverts
	// Open is true if the fence might be passing the group's traffic. Active is true if the
	// addresses are installed too.
	Open, Active bool
	Group
}

// Log emits a log message tagged with the group's name.
func (v View) Log(l core.LogLevel, msg string, args ...any) {
	v.Shared.Log(l, msg, append([]any{"group", v.Def.Name}, args...)...)
}

// Group is the interface through which virtual routers act on their group. MarkDirty makes the
// current step re-evaluate the group.
type Group interface {
	MarkDirty()
	// ScheduleTick sets when Tick must be called. Zero means never.
	ScheduleTick(at election.Instant)
	// Reannounce repeats the gratuitous ARP and neighbor advertisements for the given addresses.
	// AdvertiseNow sends their VRRP adverts immediately. Resign schedules a priority 0 advert, to
	// be sent once the addresses have been removed.
	Reannounce(at []vipctl.Address)
	AdvertiseNow(at []vipctl.Address)
	Resign(at []vipctl.Address)
	// OnExternalAdvert notifies the group that an external router has begun to advertise the addresses.
	OnExternalAdvert(at []vipctl.Address)
}

// Configure builds the virtual routers for a group with the given settings and addresses, both with
// the kernel's names for their interfaces. Unchanged virtual routers keep their state.
func (v View) Configure(settings fsm.VRRP, addrs []vipctl.Address) {
	old := v.Routers
	prevDef := v.builtFor
	v.Routers = nil
	v.builtFor = *v.Def
	v.Err = ""
	addrs = core.AdvertisedAddrs(*v.Def, addrs)
	virtuals, err := core.VirtualRouters(settings, addrs)
	sameSettings := core.SameVRRP(prevDef.VRRP, v.Def.VRRP) && prevDef.Preempt == v.Def.Preempt
	for _, virtual := range virtuals {
		prev, _ := slicesx.Find(old, func(vr *VRouter) bool {
			return vr.Link == virtual.Link && vr.Family == virtual.Family
		})
		if prev != nil && slices.Equal(prev.Addresses, virtual.Addresses) && sameSettings {
			prev.Addrs = core.RouterAddrs(addrs, virtual)
			v.Routers = append(v.Routers, prev)
			continue
		}
		vr := &VRouter{
			VirtualRouter: virtual,
			CreatedAt:     v.Shared.Now,
			Addrs:         core.RouterAddrs(addrs, virtual),
			Peers:         core.AdvertPeers(v.Def.VRRP, virtual.Family),
		}
		if prev != nil {
			vr.externalRecord = prev.externalRecord
			vr.listenUntil = prev.listenUntil
		}
		if err = v.initRouter(vr, prev); err != nil {
			break
		}
		v.Routers = append(v.Routers, vr)
	}
	if err != nil {
		v.Routers = nil
		v.Err = err.Error()
		v.Log(core.Error, "invalid virtual router configuration; not holding the group", "error", err)
	}
	v.Refresh()
	v.ScheduleTick(v.nextWakeup())
	v.MarkDirty()
}

// initRouter creates the Gate or Router of a new virtual router and passes it the current state of
// this node.
func (v View) initRouter(vr, prev *VRouter) (err error) {
	if !v.Shared.Standalone {
		if vr.Gate, err = v.newGate(vr, prev); err == nil {
			vr.Step(v.Shared.Now, vrrpcompat.SetServing{Yes: v.Active})
		}
		return err
	}
	if vr.Router, err = v.newRouter(vr); err == nil {
		v.syncPriority(vr)
		if v.running {
			v.deliver(vr, vrrpcompat.Startup{})
		}
	}
	return err
}

// Refresh passes the current source addresses to the virtual routers, and the current priority to
// the Routers. A Backup adjusts its timer to the priority, and an Active Router sends it in its
// next advert.
func (v View) Refresh() {
	for _, vr := range v.Routers {
		v.syncSources(vr)
		v.syncPriority(vr)
	}
}

func (v View) syncSources(vr *VRouter) {
	source := map[netip.Addr]netip.Addr{}
	for _, peer := range vr.Peers {
		if v.Ports.down[vr.Link] {
			break
		}
		path := advertPath{vr.Link, vr.Family, peer}
		if _, noSource := v.Ports.noSourceSince[path]; noSource {
			v.startListening(vr) // a host that cannot send adverts can still receive them
		}
		if a, ok := v.Ports.sources[path]; ok {
			source[peer] = a
		}
	}
	if maps.Equal(source, vr.Source) {
		return
	}
	vr.Source = source
	if len(source) == 0 {
		v.deliver(vr, vrrpcompat.LinkDown{})
		return
	}
	v.startListening(vr)
	v.deliver(vr, vrrpcompat.LinkUp{Source: vr.PrimarySource()})
}

// HandleAdvert processes an advert from another host. It ignores the adverts of the cluster's own
// daemons.
func (v View) HandleAdvert(ev core.AdvertReceived) {
	for i, vr := range v.Routers {
		if vr.Link != ev.Link || vr.Family != vrrpcompat.FamilyOf(ev.From) ||
			vr.CheckAdvert(ev.Advert, ev.From, vr.LocalAddrFor(ev.From)) != nil {
			continue
		}
		advert := sentAdvert{From: ev.From.WithZone(""), Priority: ev.Advert.Priority, Interval: ev.Advert.Interval}
		if v.isOwnAdvert(vr, advert) {
			if advert.From == vr.lastExternal.From {
				vr.lastExternal = sentAdvert{} // the member's daemon has replaced the external router
			}
			continue
		}
		v.ExternalAdvertAt = v.Shared.Now
		v.Ports.ClusterSources.recordExternal(v.Shared, advert.From)
		wasSilent := !vr.wasJustActive(v.Shared.Now)
		vr.recordExternalAdvert(v.Shared.Now, advert)
		if advert.Priority == vrrpcompat.PriorityRelease {
			v.shortenListening(vr)
		}
		if wasSilent && advert.Priority != vrrpcompat.PriorityRelease {
			vr.ExternalSeen = true
			v.OnExternalAdvert(vr.Addrs)
		}
		if vr.Router != nil {
			v.deliverToRouter(i, ev)
		} else {
			v.deliver(vr, vrrpcompat.AdvertReceived{
				From:    ev.From,
				Advert:  ev.Advert,
				Self:    vr.LocalAddrFor(ev.From),
				Unheard: v.cannotSendTo(vr, ev.From),
			})
		}
	}
}

// Tick runs the timers that are due in the group's VRRP state machines (each a vrrpcompat.YieldGate
// or Router).
func (v View) Tick() {
	for _, vr := range v.Routers {
		if v.Shared.IsDue(vr.NextWakeup()) {
			v.deliver(vr, vrrpcompat.Tick{})
		}
	}
}

// nextWakeup returns the earliest time at which a virtual router needs a Tick, or zero if none
// does.
func (s *Set) nextWakeup() (at election.Instant) {
	for _, vr := range s.Routers {
		at = core.Earliest(at, vr.NextWakeup())
	}
	return at
}

func (v View) syncPriority(vr *VRouter) {
	if vr.Router != nil && vr.Router.Priority() != v.Priority {
		v.deliver(vr, vrrpcompat.SetPriority{Priority: v.Priority})
		v.MarkDirty()
	}
}

// deliver passes an event to a virtual router and applies the resulting effects.
func (v View) deliver(vr *VRouter, ev vrrpcompat.Event) {
	for _, e := range vr.Step(v.Shared.Now, ev) {
		v.applyEffect(vr, ev, e)
	}
	v.ScheduleTick(v.nextWakeup())
}

// applyEffect carries out an action that a Gate or Router has requested. It ignores Bind and
// Unbind, because the group adds and removes its addresses based on the state of all of its virtual
// routers.
func (v View) applyEffect(vr *VRouter, cause vrrpcompat.Event, e vrrpcompat.Effect) {
	switch e := e.(type) {
	case vrrpcompat.SendAdvert:
		_, isReply := cause.(vrrpcompat.AdvertReceived)
		switch {
		case e.Priority == vrrpcompat.PriorityRelease:
			if v.Open { // send the priority 0 advert only if this host has claimed the VIPs
				v.Resign(vr.Addrs)
			}
		case isReply && v.Active:
			// Only adverts that reply to another router are sent from here; the group sends the
			// periodic ones itself.
			v.AdvertiseNow(vr.Addrs)
		}
	case vrrpcompat.Announce:
		v.Reannounce(vr.Addrs)
	case vrrpcompat.StateChanged:
		v.Cause = e.Cause
		v.MarkDirty()
		v.Log(core.Debug, "virtual router", "link", vr.Link, "family", vr.Family.String(),
			"from", e.From.String(), "to", e.To.String(), "reason", e.Cause.String())
	case vrrpcompat.OwnerConflict:
		if vr.ConflictingOwner != e.From {
			vr.ConflictingOwner = e.From
			v.Log(core.Error, "another VRRP router also claims to be the address owner (priority 255)", "link", vr.Link,
				"router", e.From)
		}
	default:
		v.logGateEffect(vr, e)
	}
}

// BlockReason returns why VRRP prevents this node from holding the group, or "" if it does not. The
// argument free is true if it is already known that no other host uses the VIPs.
func (v View) BlockReason(free bool) string {
	switch {
	case len(v.Routers) == 0 && v.Def.VRRP.ID != 0:
		return nodestatus.ReasonNoRouter
	case v.Shared.Standalone:
		return v.inactiveState()
	case v.Def.VRRP.ID == 0:
		// The group no longer uses VRRP. Any leftover virtual routers are dropped once its
		// interfaces are resolved.
		return ""
	case !free && v.Shared.Now < v.ListenUntil():
		// An external router may hold the VIPs, since no cluster node was seen to hold them.
		return ReasonListening
	case slices.ContainsFunc(v.Routers, func(vr *VRouter) bool { return !vr.Gate.Allows() }):
		return nodestatus.ReasonOutranked
	}
	return ""
}

// AddrsToProbe returns the addresses that need an address conflict probe. It omits those that an
// external router advertises, because VRRP decides who holds them. If there are any such addresses,
// it also omits those that the configuration excludes from adverts.
func (s *Set) AddrsToProbe(def *fsm.Group, addrs []vipctl.Address) []vipctl.Address {
	var advertised []vipctl.Address
	for _, vr := range s.Routers {
		if vr.ExternalSeen {
			advertised = append(advertised, vr.Addrs...)
		}
	}
	if len(advertised) == 0 {
		return addrs
	}
	return slices.DeleteFunc(slicesx.Difference(addrs, advertised), func(p vipctl.Address) bool {
		return def.Specs[p.Prefix.Addr()].Unadvertised
	})
}

// WasExternalJustActive reports whether an external router is Active for any of the group's virtual
// routers, or was so recently that this node would be taking over from it.
func (s *Set) WasExternalJustActive(now election.Instant) bool {
	return slices.ContainsFunc(s.Routers, func(vr *VRouter) bool { return vr.wasJustActive(now) })
}

// ExternalActiveUntil returns until when an external router counts as Active for any of the group's
// virtual routers, unless it advertises again.
func (s *Set) ExternalActiveUntil() (until election.Instant) {
	for _, vr := range s.Routers {
		until = max(until, vr.externalActiveUntil)
	}
	return until
}

// IsExternalActive reports whether an external router of any priority counts as Active.
func (s *Set) IsExternalActive(now election.Instant) bool { return now < s.ExternalActiveUntil() }

// Outranked returns the highest-priority external router that outranks the cluster.
func (s *Set) Outranked() (strongest vrrpcompat.Rival, found bool) {
	for _, vr := range s.Routers {
		if vr.Gate == nil {
			continue
		}
		if rival, ok := vr.Gate.Outranked(); ok && (!found || rival.Priority > strongest.Priority) {
			strongest = rival
			found = true
		}
	}
	return strongest, found
}

// OutrankedProblem describes the external VRRP router that outranks the cluster, or returns "" if
// there is none.
func (s *Set) OutrankedProblem(policy fsm.OutrankedPolicy) string {
	rival, ok := s.Outranked()
	switch {
	case !ok:
		return ""
	case policy == fsm.OutrankedHold:
		return fmt.Sprintf("router %s (priority %d) takes precedence, and two hosts hold the VIP (outranked: hold)",
			rival.From, rival.Priority)
	}
	return fmt.Sprintf("router %s (priority %d) takes precedence", rival.From, rival.Priority)
}
