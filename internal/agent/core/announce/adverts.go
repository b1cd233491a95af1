package announce

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// Adverts announce by VRRP to the routers outside that this node is Active for the group's virtual routers.
type Adverts struct {
	next  election.Instant // when the next advert is due
	last  []vipctl.Address // addresses to advertise with priority 0 when they are gone
	quiet election.Instant // from then on nothing may be sent about them
}

func (a *Adverts) announce(v View, m Moment) {
	if v.Def.VRRP.ID == 0 {
		return
	}
	switch m {
	case Opens: // the first advert comes before the host answers (RFC 9568, section 6.4.2), so that a router outside that is Active stops
		a.send(v, v.Advert, v.Bound, v.Quiet)
	case Begins:
		a.next = v.Now
	case GoesOn:
		if v.Now >= a.next {
			if v.Now >= v.Quiet {
				return
			}
			a.send(v, v.Advert, v.Bound, v.Quiet)
			a.next = a.next.Add(v.Def.VRRP.Interval) // not from now, so that delays do not add up
			if a.next <= v.Now {
				a.next = v.Now.Add(v.Def.VRRP.Interval)
			}
		}
		v.WakeAt(a.next)
	case IsGone:
		if len(a.last) > 0 && v.Now < a.quiet {
			advert := v.Def.VRRP
			advert.Priority = uint8(vrrpcompat.Release)
			a.send(v, advert, a.last, a.quiet)
		}
		a.last = nil
	}
}

// Answer sends the adverts of these addresses at once, because another router has advertised them.
func (a *Adverts) Answer(v View, at []vipctl.Address) {
	if v.Now < v.Quiet {
		a.send(v, v.Advert, v.Here(at), v.Quiet)
	}
}

// send advertises the addresses, except for those that adverts do not list.
func (a *Adverts) send(v View, advert fsm.VRRP, at []vipctl.Address, until election.Instant) {
	at = core.Advertised(*v.Def, at)
	if len(at) > 0 {
		v.Do(core.Advertise{Group: v.Def.Name, VRRP: advert, At: at, Until: until})
	}
}

// Resign makes the group advertise these addresses with priority 0 when they are gone.
func (a *Adverts) Resign(at []vipctl.Address) { a.last = append(a.last, at...) }

// Shut takes the last deadline of the group. The adverts that are still to come must not come after it.
func (a *Adverts) Shut(deadline election.Instant) { a.quiet = core.QuietFrom(deadline) }

// Silence drops what was still to be advertised.
func (a *Adverts) Silence() { a.last = nil }
