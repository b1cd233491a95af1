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

// A LAN simulates routers with `election: vrrp` on one link, in virtual time.
type LAN struct {
	t             *testing.T
	Now           election.Instant
	queue         []delivery // ordered by delivery time
	Routers       []*Router
	probeDuration time.Duration // how long a probe for an address conflict takes
}

type delivery struct {
	at election.Instant
	do func()
}

// A Router is one simulated VRRP router. Its host operations take no time, and its frames arrive
// after LANDelay.
type Router struct {
	LAN      *LAN
	name     string
	Core     *node.Standalone
	Sources  map[vrrpcompat.Family]netip.Addr
	Isolated bool // adverts to and from the router are dropped
	Bound    map[netip.Addr]bool
	Actions  []string // timestamped log of adverts and host operations
	Stopped  bool
}

// NewLAN returns a LAN without routers.
func NewLAN(t *testing.T) *LAN {
	return &LAN{t: t, Now: lanStart, probeDuration: 350 * time.Millisecond}
}

// Add starts a router. end4 and end6 are the last bytes of its IPv4 and IPv6 source addresses.
func (l *LAN) Add(name string, v fsm.VRRP, preempt fsm.Preempt, end4, end6 byte, addrs ...netip.Prefix) *Router {
	v.ID = 51
	v.Checksum = fsm.ChecksumAuto
	v.Outranked = fsm.OutrankedYield
	if v.Version == 0 {
		v.Version = 3
	}
	if v.Interval == 0 {
		v.Interval = time.Second
	}
	doc := fsm.Document{MaxHold: time.Minute, Groups: []fsm.Group{{
		Name:      "web",
		Addresses: addrs,
		Interface: "eth0",
		Placement: fsm.PlacementLeader,
		Announce:  fsm.AnnounceConfig{Repeat: 2},
		VRRP:      v,
		Preempt:   preempt,
	}}}
	must.Do(l.t, doc.Check())
	rt := &Router{
		LAN:   l,
		name:  name,
		Bound: map[netip.Addr]bool{},
		Core:  node.NewStandalone(core.StandaloneConfig{Node: name, StartedAt: l.Now, Document: doc}),
	}
	rt.Sources = map[vrrpcompat.Family]netip.Addr{
		vrrpcompat.IPv4: netip.AddrFrom4([4]byte{10, 0, 0, end4}),
		vrrpcompat.IPv6: netip.AddrFrom16([16]byte{0xfe, 0x80, 15: end6}),
	}
	l.Routers = append(l.Routers, rt)
	for _, f := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		rt.Step(core.SourceChanged{Link: "eth0", Family: f, Addr: rt.Sources[f]})
	}
	return rt
}

func (l *LAN) schedule(d time.Duration, do func()) {
	at := l.Now.Add(d)
	i := 0
	for i < len(l.queue) && l.queue[i].at <= at {
		i++
	}
	l.queue = slices.Insert(l.queue, i, delivery{at, do})
}

// Run advances time by d.
func (l *LAN) Run(d time.Duration) {
	for end := l.Now.Add(d); ; {
		next := end
		if len(l.queue) > 0 {
			next = min(next, l.queue[0].at)
		}
		var woken []*Router
		for _, rt := range l.Routers {
			if w := max(rt.Core.NextWakeup(), l.Now); !rt.Stopped && w <= next {
				if w < next {
					next = w
					woken = nil
				}
				woken = append(woken, rt)
			}
		}
		l.Now = next
		if len(l.queue) > 0 && l.queue[0].at <= next { // Deliver queued events before firing timers
			do := l.queue[0].do
			l.queue = l.queue[1:]
			do()
			continue
		}
		for _, rt := range woken {
			rt.Step(core.TimerFired{})
		}
		if next == end && len(woken) == 0 {
			return
		}
	}
}

func (rt *Router) record(format string, args ...any) {
	rt.Actions = append(rt.Actions, fmt.Sprintf("%v ", rt.LAN.Elapsed())+fmt.Sprintf(format, args...))
}

// Step passes an event to the router's core and executes the resulting effects.
func (rt *Router) Step(ev core.Event) {
	if rt.Stopped {
		return
	}
	for _, e := range rt.Core.Step(rt.LAN.Now, ev) {
		rt.execute(e)
	}
}

// StepAfter delivers an event to the router after d.
func (rt *Router) StepAfter(d time.Duration, ev core.Event) {
	rt.LAN.schedule(d, func() { rt.Step(ev) })
}

func (rt *Router) execute(e core.Effect) {
	switch e := e.(type) {
	case core.ResolveLinks:
		rt.StepAfter(0, ResolvedOn("eth0", e))
	case core.Probe:
		rt.record("probe")
		p := core.Probed{Group: e.Group, Gen: e.Gen}
		for _, at := range e.Addrs {
			for _, o := range rt.LAN.Routers {
				if o != rt && o.Bound[at.Prefix.Addr()] {
					p.Addr = at.Prefix.Addr()
					p.MAC = "02:00:00:00:00:09"
				}
			}
		}
		rt.StepAfter(rt.LAN.probeDuration, p)
	case core.Ensure:
		switch {
		case !e.Resources.IsEmpty():
			rt.record("bind")
		case e.Group != "":
			rt.record("unbind")
			clear(rt.Bound)
		}
		for _, p := range e.Addrs {
			rt.Bound[p.Prefix.Addr()] = true
		}
		rt.StepAfter(0, core.EnsureResult{Group: e.Group, Gen: e.Gen})
	case core.Reconcile:
		out := AllPresent(e, nil)
		for range out.Groups {
			rt.record("refresh")
		}
		rt.StepAfter(0, out)
	case core.Advertise:
		rt.advertise(e)
	case core.Send, core.Propose, core.Campaign:
		rt.LAN.t.Fatalf("standalone router %s emitted %#v, want no cluster effects", rt.name, e)
	case core.Done:
		rt.record("done")
		rt.Stopped = true
	}
}

func (rt *Router) advertise(e core.Advertise) {
	routers := must.Get(core.VirtualRouters(e.VRRP, e.Addrs))(rt.LAN.t)
	for _, r := range routers {
		rt.record("advert %v %d", r.Family, e.VRRP.Priority)
		for _, a := range r.Adverts(vrrpcompat.Priority(e.VRRP.Priority)) {
			rt.LAN.Broadcast(rt, rt.Sources[r.Family], a)
		}
	}
}

// Broadcast delivers an advert to all routers other than sender, which may be nil.
func (l *LAN) Broadcast(sender *Router, from netip.Addr, a vrrpcompat.Advert) {
	for _, o := range l.Routers {
		if o != sender && !o.Isolated && (sender == nil || !sender.Isolated) {
			o.StepAfter(LANDelay, core.AdvertReceived{Group: "web", Link: "eth0", From: from, Advert: a})
		}
	}
}

// Kill stops the router without a final advert. Its addresses stay in the simulated kernel.
func (rt *Router) Kill() { rt.Stopped = true }

// IsActive reports whether the router is running and holds the VIPs.
func (rt *Router) IsActive() bool { return !rt.Stopped && len(rt.Bound) > 0 }

// MustBeOnlyActive fails the test unless rt is the only router that holds the group, and reports
// itself as Active. If rt is nil, no router may hold the group.
func (l *LAN) MustBeOnlyActive(rt *Router) {
	l.t.Helper()
	for _, o := range l.Routers {
		if o.IsActive() != (o == rt) {
			l.t.Fatalf("at %v, router %s holds the group = %t, want %t; its actions:\n%s",
				l.Elapsed(), o.name, o.IsActive(), o == rt, strings.Join(o.Actions, "\n"))
		}
	}
	if rt != nil {
		if v := rt.Core.Status(l.Now).VIPs[0]; v.State != "active" || v.Owner != rt.name || v.VRRP.State != "Active" {
			l.t.Fatalf("status of router %s = %+v with VRRP %+v, want state active, itself as the owner and VRRP state Active",
				rt.name, v, v.VRRP)
		}
	}
}

// LastTime returns the elapsed time at which the router last performed action. It fails the test if
// the router never did.
func (rt *Router) LastTime(action string) time.Duration {
	rt.LAN.t.Helper()
	for _, line := range slices.Backward(rt.Actions) {
		if at, got, _ := strings.Cut(line, " "); got == action {
			d := must.Get(time.ParseDuration(at))(rt.LAN.t)
			return d
		}
	}
	rt.LAN.t.Fatalf("router %s never performed the expected action %q; its actions:\n%s",
		rt.name, action, strings.Join(rt.Actions, "\n"))
	return 0
}

// Elapsed returns the virtual time since the LAN was created.
func (l *LAN) Elapsed() time.Duration { return l.Now.Sub(lanStart) }

// AddWithCheck starts a router whose group has a health check named "c" with the given weight.
func (l *LAN) AddWithCheck(name string, priority uint8, weight int) *Router {
	rt := l.Add(name, fsm.VRRP{Priority: priority}, PreemptEnabled, 1, 1, Addr)
	doc := rt.Core.Shared.State.Document
	doc.Checks = []fsm.Check{
		{
			Name:     "c",
			File:     &fsm.FileCheck{Path: "/x"},
			Weight:   weight,
			Interval: time.Second,
			Timeout:  time.Second,
			Rise:     1,
			Fall:     1,
		},
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Checks = []string{"c"}
	must.Do(l.t, doc.Check())
	rt.Core = node.NewStandalone(core.StandaloneConfig{Node: name, StartedAt: l.Now, Document: doc})
	for _, f := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		rt.Step(core.SourceChanged{Link: "eth0", Family: f, Addr: rt.Sources[f]})
	}
	return rt
}
