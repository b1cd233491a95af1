package coretest

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/node"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// A LAN has some routers with election: vrrp on one link, in virtual time.
type LAN struct {
	t     *testing.T
	Now   election.Instant
	queue []delivery // in order
	Hosts []*Router
	probe time.Duration // how long a probe of the LAN takes
}

type delivery struct {
	at election.Instant
	do func()
}

// A Router is one router. Its work takes no time, and its frames arrive a tenth of a millisecond later.
type Router struct {
	LAN     *LAN
	name    string
	Core    *node.Alone
	Sources map[vrrpcompat.Family]netip.Addr
	Deaf    bool // it hears nothing, and nobody hears it
	Bound   map[netip.Addr]bool
	Did     []string // what it sent and did, with the time
	Ended   bool
}

// NewLAN returns a link without routers.
func NewLAN(t *testing.T) *LAN { return &LAN{t: t, Now: lanStart, probe: 350 * time.Millisecond} }

// Add starts a router. Its source addresses end in these numbers.
func (l *LAN) Add(name string, v fsm.VRRP, preempt fsm.Preempt, end4, end6 byte, addrs ...netip.Prefix) *Router {
	v.ID, v.Checksum, v.Outranked = 51, fsm.ChecksumAuto, fsm.OutrankedYield
	if v.Version == 0 {
		v.Version = 3
	}
	if v.Interval == 0 {
		v.Interval = time.Second
	}
	doc := fsm.Document{MaxHold: time.Minute, Groups: []fsm.Group{{
		Name: "web", Addresses: addrs, Interface: "eth0", Placement: fsm.PlacementLeader, Announce: fsm.Announce{Repeat: 2}, VRRP: v, Preempt: preempt,
	}}}
	must.Do(l.t, doc.Check())
	h := &Router{LAN: l, name: name, Bound: map[netip.Addr]bool{}, Core: node.NewAlone(core.AloneConfig{Node: name, Started: l.Now, Document: doc})}
	h.Sources = map[vrrpcompat.Family]netip.Addr{
		vrrpcompat.IPv4: netip.AddrFrom4([4]byte{10, 0, 0, end4}), vrrpcompat.IPv6: netip.AddrFrom16([16]byte{0xfe, 0x80, 15: end6}),
	}
	l.Hosts = append(l.Hosts, h)
	for _, f := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		h.Step(core.SourceChanged{Link: "eth0", Family: f, Addr: h.Sources[f]})
	}
	return h
}

func (l *LAN) after(d time.Duration, do func()) {
	at := l.Now.Add(d)
	i := 0
	for i < len(l.queue) && l.queue[i].at <= at {
		i++
	}
	l.queue = slices.Insert(l.queue, i, delivery{at, do})
}

// Run lets a while pass.
func (l *LAN) Run(d time.Duration) {
	for end := l.Now.Add(d); ; {
		next := end
		if len(l.queue) > 0 {
			next = min(next, l.queue[0].at)
		}
		var woken []*Router
		for _, h := range l.Hosts {
			if w := max(h.Core.Wake(), l.Now); !h.Ended && w <= next {
				if w < next {
					next, woken = w, nil
				}
				woken = append(woken, h)
			}
		}
		l.Now = next
		if len(l.queue) > 0 && l.queue[0].at <= next { // events that have arrived come before those that are due
			do := l.queue[0].do
			l.queue = l.queue[1:]
			do()
			continue
		}
		for _, h := range woken {
			h.Step(core.Woke{})
		}
		if next == end && len(woken) == 0 {
			return
		}
	}
}

func (h *Router) note(format string, args ...any) {
	h.Did = append(h.Did, fmt.Sprintf("%v ", h.LAN.Elapsed())+fmt.Sprintf(format, args...))
}

// Step gives the router's core an event, and does what the core wants.
func (h *Router) Step(ev core.Event) {
	if h.Ended {
		return
	}
	for _, e := range h.Core.Step(h.LAN.Now, ev) {
		h.do(e)
	}
}

// Later delivers an event to the router after some time.
func (h *Router) Later(d time.Duration, ev core.Event) { h.LAN.after(d, func() { h.Step(ev) }) }

func (h *Router) do(e core.Effect) {
	switch e := e.(type) {
	case core.Resolve:
		h.Later(0, ResolvedOn("eth0", e))
	case core.Probe:
		h.note("probe")
		p := core.Probed{Group: e.Group, Gen: e.Gen}
		for _, at := range e.At {
			for _, o := range h.LAN.Hosts {
				if o != h && o.Bound[at.Prefix.Addr()] {
					p.Addr, p.MAC = at.Prefix.Addr(), "02:00:00:00:00:09"
				}
			}
		}
		h.Later(h.LAN.probe, p)
	case core.Have:
		switch {
		case !e.Holding.Empty():
			h.note("bind")
		case e.Group != "":
			h.note("unbind")
			clear(h.Bound)
		}
		for _, p := range e.At {
			h.Bound[p.Prefix.Addr()] = true
		}
		h.Later(0, core.Has{Group: e.Group, Gen: e.Gen})
	case core.Look:
		out := AllThere(e, nil)
		for range out.Groups {
			h.note("refresh")
		}
		h.Later(0, out)
	case core.Advertise:
		h.advertise(e)
	case core.Send, core.Propose, core.Campaign:
		h.LAN.t.Fatalf("%s does what only a cluster does: %#v", h.name, e)
	case core.Done:
		h.note("done")
		h.Ended = true
	}
}

func (h *Router) advertise(e core.Advertise) {
	routers := must.Get(core.Virtuals(e.VRRP, e.At))(h.LAN.t)
	for _, r := range routers {
		h.note("advert %v %d", r.Family, e.VRRP.Priority)
		for _, a := range r.Adverts(vrrpcompat.Priority(e.VRRP.Priority)) {
			h.LAN.Broadcast(h, h.Sources[r.Family], a)
		}
	}
}

// Broadcast delivers the advert to all other routers.
func (l *LAN) Broadcast(by *Router, from netip.Addr, a vrrpcompat.Advert) {
	for _, o := range l.Hosts {
		if o != by && !o.Deaf && (by == nil || !by.Deaf) {
			o.Later(LANDelay, core.AdvertHeard{Group: "web", Link: "eth0", From: from, Advert: a})
		}
	}
}

// Kill ends the router without a last advert. The kernel keeps its addresses.
func (h *Router) Kill() { h.Ended = true }

// Active reports whether the router has the addresses.
func (h *Router) Active() bool { return !h.Ended && len(h.Bound) > 0 }

// Only fails the test unless this router holds the group, says so, and is the only one.
func (l *LAN) Only(h *Router) {
	l.t.Helper()
	for _, o := range l.Hosts {
		if o.Active() != (o == h) {
			l.t.Fatalf("at %v %s holds the group: %v\n%s", l.Elapsed(), o.name, o.Active(), strings.Join(o.Did, "\n"))
		}
	}
	if h != nil {
		if v := h.Core.Status(l.Now).VIPs[0]; v.State != "active" || v.Owner != h.name || v.VRRP.State != "Active" {
			l.t.Fatalf("%s says of itself %+v %+v", h.name, v, v.VRRP)
		}
	}
}

// When returns the time at which the router last did something. It fails the test if the router never did.
func (h *Router) When(what string) time.Duration {
	h.LAN.t.Helper()
	for _, line := range slices.Backward(h.Did) {
		if at, did, _ := strings.Cut(line, " "); did == what {
			d := must.Get(time.ParseDuration(at))(h.LAN.t)
			return d
		}
	}
	h.LAN.t.Fatalf("%s never did %q:\n%s", h.name, what, strings.Join(h.Did, "\n"))
	return 0
}

// Elapsed returns how much time has passed.
func (l *LAN) Elapsed() time.Duration { return l.Now.Sub(lanStart) }

// AddChecked starts a router whose group has the check "c".
func (l *LAN) AddChecked(name string, priority uint8, weight int) *Router {
	h := l.Add(name, fsm.VRRP{Priority: priority}, Preempts, 1, 1, Addr)
	doc := h.Core.State.Document
	doc.Checks = []fsm.Check{{Name: "c", File: &fsm.FileCheck{Path: "/x"}, Weight: weight, Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1}}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Checks = []string{"c"}
	must.Do(l.t, doc.Check())
	h.Core = node.NewAlone(core.AloneConfig{Node: name, Started: l.Now, Document: doc})
	for _, f := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		h.Step(core.SourceChanged{Link: "eth0", Family: f, Addr: h.Sources[f]})
	}
	return h
}
