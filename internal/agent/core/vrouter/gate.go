package vrouter

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// newGate returns the gate of a virtual router that replaces the one in before. If a router outside outranked that one, the new
// gate listens before it allows anything.
func (v View) newGate(s, prev *VRouter) (*vrrpcompat.Gate, error) {
	cfg := vrrpcompat.GateConfig{Virtual: s.VirtualRouter.Virtual, Priority: vrrpcompat.Priority(v.Def.VRRP.Priority), Outranked: vrrpcompat.PolicyYield}
	if v.Def.VRRP.Outranked == fsm.OutrankedHold {
		cfg.Outranked = vrrpcompat.PolicyHold
	}
	if prev != nil {
		if _, outranked := prev.Gate.Outranked(); outranked {
			cfg.Listen = ListenDuration(v.Def.VRRP.Interval)
		}
	}
	return vrrpcompat.NewGate(v.Now, cfg)
}

// gateSaid tells people what a gate found. Forbid has what follows from it for the group, and the next renewal tells the other
// nodes.
func (v View) logGateEffect(s *VRouter, e vrrpcompat.Effect) {
	switch e := e.(type) {
	case vrrpcompat.Yield:
		if e.To.From.IsValid() {
			v.Log(core.Warn, "a router outside the cluster has the better claim: the group yields to it",
				"link", s.Link, "router", e.To.From, "priority", uint8(e.To.Priority))
		}
	case vrrpcompat.Resume:
		v.Log(core.Info, "no router outside the cluster has the better claim any more", "link", s.Link)
	case vrrpcompat.Alarm:
		v.Log(core.Error, "a router outside the cluster has the better claim, and the group is held all the same (outranked: hold): "+
			"two hosts answer", "link", s.Link, "router", e.Of.From, "priority", uint8(e.Of.Priority))
	case vrrpcompat.AlarmOver:
		v.Log(core.Info, "the router outside the cluster that had the better claim is gone", "link", s.Link)
	default:
		return
	}
	v.MarkDirty()
	v.RenewSoon()
}

// Tell passes an event to all gates, such as whether this node sends the group's adverts.
func (v View) NotifyGates(ev vrrpcompat.Event) {
	for _, s := range v.Routers {
		if s.Gate != nil {
			v.deliver(s, ev)
		}
	}
}

// An owner that has no address of its own on a virtual router's device cannot send adverts there. A backup outside hears nobody
// and takes over, and then two hosts answer. So the group goes to a node that can send adverts (HandsOn). If no node can, the
// owner keeps the group, because there may be no router outside at all. But then it gives way to any router outside that is heard
// to be Active, because that one cannot hear this node (unheard).

// unheard reports whether another router cannot hear this one, although this one hears it. Then the other router stays Active,
// and has the better claim whatever its priority is.
func (v View) cannotSendTo(s *VRouter, from netip.Addr) bool {
	to := s.Peers[0] // the group
	if to.IsValid() {
		to = from.WithZone("")
	}
	return v.Ports.lacksSource(v.Now, s, to)
}

// MuteProblem tells people for which virtual routers no advert can be sent to anybody. It is empty if there are none, or if that
// does not matter.
func (v View) NoSourceProblem() string {
	if v.Unfenced || v.Def.VRRP.ID == 0 { // a Router that can send nothing is in Initialize
		return ""
	}
	var where []string
	for _, s := range v.Routers {
		if !slices.ContainsFunc(s.Peers, func(peer netip.Addr) bool { return !v.Ports.lacksSource(v.Now, s, peer) }) {
			where = append(where, fmt.Sprintf("%s on %s", s.Family, s.Link))
		}
	}
	if len(where) == 0 {
		return ""
	}
	return fmt.Sprintf("no VRRP advert can be sent for %s: this host has no address of its own there to send from, "+
		"and routers outside would take over", strings.Join(where, " and "))
}

// TellMute tells people once when a group's adverts cannot be sent, and once when they can be sent again.
func (v View) LogNoSourceChange() {
	problem := v.NoSourceProblem()
	if problem == v.loggedNoSource {
		return
	}
	if problem != "" {
		v.Log(core.Warn, problem, "advice", "give the device an address of its own")
	} else {
		v.Log(core.Info, "VRRP adverts can be sent again")
	}
	v.loggedNoSource = problem
	v.MarkDirty()
	v.RenewSoon()
}

// HandsOn reports whether another node should have the group because this one cannot send adverts. The others are told so like a
// failing check (election.UnfitCheck), and the owner goes on serving until another node is named.
//
// An owner says so only as long as another node could take the group. If all nodes said so, a group with when_all_fail: release
// would be released, although there may be no router outside that needs the adverts. For the same reason any node may get a group
// that has no owner.
func (v View) ShouldHandOff() bool {
	if v.NoSourceProblem() == "" {
		return false
	}
	switch owner := v.GroupOwner(v.Def.Name); {
	case owner.IsZero():
		return false
	case owner != v.Self.ID:
		return true
	}
	return v.AnyOtherNode(func(n fsm.Node) bool { return v.CanTakeOver(*v.Def, n) })
}
