package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

const (
	// convergeEvery is the time between two looks at the host. The kernel reports some changes by itself, and these are mended at
	// once. The look finds the others.
	convergeEvery = time.Second
	// refreshEvery is how often the lifetime of an address is renewed if that is only the second line behind the fence.
	refreshEvery = 3 * time.Second
	// refreshTries is how long the kernel may fail to renew the lifetime of an address. That allows for two failures in a row,
	// and the lifetime is not over by then.
	refreshTries = refreshEvery * 3 / 2
)

// An upkeep notes how well the kernel keeps what an active group has on the host.
type upkeep struct {
	whole   election.Instant // when the kernel last accepted the addresses or their lifetimes
	renewAt election.Instant // when their lifetimes have to be renewed
	mended  int              // how often something was missing and was put back
}

// renew reports whether the next look at the host has to renew the lifetimes.
func (u *upkeep) renew(now election.Instant) bool {
	if now < u.renewAt {
		return false
	}
	u.renewAt = now.Add(refreshEvery)
	return true
}

// took notes what the host has answered. It returns false if the kernel fails for too long to keep the addresses: an address is
// missing, or two renewals in a row have failed.
func (u *upkeep) took(now election.Instant, ev core.Has) (keeps bool) {
	if ev.Err != nil {
		u.renewAt = now
		return len(ev.Missing.At) == 0 && now.Sub(u.whole) < refreshTries
	}
	u.whole = now
	if !ev.Missing.Empty() {
		u.mended++
	}
	return true
}

// A look compares the host with what it should hold. This is the one under way, or the next one.
type look struct {
	at   election.Instant  // when it is due
	held map[string]uint64 // the groups that were held when it began, with their gen; nil if no look is under way
}

// converge has the host compared with what it should hold, all groups in one look. It also renews the lifetimes of addresses if
// these are only the second line behind the fence.
func (h *Groups) converge() {
	if !h.mayBegin() || h.look.held != nil || h.Now < h.look.at {
		return
	}
	h.look = look{at: h.Now.Add(convergeEvery), held: map[string]uint64{}}
	e := core.Look{VIPs: h.State.Document.Addrs()}
	for _, g := range h.all() {
		if g.phase == active {
			h.look.held[g.name] = g.gen
			renew := !h.LifetimeFence && g.upkeep.renew(h.Now)
			e.Held = append(e.Held, core.Held{Have: g.having(g.Here(g.bound), g.gen), Renew: renew})
		}
	}
	h.Do(e)
}

// seen takes what that look has found, and has put right where that was possible.
func (h *Groups) seen(ev core.Seen) {
	held := h.look.held
	h.look.held = nil
	if ev.Err != nil {
		h.Say(core.Warn, "cannot see what is on this host", "error", ev.Err)
		for _, g := range h.all() {
			if g.phase == active {
				g.keeps(core.Has{Err: ev.Err})
			}
		}
		return
	}
	if ev.Rebuilt {
		for _, g := range h.all() {
			g.resolve()
		}
	}
	for i, p := range ev.Standing { // the document may call the device by another name
		for _, g := range h.all() {
			if at := slices.IndexFunc(g.resolved.at, p.Is); at >= 0 {
				ev.Standing[i].Spec = g.resolved.at[at].Spec
			}
		}
	}
	if !h.Unfenced && h.Guard.Look(ev.Foreign, ev.Loopback, ev.Standing) {
		h.fitnessChanged()
	}
	for _, group := range ev.Groups {
		h.has(group)
	}
	for _, p := range ev.Stray {
		h.strayed(p, held)
	}
	h.converge()
}

// has takes what the host has of a group, or has no more.
func (h *Groups) has(ev core.Has) {
	g := h.byName[ev.Group]
	switch {
	case ev.Group == "":
		if h.Past.Removed(ev) {
			h.swept()
		}
	case g == nil, ev.Gen == 0: // nothing depends on it, and the next look shows whether it has worked
	case g.open() && ev.Gen == g.leaving.gen:
		g.took(&g.leaving, ev)
	case g.phase == closing && ev.Gen == g.removal.gen:
		g.took(&g.removal, ev)
	case g.phase == active && ev.Gen == g.joining.gen:
		g.joined(ev)
	case ev.Gen != g.gen: // the group was shut meanwhile, and its removal follows in the same queue
	case g.phase == active:
		g.keeps(ev)
	case g.phase == binding, g.early.gen != 0:
		g.arrived(ev)
	}
}

// keeps takes how the host keeps an active group. If the kernel does not keep its addresses, the group is let go. Then this node
// serves nobody, however good its lease is, and another node may do better.
func (g *group) keeps(ev core.Has) {
	g.dropped = slicesx.Minus(g.dropped, ev.Gone.With)
	switch {
	case !g.upkeep.took(g.Now, ev):
		g.Say(core.Error, "the kernel does not keep the address", "error", ev.Err)
		g.failed(election.UnfitKernel, ev.Err, kernelRetry)
		g.shut(election.UnfitKernel.String())
		g.Touch()
	case ev.Err == nil && !ev.Missing.Empty():
		g.Say(core.Warn, "what the group has on this host was not as it should be, and is put right",
			"addresses", core.AddrsOf(ev.Missing.At), "with", ev.Missing.With)
		g.Repeat(ev.Missing.At)
	}
}

// strayed removes an address of the document that this daemon has put on the host although no group has it there. Such an address
// has no entry in the fence, so the host would answer for it. It is shut, removed, seen to be gone, and only then forgotten, like
// a group that is let go. held has the groups that were held when the look began. A group that was opened since then may have its
// addresses there.
func (h *Groups) strayed(p vipctl.Address, held map[string]uint64) {
	addr := p.Prefix.Addr()
	if fsm.OneLink(addr) && h.handled(p) {
		return // a group was opened since then, and others have the same number on other links
	}
	for _, g := range h.all() {
		switch {
		case g.phase == active && held[g.name] == g.gen && slices.ContainsFunc(g.bound, func(b vipctl.Address) bool { return b.Prefix.Addr() == addr && b.Link != p.Link }):
			g.Say(core.Warn, "an address that is held stands on a second device, and is taken off there", "address", p.Prefix, "link", p.Link)
			have := g.having(g.bound, g.gen) // the address may be removed from the right device too
			have.Gone.At = []vipctl.Address{p}
			h.Do(have)
			return
		case !slices.Contains(g.def.Addrs(), addr), g.phase == binding, g.phase == closing, h.handled(p):
			continue
		}
		g.Say(core.Warn, "an address that this host does not hold was there, and is taken off", "address", p.Prefix, "link", p.Link)
		if g.phase == active { // the address has not joined the others yet, and its entry stays shut until it does
			g.shutFence([]vipctl.Address{p})
			h.Do(core.Have{Group: g.name, Gone: core.Holding{At: []vipctl.Address{p}}})
		} else {
			g.purge([]vipctl.Address{p})
		}
		return
	}
}

// handled reports whether a group has the address on this host, or is removing it.
func (h *Groups) handled(at vipctl.Address) bool {
	is := func(p vipctl.Address) bool { return p.Is(at) }
	for _, o := range h.byName {
		if slices.ContainsFunc(o.bound, is) || slices.ContainsFunc(o.leaving.At, is) || o.phase == closing && slices.ContainsFunc(o.removal.At, is) {
			return true
		}
	}
	return false
}

// purge removes what is on the host of a group that this node does not hold.
func (g *group) purge(at []vipctl.Address) {
	g.bound = at
	g.takeOff()
	g.Touch()
	g.shutFence(g.bound)
	g.remove(&g.removal)
}

// refresh gives the host the group as it is now, with new lifetimes for its addresses.
func (g *group) refresh() {
	have := g.having(g.bound, g.gen)
	have.Gone.With = g.dropped
	g.Do(have)
}

// addressGone looks at the host at once if somebody has removed an address of a group that is held.
func (h *Groups) addressGone(ev core.AddressGone) {
	groups := h.all()
	if !fsm.OneLink(ev.Addr) {
		groups = h.roster.sharing(ev.Addr)
	}
	for _, g := range groups {
		if g.phase == active && slices.Contains(core.AddrsOf(g.Here(g.bound)), ev.Addr) {
			h.look.at = 0
			h.converge()
			return
		}
	}
}
