// Package observer is the part of a shadow node that watches. It replaces everything that would act on the host and the LAN, and
// compares what the node would do with what really happens.
package observer

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// CompareEvery is the time between two comparisons.
const CompareEvery = time.Second

// An Observer compares where another node would act. Its methods may be called from any goroutine.
type Observer struct {
	n     *admin.Node
	alone bool // the node is a router of its own
	began time.Time

	mu    sync.Mutex // protects the fields below
	book  *shadow.Ledger
	nodes map[netip.Addr]string // by the source address of their adverts
	at    map[netip.Prefix]string
}

// New returns the observer of a node. Only the configuration of the node must exist yet.
func New(n *admin.Node) *Observer {
	l := &Observer{n: n, alone: n.Config.Election == config.ElectVRRP, began: time.Now(), nodes: map[netip.Addr]string{}, at: map[netip.Prefix]string{}}
	l.book = shadow.New(l.began, n.Config.Node, l.alone, func(a netip.Addr) string { return l.nodes[a.WithZone("")] })
	return l
}

// Gone records that another program has removed an address from a device of this host.
func (l *Observer) Gone(link string, addr netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.n.Document().Groups {
		if belongs(g, link, addr) {
			l.book.Gone(g.Name)
		}
	}
}

// belongs reports whether an address on a device is one of the group's. A link-local address on another device is another one.
func belongs(g fsm.Group, link string, addr netip.Addr) bool {
	if device := g.DeviceOf(addr); fsm.OneLink(addr) && device != "" && device != link {
		return false
	}
	return slices.Contains(g.Addrs(), addr)
}

// Look compares once, and logs what is new.
func (l *Observer) Look(ctx context.Context) {
	st, err := l.n.Agent.Status(ctx)
	if err != nil {
		return // the node has ended
	}
	doc := l.n.Document()
	ours := slicesx.Set(doc.Addrs())
	here, err := l.n.Kernel.Foreign(func(a netip.Addr) bool { return ours[a] })
	if err != nil {
		l.n.Log.Warn("cannot look at this host's addresses", "error", err)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.learn(st.Members)
	for _, g := range doc.Groups {
		v := api.GroupOf(st, g.Name)
		if v.Name == "" {
			continue
		}
		now := shadow.Group{Name: g.Name, Addresses: v.Addresses, Would: v.Owner, Reason: v.Reason, Priority: g.VRRP.Priority, Interval: g.VRRP.Interval}
		for _, f := range here {
			if belongs(g, f.Link, f.Prefix.Addr()) && !slices.Contains(now.Here, f.Link) {
				now.Here = append(now.Here, f.Link)
			}
		}
		now.Known = !l.alone && v.Epoch != 0 || l.alone && time.Since(l.began) > now.Listen()+CompareEvery
		if is, changed := l.book.Look(time.Now(), now); changed {
			l.say(is)
		}
	}
}

// learn records the addresses from which the nodes send their adverts. l.mu must be locked.
func (l *Observer) learn(members []core.MemberStatus) {
	for _, m := range members {
		if at, err := netip.ParseAddrPort(m.Address); err == nil {
			l.nodes[at.Addr().Unmap().WithZone("")] = m.Name
		}
		for _, s := range m.Sources {
			if a, err := netip.ParseAddr(s); err == nil {
				l.nodes[a.WithZone("")] = m.Name
			}
		}
	}
}

// say logs a change. l.mu must be locked.
func (l *Observer) say(s shadow.GroupReport) {
	level, text := slog.LevelInfo, "quorate would have it where it is"
	switch s.Verdict {
	case shadow.Differs:
		level, text = slog.LevelWarn, "quorate would have it elsewhere"
	case shadow.Nobody:
		level, text = slog.LevelWarn, "nobody was heard to have it"
	}
	would := s.Would
	if would == "" {
		would = "nobody"
		if l.alone {
			would = "another router"
		}
	}
	l.n.Log.Log(context.Background(), level, text, "group", s.Group, "really", s.Really, "quorate", would)
}

// Overheard records an advert, even one that quorate would refuse.
func (l *Observer) Overheard(group string, from netip.Addr, a vrrpcompat.Advert) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.book.Hear(time.Now(), group, shadow.Heard{From: from.WithZone(""), Priority: uint8(a.Priority), Interval: a.Interval.Duration()})
}

// Transition logs what the node would do.
func (l *Observer) Transition(t core.Transition) {
	l.mu.Lock()
	var at []string
	for _, p := range t.Addresses {
		at = append(at, p.String()+" on "+l.at[p])
	}
	l.mu.Unlock()
	switch {
	case t.To == t.From:
	case t.To == core.GroupActive:
		l.n.Log.Info("would take the group", "group", t.Group, "addresses", at, "reason", t.Reason)
	case t.From == core.GroupActive:
		l.n.Log.Info("would let the group go", "group", t.Group, "addresses", at, "reason", t.Reason, "to", t.To)
	}
}

// placed records where the addresses would be.
func (l *Observer) placed(at []vipctl.Address) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range at {
		l.at[p.Prefix] = p.Link
	}
}

// Describe adds to a status who really has the groups.
func (l *Observer) Describe(s *core.Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.Shadow = true
	for i := range s.VIPs {
		s.VIPs[i].Really = l.book.Really(s.VIPs[i].Name)
	}
}

// Report returns what was seen so far.
func (l *Observer) Report() shadow.Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.book.Report(time.Now())
	r.Cluster = l.n.Config.Cluster
	return r
}
