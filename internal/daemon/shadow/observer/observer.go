// Package observer connects a node in shadow mode to a shadow.Ledger. It replaces the components
// that would act on the host and the LAN with ones that do nothing, and compares the node's
// decisions with the adverts and addresses that it observes.
package observer

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

// CompareInterval is the time between two calls of Observer.Compare.
const CompareInterval = time.Second

// An Observer records a shadow node's decisions instead of carrying them out, and compares them
// with the actual state. Its methods are safe for concurrent use.
type Observer struct {
	cluster    string
	doc        func() fsm.Document
	log        *slog.Logger
	standalone bool // the node is a plain VRRP router (election: vrrp)
	startedAt  time.Time

	mu         sync.Mutex // guards the fields below
	ledger     *shadow.Ledger
	nodes      map[netip.Addr]string // node names by the source address of their adverts
	linkByAddr map[netip.Prefix]string
}

// New returns the Observer of the node with the configuration cfg. doc returns the current cluster
// configuration.
func New(cfg *config.Config, doc func() fsm.Document, log *slog.Logger) *Observer {
	o := &Observer{
		cluster:    cfg.Cluster,
		doc:        doc,
		log:        log,
		standalone: cfg.Election == config.ElectVRRP,
		startedAt:  time.Now(),
		nodes:      map[netip.Addr]string{},
		linkByAddr: map[netip.Prefix]string{},
	}
	o.ledger = shadow.New(o.startedAt, cfg.Node, o.standalone, func(a netip.Addr) string {
		return o.nodes[a.WithZone("")]
	})
	return o
}

// OnAddressRemoved records that another program has removed an address from an interface of this
// host.
func (o *Observer) OnAddressRemoved(link string, addr netip.Addr) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range o.doc().Groups {
		if belongsToGroup(g, link, addr) {
			o.ledger.RecordAddressRemoved(g.Name)
		}
	}
}

// belongsToGroup reports whether addr on the given interface is one of the group's VIPs. A
// link-local address matches only on its configured interface.
func belongsToGroup(g fsm.Group, link string, addr netip.Addr) bool {
	if device := g.InterfaceOf(addr); fsm.IsIPv6LinkLocal(addr) && device != "" && device != link {
		return false
	}
	return slices.Contains(g.Addrs(), addr)
}

// Compare compares the actual and the predicted owner of each group once, and logs any changes.
func (o *Observer) Compare(ctx context.Context, node *agent.Agent, k *kernel.Kernel) {
	st, err := node.Status(ctx)
	if err != nil {
		return // the agent has stopped
	}
	doc := o.doc()
	isVIP := slicesx.Set(doc.Addrs())
	local, err := k.UnmanagedAddresses(func(a netip.Addr) bool { return isVIP[a] })
	if err != nil {
		o.log.Warn("failed to read this host's addresses", "error", err)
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
		snapshot := shadow.Group{
			Name:           g.Name,
			Addresses:      v.Addresses,
			PredictedOwner: v.Owner,
			Reason:         v.Reason,
			Priority:       g.VRRP.Priority,
			Interval:       g.VRRP.Interval,
		}
		for _, f := range local {
			if belongsToGroup(g, f.Link, f.Prefix.Addr()) && !slices.Contains(snapshot.LocalInterfaces, f.Link) {
				snapshot.LocalInterfaces = append(snapshot.LocalInterfaces, f.Link)
			}
		}
		if o.standalone {
			snapshot.Decided = time.Since(o.startedAt) > snapshot.MaxSilence()+CompareInterval
		} else {
			snapshot.Decided = v.Epoch != 0
		}
		if report, changed := o.ledger.Compare(time.Now(), snapshot); changed {
			o.logVerdict(report)
		}
	}
}

// recordSources records the addresses from which the nodes send their adverts. o.mu must be held.
func (o *Observer) recordSources(members []nodestatus.MemberStatus) {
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

// logVerdict logs a changed verdict or owner. o.mu must be held.
func (o *Observer) logVerdict(s shadow.GroupReport) {
	level := slog.LevelInfo
	text := "quorate would choose the same owner"
	switch s.Verdict {
	case shadow.VerdictDiffers:
		level = slog.LevelWarn
		text = "quorate would choose a different owner"
	case shadow.VerdictNobody:
		level = slog.LevelWarn
		text = "no current owner was observed"
	}
	predicted := s.PredictedOwner
	if predicted == "" {
		predicted = "nobody"
		if o.standalone {
			predicted = "another router"
		}
	}
	o.log.Log(context.Background(), level, text, "group", s.Group, "really", s.ActualOwner, "quorate", predicted)
}

// OnAdvert records a received advert, even one that quorate would reject.
func (o *Observer) OnAdvert(group string, from netip.Addr, a vrrpcompat.Advert) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger.RecordAdvert(time.Now(), group, shadow.Advert{
		From:     from.WithZone(""),
		Priority: uint8(a.Priority),
		Interval: a.Interval.Duration(),
	})
}

// Transition logs that the node would have taken over or released a group.
func (o *Observer) Transition(t core.Transition) {
	o.mu.Lock()
	var addrs []string
	for _, p := range t.Addresses {
		addrs = append(addrs, p.String()+" on "+o.linkByAddr[p])
	}
	o.mu.Unlock()
	switch {
	case t.To == nodestatus.GroupActive:
		o.log.Info("would take over the group", "group", t.Group, "addresses", addrs, "reason", t.Reason)
	case t.From == nodestatus.GroupActive:
		o.log.Info("would release the group", "group", t.Group, "addresses", addrs, "reason", t.Reason, "to", t.To)
	}
}

// recordLinks records the interfaces on which the addresses would be installed.
func (o *Observer) recordLinks(addrs []vipctl.Address) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range addrs {
		o.linkByAddr[p.Prefix] = p.Link
	}
}

// AnnotateStatus marks s as the status of a shadow node and adds the actual owner of each group.
func (o *Observer) AnnotateStatus(s *nodestatus.Status) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.Shadow = true
	for i := range s.VIPs {
		s.VIPs[i].ActualHolder = o.ledger.ActualOwner(s.VIPs[i].Name)
	}
}

// Report returns the observations so far.
func (o *Observer) Report() shadow.Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.ledger.Report(time.Now())
	r.Cluster = o.cluster
	return r
}
