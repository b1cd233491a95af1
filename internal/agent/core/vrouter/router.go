package vrouter

import (
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// With election: vrrp a group moves as one: it is held only while all its Routers are Active (RFC 9568, section 6.4). A Router
// whose time has come before the others' is Active for itself and says nothing. When one of them falls back, the others are
// stopped with priority 0, so that whoever won that one takes them too, and begin again as Backup.

func (v View) newRouter(s *VRouter) (*vrrpcompat.Router, error) {
	return vrrpcompat.NewRouter(vrrpcompat.RouterConfig{
		Virtual: s.VirtualRouter.Virtual, Priority: vrrpcompat.Priority(v.Def.VRRP.Priority),
		Preempt: v.Def.Preempt.Yes, PreemptDelay: v.Def.Preempt.Delay, Accept: true,
	})
}

// Call starts or stops the Routers, as this host can hold the group or not.
func (v View) SetRunning(running bool) {
	if v.running == running {
		return
	}
	v.running = running
	for _, s := range v.Routers {
		switch {
		case s.Router == nil:
		case running:
			v.deliver(s, vrrpcompat.Startup{})
		default:
			v.deliver(s, vrrpcompat.Shutdown{})
		}
	}
}

// notActive returns the state of the first Router that is not Active, or an empty text if all are.
func (v View) inactiveState() string {
	for _, s := range v.Routers {
		if state := s.Router.State(); state != vrrpcompat.Active {
			return strings.ToLower(state.String())
		}
	}
	if v.Now < v.BackoffUntil {
		return "backup"
	}
	return ""
}

// contend tells a Router that another one has sent an advert.
func (v View) deliverToRouter(i int, ev core.AdvertReceived) {
	s := v.Routers[i]
	was := s.Router.State()
	if was == vrrpcompat.Active && !v.Open && !v.Def.Preempt.Yes && s.Router.Priority() != vrrpcompat.Owner {
		v.restart(s) // it waits for the others of its group and is not heard yet, so it must not preempt a router that is
	}
	v.deliver(s, vrrpcompat.Received{From: ev.From, Advert: ev.Advert, Self: s.LocalAddrFor(ev.From)})
	if v.Open && was == vrrpcompat.Active && s.Router.State() == vrrpcompat.Backup && ev.Advert.Priority == s.Router.Priority() {
		v.BackoffUntil = s.tieBackoffEnd(v.Now, i)
	}
}

// restAfterTie returns until when a group rests after one of its virtual routers has lost with equal priorities. The higher
// address wins then, and each family has its own addresses. If two hosts each lose in one family, both fall back, and would come
// again at the same instant for ever. So the host that loses in a later virtual router of the group waits for longer.
func (s *VRouter) tieBackoffEnd(now election.Instant, i int) election.Instant {
	if i == 0 {
		return 0
	}
	return now.Add(s.Version.DownInterval(s.Router.Priority(), s.Interval) + time.Duration(i)*s.Interval.Duration())
}

// restart makes the Router Backup again, so that it listens anew.
func (v View) restart(s *VRouter) {
	v.deliver(s, vrrpcompat.Shutdown{})
	if v.running {
		v.deliver(s, vrrpcompat.Startup{})
	}
}

// Rejoin makes all Routers of a group Backup when the group is let go.
func (v View) RestartActive() {
	for _, s := range v.Routers {
		if s.Router != nil && s.Router.State() == vrrpcompat.Active {
			v.restart(s)
		}
	}
}

// probeTime is how long before the Routers become Active the LAN is asked whether another host has the addresses. The answer is
// there by then.
const probeLeadTime = 500 * time.Millisecond

// AskAt returns when to ask the LAN while the Routers still wait. It is zero if there is nothing to wait for.
func (r *Set) ProbeAt(now election.Instant) election.Instant {
	at := now
	for _, s := range r.Routers {
		if s.Router == nil || s.Router.State() == vrrpcompat.Initialize {
			return 0
		}
		if s.Router.State() == vrrpcompat.Backup {
			at = max(at, s.NextWakeup().Add(-probeLeadTime))
		}
	}
	return at
}
