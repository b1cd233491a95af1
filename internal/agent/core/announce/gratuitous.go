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
	addressPace = 200 * time.Microsecond
	// tellPace is the time between two portions of what neighbours are told one by one. It is for all groups together.
	tellPace = 3200 * time.Microsecond
	// spread is how long a round takes that is sent slowly. Some switches let 50 or even 15 frames of ARP a second pass from a port, and
	// drop the rest.
	spread = 20 * time.Second
)

// A Pace keeps all groups of a host together from sending more than switches can take.
type Pace struct {
	spoken election.Instant // when the next announcement to the whole LAN may be sent
	told   election.Instant // when the next portion for single neighbours may be sent
}

// speak reserves the time that the announcement of so many addresses takes, behind what is to be sent before, and returns
// when it begins.
func (p *Pace) speak(now election.Instant, addresses int) (from election.Instant) {
	from = max(p.spoken, now)
	p.spoken = from.Add(time.Duration(addresses) * addressPace)
	return from
}

// tell does the same for a portion of what single neighbours are told, which may not begin before an instant.
func (p *Pace) tell(after election.Instant) (from election.Instant) {
	from = max(p.told, after)
	p.told = from.Add(tellPace)
	return from
}

// A Gratuitous announces by gratuitous ARP and unsolicited NA where the addresses are now. It tells the whole LAN by a schedule,
// and then each single neighbour that is known to have talked with the group.
type Gratuitous struct {
	all     rounds
	since   election.Instant // when the schedule of all began
	again   rounds           // what is announced once more besides the schedule
	telling telling
	opened  bool // the fence was opened
	ahead   bool // many addresses were announced as soon as it was
}

// A rounds says how far a list of addresses has been announced by its schedule.
type rounds struct {
	left  []vipctl.Address // the addresses that are left in this round, in the order in which they are sent
	count int              // the number of rounds that were begun
	from  election.Instant // when this round began
	over  time.Duration    // the time over which this round is spread; zero if it is sent as fast as the pace allows
	begun bool             // something was sent
	slot  election.Instant // when the next part may be sent; zero if that is not known yet
	tell  bool             // the single neighbours have to be told after this round
}

// A telling informs each known neighbour alone, once for each time that addresses come.
type telling struct {
	what  []vipctl.Address // the addresses to begin with
	gen   uint64           // the number of the telling under way, or zero
	after election.Instant // the next portion must not come before
	slot  election.Instant // when the next portion comes; zero if that is not known yet
	busy  bool             // a portion is on its way
}

func (a *Gratuitous) announce(v View, m Moment) {
	if v.Def.Routed() {
		return
	}
	switch m {
	case Opens:
		// It takes some 10 ms to put a thousand addresses on the host, and as long to announce them. Until they are there, clients get no
		// answer either way.
		if !a.opened && len(v.Bound) > vipctl.AnnounceChunk && !v.Def.VMAC {
			v.Do(core.FirstWord{Group: v.Def.Name, At: v.Bound, Until: v.Quiet})
			a.ahead = true
		}
		a.opened = true
	case Begins:
		*a = Gratuitous{since: v.Now, opened: true, ahead: a.ahead}
	case Shuts, IsGone: // the second one alone if the fence could not be shut
		a.opened, a.ahead = false, false
	case GoesOn:
		a.schedule(v)
		a.sendSome(v, &a.again)
		a.tell(v)
	}
}

// Join announces addresses that have joined the group, and begins its schedule anew.
func (a *Gratuitous) Join(now election.Instant, at []vipctl.Address) {
	a.since = now
	a.all.left = slices.Concat(a.all.left, at)
	a.all.count, a.all.over, a.all.tell = 1, 0, true
}

// Complete returns when the group got the last of its addresses.
func (a *Gratuitous) Complete() election.Instant { return a.since }

// Leave notes which addresses stay in the group. If neighbours are being told about others too, that begins again.
func (a *Gratuitous) Leave(stay []vipctl.Address) {
	if a.telling.gen != 0 {
		a.telling = telling{what: stay}
	}
}

// Repeat announces these addresses once more, besides the schedule.
func (a *Gratuitous) Repeat(at []vipctl.Address) {
	left := a.again.left
	a.again.left = append(slices.Clip(left), slicesx.Minus(at, left)...)
}

// due returns when round n begins, counted from the takeover, and over what time it is spread. The rounds that the configuration
// counts are sent as fast as the pace allows. If a switch lets only some of that pass, others are left with the earlier owner's
// hardware address. So a slow round follows, and the later ones are as slow.
func due(n, repeat int, refresh time.Duration) (at, over time.Duration, ok bool) {
	if n >= repeat {
		n, over = n-1, spread
		if refresh > 0 {
			over = min(spread, refresh)
		}
	}
	at, ok = vipctl.Schedule(repeat, refresh).At(n)
	return at, over, ok
}

// schedule sends what is due, and sets the time for the next call. A round ends before the next one begins.
func (a *Gratuitous) schedule(v View) {
	r, repeat, refresh := &a.all, max(v.Def.Announce.Repeat, 1), v.Def.Announce.Refresh
	if at, over, ok := due(r.count, repeat, refresh); ok && len(r.left) == 0 && v.Now >= a.since.Add(at) {
		r.left, r.tell, r.from, r.over = v.Here(v.Bound), r.count == 0, v.Now, over
		if r.count > 0 {
			r.left = r.shuffled(r.left)
		}
		r.count++
	}
	a.sendSome(v, r)
	if at, _, ok := due(r.count, repeat, refresh); ok && len(r.left) == 0 {
		v.WakeAt(core.Later(v.Now, a.since.Add(at)))
	}
}

// shuffled returns the addresses in an order that is another one in each round. If each round were sent in the same order, a switch
// that lets only the first frames pass would let the same ones pass each time.
func (r *rounds) shuffled(what []vipctl.Address) []vipctl.Address {
	out := slices.Clone(what)
	slices.SortFunc(out, func(a, b vipctl.Address) int { return cmp.Compare(r.turn(a, spread), r.turn(b, spread)) })
	return out
}

// turn returns when an address has its turn in this round, if that is spread over a time. It depends on the address and on when the
// round began, as if it were drawn by lot. So the addresses of many groups are spread as well as those of one.
func (r *rounds) turn(at vipctl.Address, over time.Duration) election.Instant {
	h, addr := fnv.New32a(), at.Prefix.Addr().As16()
	h.Write(binary.BigEndian.AppendUint64(addr[:], uint64(r.from)))
	return r.from.Add(over * time.Duration(h.Sum32()>>8) >> 24)
}

// sendSome sends a part of the present round if it is the turn of this group. All groups share one pace.
func (a *Gratuitous) sendSome(v View, r *rounds) {
	r.left = v.Here(r.left)
	if len(r.left) == 0 || v.Now >= v.Quiet {
		r.slot = 0
		return
	}
	if first := r.turn(r.left[0], r.over); first > v.Now {
		v.WakeAt(first)
		return
	}
	if r.slot == 0 { // its turn comes when everything is sent that was to be sent before
		r.slot = v.Pace.speak(v.Now, min(len(r.left), vipctl.AnnounceChunk))
	}
	if r == &a.all && !r.begun && !a.ahead && (r.slot > v.Now || len(r.left) > vipctl.AnnounceChunk) {
		v.Do(core.FirstWord{Group: v.Def.Name, At: r.left, Until: v.Quiet})
		r.begun = true
	}
	if r.slot > v.Now {
		v.WakeAt(r.slot)
		return
	}
	r.slot = 0
	var chunk, rest []vipctl.Address
	for _, p := range r.left {
		if len(chunk) < vipctl.AnnounceChunk && p.Link == r.left[0].Link && !r.turn(p, r.over).After(v.Now) {
			chunk = append(chunk, p)
		} else {
			rest = append(rest, p)
		}
	}
	r.left = rest
	v.Do(core.Announce{Group: v.Def.Name, At: chunk, Until: v.Quiet, First: r == &a.all && !r.begun})
	r.begun = true
	if len(rest) > 0 {
		v.WakeAt(max(v.Now.Add(time.Duration(len(chunk))*addressPace), r.turn(rest[0], r.over)))
	} else if r.tell {
		r.tell = false
		a.telling.what = v.Here(v.Bound)
	}
}

// tell informs each neighbour that is known to have talked with the group, in portions.
func (a *Gratuitous) tell(v View) {
	t := &a.telling
	if t.busy || len(t.what) == 0 && t.gen == 0 || v.Now >= v.Quiet {
		return
	}
	if t.slot == 0 {
		t.slot = v.Pace.tell(max(v.Now, t.after))
	}
	if t.slot > v.Now {
		v.WakeAt(t.slot)
		return
	}
	t.slot = 0
	e := core.Tell{Group: v.Def.Name, Gen: t.gen, Until: v.Quiet}
	if t.gen == 0 {
		t.gen = v.NextGen()
		e.Gen, e.At, t.what = t.gen, v.Here(t.what), nil
	}
	t.busy = true
	v.Do(e)
}

// Told notes that a portion was sent, or came too late. It returns false if the answer belongs to an earlier telling.
func (a *Gratuitous) Told(now election.Instant, ev core.Told) bool {
	t := &a.telling
	if t.gen != ev.Gen {
		return false
	}
	t.busy, t.after = false, now.Add(tellPace)
	if !ev.More {
		t.gen = 0
	}
	return true
}
