package vrouter

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// A node of a cluster that may have missed adverts listens before it takes VIPs that an external router
// may hold. It waits as long as a VRRP backup would, which allows for lost adverts and for a switch port
// that does not forward at once.

// ReasonListening is the result of BlockReason during that time.
const ReasonListening = "listening"

// ListenUntil returns when the last of the virtual routers stops listening.
func (s *Set) ListenUntil() (until election.Instant) {
	for _, vr := range s.Routers {
		until = max(until, vr.listenUntil)
	}
	return until
}

// ListensOn reports whether any of the virtual routers receives its adverts on the interface.
func (s *Set) ListensOn(link string) bool {
	return slices.ContainsFunc(s.Routers, func(vr *VRouter) bool { return vr.Link == link })
}

// RestartListening makes all virtual routers listen for their whole duration again.
func (v View) RestartListening() {
	for _, vr := range v.Routers {
		vr.listenUntil = v.Shared.Now.Add(v.listenDuration(vr))
	}
}

// maxBlindListen limits how long a virtual router listens if it has never seen an external router. The limit
// covers the down interval with adverts every second. A longer interval is chosen so that a backup router
// waits while the nodes restart, and listening for all of it would keep the VIPs down until that router takes
// over. If a backup has become Active meanwhile, the address conflict probe finds it.
const maxBlindListen = 4 * time.Second

func (v View) listenDuration(vr *VRouter) time.Duration {
	if vr.ExternalSeen {
		return v.downInterval(vr)
	}
	return min(v.downInterval(vr), maxBlindListen)
}

// startListening is called when vr can receive adverts. Only the first call has an effect.
func (v View) startListening(vr *VRouter) {
	if vr.listenUntil == 0 {
		vr.listenUntil = v.Shared.Now.Add(v.listenDuration(vr))
	}
}

// CreditSilence counts the time for which this host has listened before it knew the group. A silence proves
// nothing for the time before the interface came up.
func (v View) CreditSilence(ev core.AdvertsAbsent) {
	upSince, isUp := v.Ports.upSince[ev.Link]
	for _, vr := range v.Routers {
		if isUp && vr.Link == ev.Link && vr.Family == ev.Family && !vr.ExternalSeen {
			v.startListening(vr) // the source address may not be known yet
			vr.listenUntil = min(vr.listenUntil, max(ev.Since, upSince).Add(v.listenDuration(vr)))
			v.MarkDirty()
		}
	}
}

func (v View) downInterval(vr *VRouter) time.Duration {
	return vr.Version.DownInterval(vrrpcompat.Priority(v.Def.VRRP.Priority), vr.Interval)
}

// shortenListening is called when an external router has resigned. A backup then waits only for its skew
// time (RFC 9568, section 6.4.2).
func (v View) shortenListening(vr *VRouter) {
	skew := vr.Version.Skew(vrrpcompat.Priority(v.Def.VRRP.Priority), vr.Interval)
	vr.listenUntil = min(vr.listenUntil, v.Shared.Now.Add(skew))
	v.MarkDirty()
}

// maxNextAdvertWait limits NextAdvertWait.
const maxNextAdvertWait = 3 * time.Second

// NextAdvertWait returns the time in which the next advert of an Active router arrives. A node listens
// only this long when a change of the configuration replaces a gate, or adds a virtual router to a group
// that the node serves.
func NextAdvertWait(interval time.Duration) time.Duration {
	return min(interval+interval/10, maxNextAdvertWait)
}
