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
const CompareInterval = time.Second

// An Observer compares where another node would act. Its methods may be called from any goroutine.
type Observer struct {
	n          *admin.Node
	standalone bool // the node is a router of its own
	startedAt  time.Time

	mu         sync.Mutex // protects the fields below
	ledger     *shadow.Ledger
	nodes      map[netip.Addr]string // by the source address of their adverts
	linkByAddr map[netip.Prefix]string
}

// New returns the observer of a node. Only the configuration of the node must exist yet.
func New(n *admin.Node) *Observer {
	o := &Observer{n: n, standalone: n.Config.Election == config.ElectVRRP, startedAt: time.Now(), nodes: map[netip.Addr]string{}, linkByAddr: map[netip.Prefix]string{}}
	o.ledger = shadow.New(o.startedAt, n.Config.Node, o.standalone, func(a netip.Addr) string { return o.nodes[a.WithZone("")] })
	return o
}

// Gone records that another program has removed an address from a device of this host.
func (o *Observer) OnAddressRemoved(link string, addr netip.Addr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range o.n.Document().Groups {
		if belongsToGroup(g, link, addr) {
			o.ledger.RecordAddressRemoved(g.Name)
		}
	}
}

// belongs reports whether an address on a device is one of the group's. A link-local address on another device is another one.
func belongsToGroup(g fsm.Group, link string, addr netip.Addr) bool {
	if device := g.DeviceOf(addr); fsm.OneLink(addr) && device != "" && device != link {
		return false
	}
	return slices.Contains(g.Addrs(), addr)
}

// Look compares once, and logs what is new.
func (o *Observer) Compare(ctx context.Context) {
	st, err := o.n.Agent.Status(ctx)
	if err != nil {
		return // the node has ended
	}
	doc := o.n.Document()
	ours := slicesx.Set(doc.Addrs())
	local, err := o.n.Kernel.Foreign(func(a netip.Addr) bool { return ours[a] })
	if err != nil {
		o.n.Log.Warn("cannot look at this host's addresses", "error", err)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recordSources(st.Members)
	for _, g := range doc.Groups {
		v := api.FindGroup(st, g.Name)
		if v.Name == "" {
			continue
		}
		snapshot := shadow.Group{Name: g.Name, Addresses: v.Addresses, PredictedOwner: v.Owner, Reason: v.Reason, Priority: g.VRRP.Priority, Interval: g.VRRP.Interval}
		for _, f := range local {
			if belongsToGroup(g, f.Link, f.Prefix.Addr()) && !slices.Contains(snapshot.LocalInterfaces, f.Link) {
				snapshot.LocalInterfaces = append(snapshot.LocalInterfaces, f.Link)
			}
		}
		snapshot.Decided = !o.standalone && v.Epoch != 0 || o.standalone && time.Since(o.startedAt) > snapshot.MaxSilence()+CompareInterval
		if report, changed := o.ledger.Compare(time.Now(), snapshot); changed {
			o.logVerdict(report)
		}
	}
}

// learn records the addresses from which the nodes send their adverts. l.mu must be locked.
func (o *Observer) recordSources(members []core.MemberStatus) {
	for _, m := range members {
		if addrPort, err := netip.ParseAddrPort(m.Address); err == nil {
			o.nodes[addrPort.Addr().Unmap().WithZone("")] = m.Name
		}
		for _, s := range m.Sources {
			if a, err := netip.ParseAddr(s); err == nil {
				o.nodes[a.WithZone("")] = m.Name
			}
		}
	}
}

// say logs a change. l.mu must be locked.
func (o *Observer) logVerdict(s shadow.GroupReport) {
	level, text := slog.LevelInfo, "quorate would have it where it is"
	switch s.Verdict {
	case shadow.VerdictDiffers:
		level, text = slog.LevelWarn, "quorate would have it elsewhere"
	case shadow.VerdictNobody:
		level, text = slog.LevelWarn, "nobody was heard to have it"
	}
	predicted := s.PredictedOwner
	if predicted == "" {
		predicted = "nobody"
		if o.standalone {
			predicted = "another router"
		}
	}
	o.n.Log.Log(context.Background(), level, text, "group", s.Group, "really", s.ActualOwner, "quorate", predicted)
}

// Overheard records an advert, even one that quorate would refuse.
func (o *Observer) OnAdvert(group string, from netip.Addr, a vrrpcompat.Advert) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger.RecordAdvert(time.Now(), group, shadow.Advert{From: from.WithZone(""), Priority: uint8(a.Priority), Interval: a.Interval.Duration()})
}

// Transition logs what the node would do.
func (o *Observer) Transition(t core.Transition) {
	o.mu.Lock()
	var addrs []string
	for _, p := range t.Addresses {
		addrs = append(addrs, p.String()+" on "+o.linkByAddr[p])
	}
	o.mu.Unlock()
	switch {
	case t.To == t.From:
	case t.To == core.GroupActive:
		o.n.Log.Info("would take the group", "group", t.Group, "addresses", addrs, "reason", t.Reason)
	case t.From == core.GroupActive:
		o.n.Log.Info("would let the group go", "group", t.Group, "addresses", addrs, "reason", t.Reason, "to", t.To)
	}
}

// placed records where the addresses would be.
func (o *Observer) recordLinks(addrs []vipctl.Address) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range addrs {
		o.linkByAddr[p.Prefix] = p.Link
	}
}

// Describe adds to a status who really has the groups.
func (o *Observer) AnnotateStatus(s *core.Status) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.Shadow = true
	for i := range s.VIPs {
		s.VIPs[i].ActualHolder = o.ledger.ActualOwner(s.VIPs[i].Name)
	}
}

// Report returns what was seen so far.
func (o *Observer) Report() shadow.Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.ledger.Report(time.Now())
	r.Cluster = o.n.Config.Cluster
	return r
}
