package announce

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

const (
	// addressPace is how much time the announcement of one address takes on average. It consists of three frames (both forms of
	// ARP, or NA to nodes and to routers, and a question), and 15,000 frames a second are sent. A switch handles broadcasts in
	// software. If they come faster, it drops some, whoever has sent them.
	addressInterval = 200 * time.Microsecond
	// tellPace is the time between two portions of what neighbours are told one by one. It is for all groups together.
	unicastInterval = 3200 * time.Microsecond
	// spread is how long a round takes that is sent slowly. Some switches let 50 or even 15 frames of ARP a second pass from a port, and
	// drop the rest.
	slowRoundDuration = 20 * time.Second
)

// A Pace keeps all groups of a host together from sending more than switches can take.
type Pacer struct {
	nextBroadcast election.Instant // when the next announcement to the whole LAN may be sent
	nextUnicast   election.Instant // when the next portion for single neighbours may be sent
}

// speak reserves the time that the announcement of so many addresses takes, behind what is to be sent before, and returns
// when it begins.
func (p *Pacer) reserveBroadcast(now election.Instant, addresses int) (from election.Instant) {
	from = max(p.nextBroadcast, now)
	p.nextBroadcast = from.Add(time.Duration(addresses) * addressInterval)
	return from
}

// tell does the same for a portion of what single neighbours are told, which may not begin before an instant.
func (p *Pacer) reserveUnicast(after election.Instant) (from election.Instant) {
	from = max(p.nextUnicast, after)
	p.nextUnicast = from.Add(unicastInterval)
	return from
}

// A Gratuitous announces by gratuitous ARP and unsolicited NA where the addresses are now. It tells the whole LAN by a schedule,
// and then each single neighbour that is known to have talked with the group.
type Gratuitous struct {
	scheduled      roundState
	since          election.Instant // when the schedule of all began
	extra          roundState       // what is announced once more besides the schedule
	unicast        unicastState
	opened         bool // the fence was opened
	announcedEarly bool // many addresses were announced as soon as it was
}

// A rounds says how far a list of addresses has been announced by its schedule.
type roundState struct {
	remaining   []vipctl.Address // the addresses that are left in this round, in the order in which they are sent
	count       int              // the number of rounds that were begun
	startedAt   election.Instant // when this round began
	duration    time.Duration    // the time over which this round is spread; zero if it is sent as fast as the pace allows
	sentAny     bool             // something was sent
	slot        election.Instant // when the next part may be sent; zero if that is not known yet
	unicastNext bool             // the single neighbours have to be told after this round
}

// A telling informs each known neighbour alone, once for each time that addresses come.
type unicastState struct {
	addrs     []vipctl.Address // the addresses to begin with
	gen       uint64           // the number of the telling under way, or zero
	notBefore election.Instant // the next portion must not come before
	slot      election.Instant // when the next portion comes; zero if that is not known yet
	inFlight  bool             // a portion is on its way
}

func (a *Gratuitous) announce(v View, m Trigger) {
	if v.Def.Routed() {
		return
	}
	switch m {
	case OnFenceOpened:
		// It takes some 10 ms to put a thousand addresses on the host, and as long to announce them. Until they are there, clients get no
		// answer either way.
		if !a.opened && len(v.Bound) > vipctl.AnnounceChunk && !v.Def.VMAC {
			v.Emit(core.AnnounceOnce{Group: v.Def.Name, Addrs: v.Bound, Until: v.Cutoff})
			a.announcedEarly = true
		}
		a.opened = true
	case OnActivated:
		*a = Gratuitous{since: v.Now, opened: true, announcedEarly: a.announcedEarly}
	case OnFenceClosed, OnRemoved: // the second one alone if the fence could not be shut
		a.opened, a.announcedEarly = false, false
	case OnTick:
		a.runSchedule(v)
		a.sendChunk(v, &a.extra)
		a.sendUnicast(v)
	}
}

// Join announces addresses that have joined the group, and begins its schedule anew.
func (a *Gratuitous) AddAddrs(now election.Instant, addrs []vipctl.Address) {
	a.since = now
	a.scheduled.remaining = slices.Concat(a.scheduled.remaining, addrs)
	a.scheduled.count, a.scheduled.duration, a.scheduled.unicastNext = 1, 0, true
}

// Complete returns when the group got the last of its addresses.
func (a *Gratuitous) CompletedAt() election.Instant { return a.since }

// Leave notes which addresses stay in the group. If neighbours are being told about others too, that begins again.
func (a *Gratuitous) RetainAddrs(remaining []vipctl.Address) {
	if a.unicast.gen != 0 {
		a.unicast = unicastState{addrs: remaining}
	}
}

// Repeat announces these addresses once more, besides the schedule.
func (a *Gratuitous) Repeat(addrs []vipctl.Address) {
	queued := a.extra.remaining
	a.extra.remaining = append(slices.Clip(queued), slicesx.Difference(addrs, queued)...)
}

// due returns when round n begins, counted from the takeover, and over what time it is spread. The rounds that the configuration
// counts are sent as fast as the pace allows. If a switch lets only some of that pass, others are left with the earlier owner's
// hardware address. So a slow round follows, and the later ones are as slow.
func roundSchedule(n, repeat int, refresh time.Duration) (at, duration time.Duration, ok bool) {
	if n >= repeat {
		n, duration = n-1, slowRoundDuration
		if refresh > 0 {
			duration = min(slowRoundDuration, refresh)
		}
	}
	at, ok = vipctl.Schedule(repeat, refresh).At(n)
	return at, duration, ok
}

// schedule sends what is due, and sets the time for the next call. A round ends before the next one begins.
func (a *Gratuitous) runSchedule(v View) {
	r, repeat, refresh := &a.scheduled, max(v.Def.Announce.Repeat, 1), v.Def.Announce.Refresh
	if at, duration, ok := roundSchedule(r.count, repeat, refresh); ok && len(r.remaining) == 0 && v.Now >= a.since.Add(at) {
		r.remaining, r.unicastNext, r.startedAt, r.duration = v.FilterPresent(v.Bound), r.count == 0, v.Now, duration
		if r.count > 0 {
			r.remaining = r.shuffled(r.remaining)
		}
		r.count++
	}
	a.sendChunk(v, r)
	if at, _, ok := roundSchedule(r.count, repeat, refresh); ok && len(r.remaining) == 0 {
		v.WakeAt(core.IfFuture(v.Now, a.since.Add(at)))
	}
}

// shuffled returns the addresses in an order that is another one in each round. If each round were sent in the same order, a switch
// that lets only the first frames pass would let the same ones pass each time.
func (r *roundState) shuffled(addrs []vipctl.Address) []vipctl.Address {
	out := slices.Clone(addrs)
	slices.SortFunc(out, func(a, b vipctl.Address) int {
		return cmp.Compare(r.sendTime(a, slowRoundDuration), r.sendTime(b, slowRoundDuration))
	})
	return out
}

// turn returns when an address has its turn in this round, if that is spread over a time. It depends on the address and on when the
// round began, as if it were drawn by lot. So the addresses of many groups are spread as well as those of one.
func (r *roundState) sendTime(at vipctl.Address, duration time.Duration) election.Instant {
	h, addr := fnv.New32a(), at.Prefix.Addr().As16()
	h.Write(binary.BigEndian.AppendUint64(addr[:], uint64(r.startedAt)))
	return r.startedAt.Add(duration * time.Duration(h.Sum32()>>8) >> 24)
}

// sendSome sends a part of the present round if it is the turn of this group. All groups share one pace.
func (a *Gratuitous) sendChunk(v View, r *roundState) {
	r.remaining = v.FilterPresent(r.remaining)
	if len(r.remaining) == 0 || v.Now >= v.Cutoff {
		r.slot = 0
		return
	}
	if first := r.sendTime(r.remaining[0], r.duration); first > v.Now {
		v.WakeAt(first)
		return
	}
	if r.slot == 0 { // its turn comes when everything is sent that was to be sent before
		r.slot = v.Pacer.reserveBroadcast(v.Now, min(len(r.remaining), vipctl.AnnounceChunk))
	}
	if r == &a.scheduled && !r.sentAny && !a.announcedEarly && (r.slot > v.Now || len(r.remaining) > vipctl.AnnounceChunk) {
		v.Emit(core.AnnounceOnce{Group: v.Def.Name, Addrs: r.remaining, Until: v.Cutoff})
		r.sentAny = true
	}
	if r.slot > v.Now {
		v.WakeAt(r.slot)
		return
	}
	r.slot = 0
	var chunk, rest []vipctl.Address
	for _, p := range r.remaining {
		if len(chunk) < vipctl.AnnounceChunk && p.Link == r.remaining[0].Link && !r.sendTime(p, r.duration).After(v.Now) {
			chunk = append(chunk, p)
		} else {
			rest = append(rest, p)
		}
	}
	r.remaining = rest
	v.Emit(core.Announce{Group: v.Def.Name, Addrs: chunk, Until: v.Cutoff, First: r == &a.scheduled && !r.sentAny})
	r.sentAny = true
	if len(rest) > 0 {
		v.WakeAt(max(v.Now.Add(time.Duration(len(chunk))*addressInterval), r.sendTime(rest[0], r.duration)))
	} else if r.unicastNext {
		r.unicastNext = false
		a.unicast.addrs = v.FilterPresent(v.Bound)
	}
}

// tell informs each neighbour that is known to have talked with the group, in portions.
func (a *Gratuitous) sendUnicast(v View) {
	u := &a.unicast
	if u.inFlight || len(u.addrs) == 0 && u.gen == 0 || v.Now >= v.Cutoff {
		return
	}
	if u.slot == 0 {
		u.slot = v.Pacer.reserveUnicast(max(v.Now, u.notBefore))
	}
	if u.slot > v.Now {
		v.WakeAt(u.slot)
		return
	}
	u.slot = 0
	e := core.AnnounceUnicast{Group: v.Def.Name, Gen: u.gen, Until: v.Cutoff}
	if u.gen == 0 {
		u.gen = v.NextGen()
		e.Gen, e.Addrs, u.addrs = u.gen, v.FilterPresent(u.addrs), nil
	}
	u.inFlight = true
	v.Emit(e)
}

// Told notes that a portion was sent, or came too late. It returns false if the answer belongs to an earlier telling.
func (a *Gratuitous) OnUnicastAnnounced(now election.Instant, ev core.UnicastAnnounced) bool {
	u := &a.unicast
	if u.gen != ev.Gen {
		return false
	}
	u.inFlight, u.notBefore = false, now.Add(unicastInterval)
	if !ev.More {
		u.gen = 0
	}
	return true
}
