package announce

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/pace"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

const (
	// addressInterval is the average time allotted to announcing one address. An announcement has
	// three frames (both forms of ARP, or NA to nodes and to routers, plus a request), which gives
	// 15,000 frames a second. Switches handle broadcasts in software, and at higher rates they drop
	// some, from any sender.
	addressInterval = 200 * time.Microsecond
	// FrameInterval is the average time allotted to one of those frames.
	FrameInterval = addressInterval / 3
	// sharedSlot is the period whose announcements are sent together when many are waiting. It is
	// the time for one burst. Otherwise the event loop would wake up for each group.
	sharedSlot = vipctl.AnnounceBurstSize * addressInterval
	// unicastInterval is the time between two chunks of unicast announcements, across all groups.
	unicastInterval = 3200 * time.Microsecond
	// slowRoundDuration is the time over which a slow round of announcements is spread. Slow rounds
	// exist because some switches pass only 50 or even 15 ARP frames a second per port, and drop
	// the rest.
	slowRoundDuration = 20 * time.Second
)

// A Pacer limits the combined announcement rate of all groups on a host to a rate that switches can
// handle.
type Pacer struct {
	broadcasts pace.Limiter[election.Instant]
	unicasts   pace.Limiter[election.Instant]
}

// reserveBroadcast reserves the next free time slot for announcing the given number of addresses,
// and returns its start.
func (p *Pacer) reserveBroadcast(now election.Instant, addresses int) (from election.Instant) {
	from = p.broadcasts.Charge(now, time.Duration(addresses)*addressInterval)
	return shareSlot(now, from)
}

// shareSlot rounds a time that is far ahead of now down to a multiple of sharedSlot.
func shareSlot(now, at election.Instant) election.Instant {
	if at.Sub(now) <= sharedSlot {
		return at
	}
	return at - at%election.Instant(sharedSlot)
}

// reserveUnicast reserves a time slot for one batch of unicast announcements. It returns the start
// of the first free slot that is not earlier than after.
func (p *Pacer) reserveUnicast(after election.Instant) (from election.Instant) {
	from = p.unicasts.Charge(after, unicastInterval)
	return shareSlot(after, from)
}

// Gratuitous announces the location of a group's VIPs by gratuitous ARP and unsolicited NA. It
// broadcasts on a schedule and, after the first round, unicasts to each neighbour that is known to
// have exchanged traffic with the group.
type Gratuitous struct {
	scheduled roundState
	since     election.Instant // when the last address was added
	extra     roundState       // repetitions outside the schedule
	unicast   unicastState
	opened    bool // the fence lets the VIPs' traffic through
	// A core.AnnounceOnce was sent as soon as the fence unblocked the VIPs.
	announcedEarly bool
	// repeatOnce is true if RepeatWithoutProbe was called since the last OnTick.
	repeatOnce bool
}

// A roundState tracks the progress of announcing a list of addresses in rounds.
type roundState struct {
	remaining []vipctl.Address // addresses left in this round, in sending order
	count     int              // number of rounds started
	startedAt election.Instant // start of this round
	duration  time.Duration    // time over which this round is spread; zero for full speed
	sentAny   bool             // at least one announcement was sent
	// Send time reserved for the next batch of announcements; zero if none.
	slot        election.Instant
	unicastNext bool // unicast announcements follow this round
}

// A unicastState tracks the unicast announcements to known neighbours, which are sent once each
// time addresses are added.
type unicastState struct {
	addrs     []vipctl.Address // addresses for the next series of unicast announcements
	gen       uint64           // generation number of the series in progress, or zero
	notBefore election.Instant // earliest time of the next chunk
	// Send time reserved for the next batch of announcements; zero if none.
	slot     election.Instant
	inFlight bool // a chunk is being sent
}

func (g *Gratuitous) announce(v View, trigger Trigger) {
	if v.Def.UsesBGP() {
		return
	}
	switch trigger {
	case OnFenceOpened:
		// Installing a thousand addresses takes about 10 ms, and so does announcing them. Do both
		// in parallel, since clients get no reply until the addresses are installed anyway.
		if !g.opened && len(v.Bound) > vipctl.AnnounceBurstSize && !v.Def.VMAC {
			v.Shared.Emit(core.AnnounceOnce{Group: v.Def.Name, Addrs: v.Bound, Until: v.Cutoff})
			g.announcedEarly = true
		}
		g.opened = true
	case OnActivated:
		*g = Gratuitous{since: v.Shared.Now, opened: true, announcedEarly: g.announcedEarly}
	case OnFenceClosed, OnRemoved:
		// OnRemoved is needed too, because OnFenceClosed is not sent if blocking the VIPs failed.
		g.opened = false
		g.announcedEarly = false
	case OnTick:
		g.runSchedule(v)
		g.sendChunk(v, &g.extra)
		g.sendUnicast(v)
		if g.repeatOnce && v.Shared.Now < v.Cutoff {
			v.Shared.Emit(core.AnnounceOnce{Group: v.Def.Name, Addrs: v.FilterPresent(v.Bound), Until: v.Cutoff})
			g.repeatOnce = false
		}
	}
}

// AddAddrs announces addresses that were added to the group, and restarts the schedule.
func (g *Gratuitous) AddAddrs(now election.Instant, addrs []vipctl.Address) {
	g.since = now
	g.scheduled.remaining = slices.Concat(g.scheduled.remaining, addrs)
	g.scheduled.count = 1
	g.scheduled.startedAt = now
	g.scheduled.duration = 0
	g.scheduled.unicastNext = true
}

// CompletedAt returns when the last of the group's addresses was added.
func (g *Gratuitous) CompletedAt() election.Instant { return g.since }

// RetainAddrs is called when addresses leave the group. If unicast announcements to neighbours are
// in progress, they restart with the remaining addresses.
func (g *Gratuitous) RetainAddrs(remaining []vipctl.Address) {
	if g.unicast.gen != 0 {
		g.unicast = unicastState{addrs: remaining}
	}
}

// Repeat announces addrs once more, outside the schedule.
func (g *Gratuitous) Repeat(addrs []vipctl.Address) {
	queued := g.extra.remaining
	g.extra.remaining = append(slices.Clip(queued), slicesx.Difference(addrs, queued)...)
}

// RepeatWithoutProbe announces each address once more, with a single frame. Another host that has
// the address would reply to the probe of a full announcement, and for IPv6 that reply reaches all hosts.
func (g *Gratuitous) RepeatWithoutProbe() { g.repeatOnce = true }

// nextRound returns when the next scheduled round is due, and the time over which it is spread. The
// first rounds, cfg.Repeat in number, are sent at full speed. If a switch drops some of their
// frames, some hosts keep the previous owner's MAC address, so a slow round follows, and all later
// rounds are slow too.
//
// Each round is timed from the start of the previous one. A change of cfg therefore causes neither
// a pause nor a flood of overdue rounds.
func (r *roundState) nextRound(cfg fsm.AnnounceConfig) (at election.Instant, duration time.Duration, ok bool) {
	repeat := max(cfg.Repeat, 1)
	if r.count < repeat {
		schedule := vipctl.Schedule(repeat, 0)
		previous, _ := schedule.At(r.count - 1) // zero before the first round
		next, _ := schedule.At(r.count)
		return r.startedAt.Add(next - previous), 0, true
	}
	duration = slowRoundDuration
	if cfg.Refresh > 0 {
		duration = min(slowRoundDuration, cfg.Refresh)
	}
	if r.count == repeat {
		return r.startedAt, duration, true
	}
	return r.startedAt.Add(cfg.Refresh), duration, cfg.Refresh > 0
}

// runSchedule sends the announcements that are due and schedules the next call. Rounds never
// overlap.
func (g *Gratuitous) runSchedule(v View) {
	r := &g.scheduled
	at, duration, ok := r.nextRound(v.Def.Announce)
	if ok && len(r.remaining) == 0 && v.Shared.Now >= at {
		r.remaining = v.FilterPresent(v.Bound)
		r.unicastNext = r.count == 0
		r.startedAt = v.Shared.Now
		r.duration = duration
		if r.count > 0 {
			r.remaining = r.shuffled(r.remaining)
		}
		r.count++
	}
	g.sendChunk(v, r)
	if at, _, ok := r.nextRound(v.Def.Announce); ok && len(r.remaining) == 0 {
		v.WakeAt(core.IfFuture(v.Shared.Now, at))
	}
}

// shuffled returns the addresses in an order that differs in each round. With a fixed order, a
// switch that passes only the first frames would always pass the same ones.
func (r *roundState) shuffled(addrs []vipctl.Address) []vipctl.Address {
	out := slices.Clone(addrs)
	slices.SortFunc(out, func(a, b vipctl.Address) int {
		return cmp.Compare(r.sendTime(a, slowRoundDuration), r.sendTime(b, slowRoundDuration))
	})
	return out
}

// sendTime returns when an address is due in a round that is spread over the given duration. The
// time is a pseudorandom function of the address and the start of the round, so the addresses of
// many groups are spread as evenly as those of one.
func (r *roundState) sendTime(at vipctl.Address, duration time.Duration) election.Instant {
	h := fnv.New32a()
	addr := at.Prefix.Addr().As16()
	h.Write(binary.BigEndian.AppendUint64(addr[:], uint64(r.startedAt)))
	return r.startedAt.Add(duration * time.Duration(h.Sum32()>>8) >> 24)
}

// sendChunk sends the next batch of a round of gratuitous ARP or NA announcements once its reserved
// time has come. All groups reserve their times from one rate limiter, the Pacer.
func (g *Gratuitous) sendChunk(v View, r *roundState) {
	r.remaining = v.FilterPresent(r.remaining)
	if len(r.remaining) == 0 || v.Shared.Now >= v.Cutoff {
		r.slot = 0
		return
	}
	if first := r.sendTime(r.remaining[0], r.duration); first > v.Shared.Now {
		v.WakeAt(first)
		return
	}
	if r.slot == 0 { // reserve a time to send under the rate limit, after all earlier announcements
		r.slot = v.Pacer.reserveBroadcast(v.Shared.Now, min(len(r.remaining), vipctl.AnnounceBurstSize))
	}
	unannounced := r == &g.scheduled && !r.sentAny && !g.announcedEarly
	delayed := r.slot > v.Shared.Now || len(r.remaining) > vipctl.AnnounceBurstSize
	if unannounced && delayed {
		v.Shared.Emit(core.AnnounceOnce{Group: v.Def.Name, Addrs: r.remaining, Until: v.Cutoff})
		r.sentAny = true
	}
	if r.slot > v.Shared.Now {
		v.WakeAt(r.slot)
		return
	}
	r.slot = 0
	var chunk, rest []vipctl.Address
	for _, p := range r.remaining {
		if len(chunk) < vipctl.AnnounceBurstSize && p.Link == r.remaining[0].Link &&
			!r.sendTime(p, r.duration).After(v.Shared.Now) {
			chunk = append(chunk, p)
		} else {
			rest = append(rest, p)
		}
	}
	r.remaining = rest
	v.Shared.Emit(core.Announce{
		Group: v.Def.Name,
		Addrs: chunk,
		Until: v.Cutoff,
		First: r == &g.scheduled && !r.sentAny,
	})
	r.sentAny = true
	if len(rest) > 0 {
		v.WakeAt(max(v.Shared.Now.Add(time.Duration(len(chunk))*addressInterval), r.sendTime(rest[0], r.duration)))
	} else if r.unicastNext {
		r.unicastNext = false
		g.unicast.addrs = v.FilterPresent(v.Bound)
	}
}

// sendUnicast sends the next chunk of unicast announcements to the group's known neighbours.
func (g *Gratuitous) sendUnicast(v View) {
	u := &g.unicast
	finished := len(u.addrs) == 0 && u.gen == 0
	if u.inFlight || finished || v.Shared.Now >= v.Cutoff {
		return
	}
	if u.slot == 0 {
		u.slot = v.Pacer.reserveUnicast(max(v.Shared.Now, u.notBefore))
	}
	if u.slot > v.Shared.Now {
		v.WakeAt(u.slot)
		return
	}
	u.slot = 0
	e := core.AnnounceUnicast{Group: v.Def.Name, Gen: u.gen, Until: v.Cutoff}
	if u.gen == 0 {
		u.gen = v.Shared.NextGen()
		e.Gen = u.gen
		e.Addrs = v.FilterPresent(u.addrs)
		u.addrs = nil
	}
	u.inFlight = true
	v.Shared.Emit(e)
}

// OnUnicastAnnounced records that a batch of unicast announcements was sent or has expired. It
// returns false if the result is stale because it belongs to an earlier series of batches.
func (g *Gratuitous) OnUnicastAnnounced(now election.Instant, ev core.UnicastAnnounced) bool {
	u := &g.unicast
	if u.gen != ev.Gen {
		return false
	}
	u.inFlight = false
	u.notBefore = now.Add(unicastInterval)
	if !ev.More {
		u.gen = 0
	}
	return true
}
