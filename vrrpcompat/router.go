package vrrpcompat

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

// RouterConfig has the settings of a Router (RFC 9568, section 6.1).
type RouterConfig struct {
	Virtual Virtual
	// Priority is 1 to 255. 255 means that the addresses are this host's own.
	Priority Priority
	// Preempt means that the Router takes over from an Active router of a lower priority. The owner of the addresses always does
	// so.
	Preempt bool
	// PreemptDelay is for how long such a router is left alone after it was first heard. RFC 9568 has no such delay. It helps a
	// host that comes back and needs a moment until it can do the work.
	PreemptDelay time.Duration
	// Accept means that packets to the addresses are taken although this host is not their owner.
	Accept bool
}

// A Router is the state machine of one virtual router on one interface, for a node that is a VRRP router in its own right (RFC
// 9568, section 6.4; for version 2 RFC 3768, section 6.4). Only Step changes it.
//
// It differs from the text of the RFC in these points, which all lead to fewer Active routers or fewer packets:
//
//   - In version 2 too it answers a losing advert at once, as keepalived does. It sends at most ten answers in an
//     interval.
//   - While a Skew_Time runs after a priority 0, another priority 0 does not start it again.
//   - If a Tick comes more than an interval late, this host did not listen, and the Active router need not be silent.
//     So the Router listens for one more interval and the Skew_Time, once.
//   - Adverts never change the advert timer, and refused ones change no timer at all. So nobody can silence a Router by
//     adverts.
type Router struct {
	cfg      RouterConfig
	priority Priority
	enabled  bool
	source   netip.Addr // the zero address if no adverts can be sent
	state    State

	// In Backup the timer ends at since plus what wait says. That is computed when it is needed, so that a new priority counts at
	// once.
	timerStart election.Instant
	wait       waitKind
	active     activeRouter

	preemptPending bool // a living router of a lower priority was heard
	preemptAfter   election.Instant

	// In Active.
	nextAdvertAt election.Instant
	conflict     conflictState
}

// An activeRouter has what a Backup knows about the router that is Active.
type activeRouter struct {
	version  Version
	interval Centis
	// v3From and v3Until say which version 2 adverts only repeat version 3 ones. That holds for two intervals. So if the version
	// 3 adverts end, the others count again before the timer runs out.
	v3From  netip.Addr
	v3Until election.Instant
}

// A wait says for what a Backup waits. Zero is invalid.
type waitKind uint8

const (
	_         waitKind = iota
	downWait           // the Active_Down_Interval
	skewWait           // the Skew_Time, after a priority 0
	pauseWait          // one interval and the Skew_Time, after a Tick that came late
)

// A claim has what decides between two routers.
type claim struct {
	priority Priority
	from     netip.Addr
}

// NewRouter returns a Router in Initialize, which has no interface yet. The error names the field, the value and the bound.
func NewRouter(cfg RouterConfig) (*Router, error) {
	if err := cfg.Virtual.Validate(); err != nil {
		return nil, err
	}
	if cfg.Priority == 0 {
		return nil, fmt.Errorf("virtual router %d: priority is 0, must be 1 to 255: 0 is how a router says that it stops", cfg.Virtual.VRID)
	}
	if cfg.PreemptDelay < 0 {
		return nil, fmt.Errorf("virtual router %d: preempt delay is %s, must not be negative", cfg.Virtual.VRID, cfg.PreemptDelay)
	}
	return &Router{cfg: cfg, priority: cfg.Priority, state: Initialize}, nil
}

// State returns the state of the virtual router.
func (r *Router) State() State { return r.state }

// Priority returns the priority that the router has now.
func (r *Router) Priority() Priority { return r.priority }

// Wake returns when the next Tick is due, and false if none is. It may change with every Step.
func (r *Router) Wake() (election.Instant, bool) {
	switch r.state {
	case Backup:
		return r.downDeadline(), true
	case Active:
		return earliest(r.nextAdvertAt, true, r.conflict.endsAt, r.conflict.active)
	}
	return 0, false
}

// Step takes an event and returns what to do about it, in order. Instants must not go back.
func (r *Router) Step(now election.Instant, ev Event) []Effect {
	switch ev := ev.(type) {
	case Startup:
		r.enabled = true
		return r.start(now, CauseStartup)
	case Shutdown:
		r.enabled = false
		return r.stop(CauseShutdown)
	case LinkUp:
		return r.onLinkUp(now, ev.Source.WithZone(""))
	case LinkDown:
		r.source = netip.Addr{}
		return r.stop(CauseLinkDown)
	case Received:
		return r.onAdvert(now, ev)
	case SetPriority:
		r.setPriority(ev.Priority)
	case Tick:
		return r.onTick(now)
	}
	return nil
}

func (r *Router) onLinkUp(now election.Instant, source netip.Addr) []Effect {
	if FamilyOf(source) != r.cfg.Virtual.Family || source.IsUnspecified() {
		return r.Step(now, LinkDown{})
	}
	r.source = source
	return r.start(now, CauseLinkUp)
}

// setPriority keeps the owner's priority at 255 and all others below it, as the RFC does. A Backup's timer follows, because
// downAt uses the priority. An Active router states it in its next advert.
func (r *Router) setPriority(p Priority) {
	if r.cfg.Priority != Owner {
		r.priority = min(max(p, 1), Owner-1)
	}
}

// start does what section 6.4.1 says.
func (r *Router) start(now election.Instant, cause Cause) []Effect {
	if r.state != Initialize || !r.enabled || !r.source.IsValid() {
		return nil
	}
	if r.priority == Owner {
		return r.becomeActive(now, cause)
	}
	v := &r.cfg.Virtual
	r.active = activeRouter{version: v.Version, interval: v.Interval}
	r.timerStart, r.wait = now, downWait
	return r.transition(Backup, cause)
}

// stop is the Shutdown event of sections 6.4.2 and 6.4.3. It gives up the addresses before it sends the advert with priority 0.
// If no advert can be sent, there is none.
func (r *Router) stop(cause Cause) []Effect {
	var out []Effect
	switch r.state {
	case Initialize:
		return nil
	case Active:
		out = append(out, Unbind{})
		if r.source.IsValid() {
			out = append(out, Send{Release})
		}
	}
	return append(out, r.transition(Initialize, cause)...)
}

// enter changes the state and forgets what belonged to the old one.
func (r *Router) transition(s State, cause Cause) []Effect {
	from := r.state
	r.state, r.preemptPending, r.conflict = s, false, conflictState{}
	return []Effect{Changed{from, s, cause}}
}

// becomeActive has what all ways to Active have in common. The advert comes first, so that another Active router falls silent
// before this host answers.
func (r *Router) becomeActive(now election.Instant, cause Cause) []Effect {
	r.nextAdvertAt = now.Add(r.cfg.Virtual.Interval.Duration())
	out := []Effect{Send{r.priority}, Bind{r.cfg.Accept || r.priority == Owner}, Announce{}}
	return append(out, r.transition(Active, cause)...)
}

// downAt returns when the Active_Down_Timer fires.
func (r *Router) downDeadline() election.Instant {
	v, interval := r.active.version, r.active.interval
	d := v.Skew(r.priority, interval)
	switch r.wait {
	case downWait:
		d = v.DownInterval(r.priority, interval)
	case pauseWait:
		d += interval.Duration()
	}
	return r.timerStart.Add(d)
}

func (r *Router) onTick(now election.Instant) []Effect {
	switch r.state {
	case Backup:
		return r.onTickInBackup(now)
	case Active:
		return r.onTickInActive(now)
	}
	return nil
}

func (r *Router) onTickInBackup(now election.Instant) []Effect {
	due := r.downDeadline()
	switch {
	case now < due:
		return nil
	case r.wait != pauseWait && now.Sub(due) > r.active.interval.Duration():
		r.timerStart, r.wait = now, pauseWait
		return nil
	case r.wait == skewWait:
		return r.becomeActive(now, CauseReleased)
	}
	return r.becomeActive(now, CauseSilence)
}

func (r *Router) onTickInActive(now election.Instant) []Effect {
	var out []Effect
	if now >= r.nextAdvertAt {
		r.nextAdvertAt = nextTick(r.nextAdvertAt, now, r.cfg.Virtual.Interval.Duration())
		out = append(out, Send{r.priority})
	}
	if r.conflict.expire(now) {
		out = append(out, Announce{})
	}
	return out
}

func (r *Router) onAdvert(now election.Instant, ev Received) []Effect {
	if r.state == Initialize {
		return nil
	}
	from, self, a := ev.From.WithZone(""), ev.localAddr(r.source), ev.Advert
	if reject := r.cfg.Virtual.Refuse(a, from, self); reject != nil {
		return []Effect{Refused{from, reject}}
	}
	if a.Version == V2 && from == r.active.v3From && now < r.active.v3Until {
		return nil // this repeats a version 3 advert for older routers (RFC 9568, section 8.4.2)
	}
	var out []Effect
	if a.Priority == Owner && r.cfg.Priority == Owner {
		out = append(out, OwnerConflict{from})
	}
	if r.state == Backup {
		r.onAdvertInBackup(now, from, a)
		return out
	}
	return append(out, r.onAdvertInActive(now, from, self, a)...)
}

// backupHears handles the ADVERTISEMENT of section 6.4.2.
func (r *Router) onAdvertInBackup(now election.Instant, from netip.Addr, a Advert) {
	switch {
	case a.Priority == Release:
		if r.wait != skewWait {
			r.timerStart, r.wait = now, skewWait
		}
	case a.Priority >= r.priority:
		r.preemptPending = false
		r.followActive(now, from, a)
	case !r.shouldPreempt(now):
		r.followActive(now, from, a)
	}
}

// preempts reports whether an advert of a lower priority has to be ignored, so that the timer runs out.
func (r *Router) shouldPreempt(now election.Instant) bool {
	switch {
	case r.cfg.Priority == Owner:
		return true
	case !r.cfg.Preempt:
		return false
	case !r.preemptPending:
		r.preemptPending, r.preemptAfter = true, now.Add(r.cfg.PreemptDelay)
	}
	return now >= r.preemptAfter
}

// follow notes that the sender is the Active router.
func (r *Router) followActive(now election.Instant, from netip.Addr, a Advert) {
	r.active.version, r.active.interval = a.Version, a.Interval
	r.timerStart, r.wait = now, downWait
	if a.Version == V3 && r.cfg.Virtual.AlsoV2 {
		r.active.v3From, r.active.v3Until = from, now.Add(2*a.Interval.Duration())
	}
}

// activeHears handles the ADVERTISEMENT of section 6.4.3.
func (r *Router) onAdvertInActive(now election.Instant, from, self netip.Addr, a Advert) []Effect {
	v := &r.cfg.Virtual
	switch {
	case a.Priority == Release:
		if !r.conflict.allowReply(now, v.Interval) {
			return nil
		}
		r.nextAdvertAt = now.Add(v.Interval.Duration())
		return []Effect{Send{r.priority}}
	case claim{a.Priority, from}.outranks(claim{r.priority, self}):
		r.followActive(now, from, a)
		return append([]Effect{Unbind{}}, r.transition(Backup, CauseOutranked)...)
	}
	return r.conflict.onLosingAdvert(now, r.priority, v.Interval, a.Interval)
}
