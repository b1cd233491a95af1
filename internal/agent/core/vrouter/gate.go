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

// newGate returns the gate for the virtual router vr, which replaces prev. A gate decides whether
// VRRP routers outside the cluster allow this node to serve the group. If such a router outranked
// prev, the new gate listens for adverts before it allows that.
func (v View) newGate(vr, prev *VRouter) (*vrrpcompat.YieldGate, error) {
	cfg := vrrpcompat.YieldGateConfig{
		Virtual:   vr.VirtualRouter.VirtualRouter,
		Priority:  vrrpcompat.Priority(v.Def.VRRP.Priority),
		Outranked: vrrpcompat.PolicyYield,
	}
	if v.Def.VRRP.Outranked == fsm.OutrankedHold {
		cfg.Outranked = vrrpcompat.PolicyHold
	}
	if prev != nil {
		if _, outranked := prev.Gate.Outranked(); outranked {
			cfg.Listen = NextAdvertWait(v.Def.VRRP.Interval)
		}
	}
	return vrrpcompat.NewYieldGate(v.Shared.Now, cfg)
}

// logGateEffect logs that an external VRRP router has begun or ceased to outrank this node. The
// group acts on the change through BlockReason, and the next renewal reports it to the other nodes.
func (v View) logGateEffect(vr *VRouter, e vrrpcompat.Effect) {
	switch e := e.(type) {
	case vrrpcompat.Yield:
		if e.To.From.IsValid() {
			v.Log(core.Warn, "a VRRP router outside the cluster takes precedence; yielding the group",
				"link", vr.Link, "router", e.To.From, "priority", uint8(e.To.Priority))
		}
	case vrrpcompat.Resume:
		v.Log(core.Info, "no VRRP router outside the cluster takes precedence any more", "link", vr.Link)
	case vrrpcompat.OutrankedAlarm:
		v.Log(core.Error, "a VRRP router outside the cluster takes precedence, but the group is still held "+
			"(outranked: hold): two hosts hold the VIP",
			"link", vr.Link, "router", e.Of.From, "priority", uint8(e.Of.Priority))
	case vrrpcompat.OutrankedAlarmCleared:
		v.Log(core.Info, "the VRRP router outside the cluster that took precedence is gone", "link", vr.Link)
	default:
		return
	}
	v.MarkDirty()
	v.Shared.RenewSoon()
}

// NotifyGates passes an event, such as that this node has started sending the group's adverts, to
// the vrrpcompat.YieldGate of each virtual router.
func (v View) NotifyGates(ev vrrpcompat.Event) {
	for _, vr := range v.Routers {
		if vr.Gate != nil {
			v.deliver(vr, ev)
		}
	}
}

// An owner without an address of its own on a virtual router's interface cannot send adverts there.
// An external backup would then take over, and two hosts would serve the VIPs. The group therefore
// moves to a node that can send adverts (see groups/ownaddress.go). If no node can, the owner keeps
// the group, because there may be no external router at all. It then yields to any Active external
// router, because that router cannot receive its adverts (see cannotSendTo).

// cannotSendTo reports whether this node cannot send adverts to a router that it receives adverts
// from. That router stays Active, and so outranks this node regardless of its priority.
func (v View) cannotSendTo(vr *VRouter, from netip.Addr) bool {
	to := vr.Peers[0] // the zero address if adverts are multicast
	if to.IsValid() {
		to = from.WithZone("")
	}
	return v.Ports.lacksSource(v.Shared.Now, vr, to)
}

// NoSourceProblem describes the virtual routers that cannot send adverts to any peer. It returns ""
// if there are none or if that is irrelevant for the group.
func (v View) NoSourceProblem() string {
	// Without a cluster (election: vrrp) there is nothing to report here: a Router that cannot send
	// already shows that by being in the VRRP state Initialize.
	if v.Shared.Standalone || v.Def.VRRP.ID == 0 {
		return ""
	}
	var where []string
	for _, vr := range v.Routers {
		hasSource := func(peer netip.Addr) bool { return !v.Ports.lacksSource(v.Shared.Now, vr, peer) }
		if !slices.ContainsFunc(vr.Peers, hasSource) {
			where = append(where, fmt.Sprintf("%s on %s", vr.Family, vr.Link))
		}
	}
	if len(where) == 0 {
		return ""
	}
	return fmt.Sprintf("cannot send VRRP adverts for %s: the interface has no source address, so routers outside "+
		"the cluster would take over", strings.Join(where, " and "))
}

// LogNoSourceChange logs once when the group's adverts can no longer be sent, and once when they
// can be sent again.
func (v View) LogNoSourceChange() {
	problem := v.NoSourceProblem()
	lacksSource := problem != ""
	if lacksSource == v.loggedNoSource {
		return
	}
	if lacksSource {
		v.Log(core.Warn, problem, "advice", "configure a permanent address on the interface")
	} else {
		v.Log(core.Info, "VRRP adverts can be sent again")
	}
	v.loggedNoSource = lacksSource
	v.MarkDirty()
	v.Shared.RenewSoon()
}
