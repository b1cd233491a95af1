package vrouter

import (
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// With "election: vrrp", a group can have several VRRP state machines (Routers) but moves as a
// whole: it is served only while all of them are Active (RFC 9568, section 6.4). A Router whose
// timer fires before the others is Active internally but sends nothing. When one Router loses to
// another host and falls back to Backup, the others advertise priority 0, so that the winner takes
// them over too, and restart as Backup.

func (v View) newRouter(vr *VRouter) (*vrrpcompat.Router, error) {
	return vrrpcompat.NewRouter(vrrpcompat.RouterConfig{
		Virtual:      vr.VirtualRouter.VirtualRouter,
		Priority:     vrrpcompat.Priority(v.Def.VRRP.Priority),
		Preempt:      v.Def.Preempt.Yes,
		PreemptDelay: v.Def.Preempt.Delay,
		Accept:       true,
	})
}

// SetRunning starts or stops the Routers, according to whether this host can hold the group.
func (v View) SetRunning(running bool) {
	if v.running == running {
		return
	}
	v.running = running
	for _, vr := range v.Routers {
		switch {
		case vr.Router == nil:
		case running:
			v.deliver(vr, vrrpcompat.Startup{})
		default:
			v.deliver(vr, vrrpcompat.Shutdown{})
		}
	}
}

// inactiveState returns the state of the first Router that is not Active. If all are Active it
// returns "", or "backup" while the group is backing off after losing a priority tie.
func (v View) inactiveState() string {
	for _, vr := range v.Routers {
		if state := vr.Router.State(); state != vrrpcompat.Active {
			return strings.ToLower(state.String())
		}
	}
	if v.Shared.Now < v.BackoffUntil {
		return "backup"
	}
	return ""
}

// deliverToRouter passes another router's advert to the Router at index i.
func (v View) deliverToRouter(i int, ev core.AdvertReceived) {
	vr := v.Routers[i]
	was := vr.Router.State()
	if was == vrrpcompat.Active && !v.Open && !v.Def.Preempt.Yes && vr.Router.Priority() != vrrpcompat.PriorityOwner {
		// This Router is Active only internally: it sends no adverts until the group's other
		// Routers are Active too. It must therefore not preempt a router that is already
		// advertising.
		v.restart(vr)
	}
	v.deliver(vr, vrrpcompat.AdvertReceived{From: ev.From, Advert: ev.Advert, Self: vr.LocalAddrFor(ev.From)})
	steppedDown := was == vrrpcompat.Active && vr.Router.State() == vrrpcompat.Backup
	if v.Open && steppedDown && ev.Advert.Priority == vr.Router.Priority() {
		v.BackoffUntil = vr.tieBackoffEnd(v.Shared.Now, i)
	}
}

// tieBackoffEnd returns the end of a group's backoff after its virtual router at index i has lost a
// priority tie. The higher address wins a tie, so one host can win in IPv4 and the other in IPv6.
// Both would then fall back to Backup and retry simultaneously forever. To break the symmetry, the
// backoff grows with i.
func (vr *VRouter) tieBackoffEnd(now election.Instant, i int) election.Instant {
	if i == 0 {
		return 0
	}
	return now.Add(vr.Version.DownInterval(vr.Router.Priority(), vr.Interval) + time.Duration(i)*vr.Interval.Duration())
}

// restart returns the Router to Backup, so that it listens for adverts again.
func (v View) restart(vr *VRouter) {
	v.deliver(vr, vrrpcompat.Shutdown{})
	if v.running {
		v.deliver(vr, vrrpcompat.Startup{})
	}
}

// RestartActive returns the group's Active Routers to Backup. It is called when the group is
// released.
func (v View) RestartActive() {
	for _, vr := range v.Routers {
		if vr.Router != nil && vr.Router.State() == vrrpcompat.Active {
			v.restart(vr)
		}
	}
}

// probeLeadTime is how long before the Routers become Active the address conflict probe starts, so
// that its result arrives in time.
const probeLeadTime = 500 * time.Millisecond

// ProbeAt returns when to start the address conflict probe: shortly before the last of the group's
// virtual routers is due to become Active or, in a cluster, stops listening. It returns zero if a
// router is missing or in state Initialize.
func (v View) ProbeAt(now election.Instant) election.Instant {
	if !v.Shared.Standalone {
		return max(now, v.ListenUntil().Add(-probeLeadTime))
	}
	at := now
	for _, vr := range v.Routers {
		if vr.Router == nil || vr.Router.State() == vrrpcompat.Initialize {
			return 0
		}
		if vr.Router.State() == vrrpcompat.Backup {
			at = max(at, vr.NextWakeup().Add(-probeLeadTime))
		}
	}
	return at
}
