package vrrpcompat

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

// RouterConfig configures a Router (RFC 9568, section 6.1).
type RouterConfig struct {
	Virtual VirtualRouter
	// Priority is 1 to 255, where 255 means that this host is the address owner.
	Priority Priority
	// Preempt makes the Router take over from an Active router with a lower priority. The address
	// owner always preempts.
	Preempt bool
	// PreemptDelay is how long the Router waits before preempting, counted from the first
	// lower-priority advert. It is an extension to RFC 9568 that gives a restarted host time to
	// become ready.
	PreemptDelay time.Duration
	// Accept makes the host accept packets addressed to the VIPs even if it is not the address
	// owner (Accept_Mode).
	Accept bool
}

// A Router is the state machine of one virtual router on one interface, for a node that takes part
// in VRRP elections itself (RFC 9568, section 6.4; for version 2, RFC 3768, section 6.4). Only Step
// modifies a Router.
//
// It deviates from the RFCs in the following ways, each of which results in fewer Active routers or
// fewer packets:
//
//   - It replies to a losing advert immediately in version 2 as well, as keepalived does, but sends
//     at most ten replies per interval.
//   - A second advert with priority 0 does not restart a running Skew_Time.
//   - If a Tick is more than one interval late, this host was not receiving, and the Active router
//     may well be alive. The Router then waits for one more interval plus the Skew_Time, but only
//     once.
//   - Received adverts never postpone the next outgoing advert, and rejected adverts affect no
//     timer. An attacker therefore cannot use them to suppress a Router's adverts.
type Router struct {
	cfg      RouterConfig
	priority Priority
	enabled  bool
	source   netip.Addr // zero if adverts cannot be sent
	state    State

	// In the Backup state, the down timer expires at timerStart plus the duration that the wait
	// field selects. The deadline is computed on demand, so that a priority change takes effect
	// immediately.
	timerStart election.Instant
	wait       waitKind
	active     activeRouter

	preemptPending bool // a lower-priority router is Active, and the preempt delay has started
	preemptAfter   election.Instant

	// Used only in the Active state.
	nextAdvertAt election.Instant
	conflict     conflictState
}

// An activeRouter holds a Backup's knowledge of the Active router.
type activeRouter struct {
	version  Version
	interval Centis
	// v3From is the Active router that last sent a version 3 advert, and v3Until is two intervals
	// after that advert. Until then, version 2 adverts from the same sender are ignored as copies.
	// If the version 3 adverts stop, the version 2 ones thus count again before the down timer
	// expires.
	v3From  netip.Addr
	v3Until election.Instant
}

// A waitKind selects the duration of a Backup's down timer. Zero is invalid.
type waitKind uint8

const (
	_        waitKind = iota
	downWait          // the Active_Down_Interval
	skewWait          // the Skew_Time, after an advert with priority 0
	// One advert interval plus the Skew_Time, after this process was paused (a late Tick).
	pauseWait
)

// A claim holds the values that decide an election between two routers.
type claim struct {
	priority Priority
	from     netip.Addr
}

// NewRouter returns a Router in the Initialize state, which it leaves after both Startup and
// LinkUp. If cfg is invalid, the error names the field, its value and its limits.
func NewRouter(cfg RouterConfig) (*Router, error) {
	if err := cfg.Virtual.Validate(); err != nil {
		return nil, err
	}
	if cfg.Priority == 0 {
		return nil, fmt.Errorf("virtual router %d: priority is 0, must be 1 to 255: 0 is reserved for a router that is stopping",
			cfg.Virtual.VRID)
	}
	if cfg.PreemptDelay < 0 {
		return nil, fmt.Errorf("virtual router %d: preempt delay is %s, must not be negative",
			cfg.Virtual.VRID, cfg.PreemptDelay)
	}
	return &Router{cfg: cfg, priority: cfg.Priority, state: Initialize}, nil
}

// State returns the state of the virtual router.
func (r *Router) State() State { return r.state }

// Priority returns the router's current priority.
func (r *Router) Priority() Priority { return r.priority }

// NextTick returns the time at which the next Tick is due, or false if no timer is running. The
// result may change with every Step.
func (r *Router) NextTick() (election.Instant, bool) {
	switch r.state {
	case Backup:
		return r.downDeadline(), true
	case Active:
		return earliest(r.nextAdvertAt, true, r.conflict.endsAt, r.conflict.active)
	}
	return 0, false
}

// Step handles an event and returns the effects to perform, in order. now must never decrease.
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
	case AdvertReceived:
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

// setPriority changes the priority, keeping the address owner at 255 and other routers below it, as
// the RFC requires. A Backup's timer adjusts at once, because downDeadline uses the priority. An
// Active router sends the new value in its next advert.
func (r *Router) setPriority(p Priority) {
	if r.cfg.Priority != PriorityOwner {
		r.priority = min(max(p, 1), PriorityOwner-1)
	}
}

// start leaves Initialize (RFC 9568, section 6.4.1) if the Router is enabled and has a source
// address.
func (r *Router) start(now election.Instant, cause Cause) []Effect {
	if r.state != Initialize || !r.enabled || !r.source.IsValid() {
		return nil
	}
	if r.priority == PriorityOwner {
		return r.becomeActive(now, cause)
	}
	v := &r.cfg.Virtual
	r.active = activeRouter{version: v.Version, interval: v.Interval}
	r.timerStart = now
	r.wait = downWait
	return r.transition(Backup, cause)
}

// stop implements the Shutdown event of RFC 9568, sections 6.4.2 and 6.4.3. An Active router
// releases the VIPs before it sends the advert with priority 0, and omits the advert if the link is
// down.
func (r *Router) stop(cause Cause) []Effect {
	var out []Effect
	switch r.state {
	case Initialize:
		return nil
	case Active:
		out = append(out, Unbind{})
		if r.source.IsValid() {
			out = append(out, SendAdvert{PriorityRelease})
		}
	}
	return append(out, r.transition(Initialize, cause)...)
}

// transition enters state s and clears the preempt delay and conflict of the previous state.
func (r *Router) transition(s State, cause Cause) []Effect {
	from := r.state
	r.state = s
	r.preemptPending = false
	r.conflict = conflictState{}
	return []Effect{StateChanged{from, s, cause}}
}

// becomeActive enters the Active state. The advert is sent before the VIPs are bound, so that
// another Active router steps down before this host starts serving.
func (r *Router) becomeActive(now election.Instant, cause Cause) []Effect {
	r.nextAdvertAt = now.Add(r.cfg.Virtual.Interval.Duration())
	out := []Effect{SendAdvert{r.priority}, Bind{r.cfg.Accept || r.priority == PriorityOwner}, Announce{}}
	return append(out, r.transition(Active, cause)...)
}

// downDeadline returns when the Active_Down_Timer fires.
func (r *Router) downDeadline() election.Instant {
	v := r.active.version
	interval := r.active.interval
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
		r.timerStart = now
		r.wait = pauseWait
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
		out = append(out, SendAdvert{r.priority})
	}
	if r.conflict.expire(now) {
		out = append(out, Announce{})
	}
	return out
}

func (r *Router) onAdvert(now election.Instant, ev AdvertReceived) []Effect {
	if r.state == Initialize {
		return nil
	}
	from := ev.From.WithZone("")
	self := ev.localAddr(r.source)
	a := ev.Advert
	if reject := r.cfg.Virtual.CheckAdvert(a, from, self); reject != nil {
		return []Effect{AdvertRejected{from, reject}}
	}
	if a.Version == V2 && from == r.active.v3From && now < r.active.v3Until {
		return nil // ignore the version 2 copy of a version 3 advert (RFC 9568, section 8.4.2)
	}
	var out []Effect
	if a.Priority == PriorityOwner && r.cfg.Priority == PriorityOwner {
		out = append(out, OwnerConflict{from})
	}
	if r.state == Backup {
		r.onAdvertInBackup(now, from, a)
		return out
	}
	return append(out, r.onAdvertInActive(now, from, self, a)...)
}

// onAdvertInBackup handles an advert in the Backup state (RFC 9568, section 6.4.2).
func (r *Router) onAdvertInBackup(now election.Instant, from netip.Addr, a Advert) {
	switch {
	case a.Priority == PriorityRelease:
		if r.wait != skewWait {
			r.timerStart = now
			r.wait = skewWait
		}
	case a.Priority >= r.priority:
		r.preemptPending = false
		r.followActive(now, from, a)
	case !r.shouldPreempt(now):
		r.followActive(now, from, a)
	}
}

// shouldPreempt reports whether to ignore a lower-priority advert, so that the down timer expires.
// The first such advert starts the preempt delay.
func (r *Router) shouldPreempt(now election.Instant) bool {
	switch {
	case r.cfg.Priority == PriorityOwner:
		return true
	case !r.cfg.Preempt:
		return false
	case !r.preemptPending:
		r.preemptPending = true
		r.preemptAfter = now.Add(r.cfg.PreemptDelay)
	}
	return now >= r.preemptAfter
}

// followActive records the sender as the Active router and restarts the down timer.
func (r *Router) followActive(now election.Instant, from netip.Addr, a Advert) {
	r.active.version = a.Version
	r.active.interval = a.Interval
	r.timerStart = now
	r.wait = downWait
	if a.Version == V3 && r.cfg.Virtual.AlsoV2 {
		r.active.v3From = from
		r.active.v3Until = now.Add(2 * a.Interval.Duration())
	}
}

// onAdvertInActive handles an advert in the Active state (RFC 9568, section 6.4.3).
func (r *Router) onAdvertInActive(now election.Instant, from, self netip.Addr, a Advert) []Effect {
	v := &r.cfg.Virtual
	switch {
	case a.Priority == PriorityRelease:
		if !r.conflict.allowReply(now, v.Interval) {
			return nil
		}
		r.nextAdvertAt = now.Add(v.Interval.Duration())
		return []Effect{SendAdvert{r.priority}}
	case claim{a.Priority, from}.outranks(claim{r.priority, self}):
		r.followActive(now, from, a)
		return append([]Effect{Unbind{}}, r.transition(Backup, CauseOutranked)...)
	}
	return r.conflict.onLosingAdvert(now, r.priority, v.Interval, a.Interval)
}
