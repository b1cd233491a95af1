package preflight

import (
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Plan is what the daemon will do with a configuration.
type Plan struct {
	Election    string `json:"election"`     // raft or vrrp
	SingleOwner bool   `json:"single_owner"` // two nodes can never answer for an address at the same time
	Cluster     string `json:"cluster"`      // the cluster's name
	Node        string `json:"node"`         // the node's name
	Socket      string `json:"socket"`       // the socket for commands
	// the address of the web page and the metrics; absent if they are not served
	HTTP         string            `json:"http,omitempty"`
	*clusterPlan                   // absent with election: vrrp
	VIPs         []groupPlan       `json:"vips"`             // the groups
	Checks       []healthCheckPlan `json:"checks,omitempty"` // the checks that they name
}

// A membership is the node's part in its cluster.
type clusterPlan struct {
	Role    string         `json:"role"`     // member or witness
	Address netip.AddrPort `json:"address"`  // the host and port for the other nodes
	Peers   []string       `json:"peers"`    // the nodes of the cluster, by host and port
	DataDir string         `json:"data_dir"` // where the node keeps its log
	Fence   string         `json:"fence"`    // bpf or lifetime
	// how the fence is attached to the devices: tcx or clsact; absent if that could not be found out
	FenceAttached   string       `json:"fence_attached,omitempty"`
	LeaseMS         float64      `json:"lease_ms"`          // the lease
	RenewMS         float64      `json:"renew_ms"`          // the time between two renewals of the lease
	WorstFailoverMS float64      `json:"worst_failover_ms"` // a lost owner is replaced within this time
	Witness         *witnessPlan `json:"witness,omitempty"` // the witness of many clusters; absent if the file names none
}

type groupPlan struct {
	Name      string        `json:"name"`                // the group's name
	Addresses []addressPlan `json:"addresses"`           // its addresses
	Routes    []routePlan   `json:"routes,omitempty"`    // the routes that go with them
	Rules     []rulePlan    `json:"rules,omitempty"`     // rules for policy routing
	Placement string        `json:"placement,omitempty"` // how the owner is chosen; absent with election: vrrp
	// the checks that say whether a node may hold it, and how well
	Checks []string `json:"checks,omitempty"`
	// the first of the groups with which it moves as one; absent if it is that one, or alone
	MovesWith string           `json:"moves_with,omitempty"`
	Priority  map[string]uint8 `json:"priority,omitempty"` // of the nodes that the file names; absent with election: vrrp
	// when it goes back to a better node; absent if it does not, and with election: vrrp
	Preempt          *preemptPlan `json:"preempt,omitempty"`
	Announce         announcePlan `json:"announce"`          // how often its addresses are announced
	ResetConnections bool         `json:"reset_connections"` // its TCP connections are reset in a planned move
	// for how long its open TCP connections go on at the old host after a planned move; absent if they do not
	KeepConnectionsMS float64   `json:"keep_connections_ms,omitempty"`
	VRRP              *vrrpPlan `json:"vrrp,omitempty"` // absent if it sends no adverts
}

type addressPlan struct {
	Address       netip.Prefix `json:"address"`                 // with its prefix length
	Device        string       `json:"device,omitempty"`        // absent on a witness
	Scope         string       `json:"scope,omitempty"`         // absent if it is global
	Label         string       `json:"label,omitempty"`         // the label that the address gets on its device
	NoPrefixRoute bool         `json:"noprefixroute,omitempty"` // the address comes without a route for its network
}

// A route is an fsm.Route with names for JSON.
type routePlan struct {
	To        netip.Prefix `json:"to"`               // the destination
	Via       netip.Addr   `json:"via,omitzero"`     // the next hop
	Interface string       `json:"device,omitempty"` // absent on a witness
	Source    netip.Addr   `json:"source,omitzero"`  // the preferred source address
	Table     uint32       `json:"table,omitempty"`  // absent if it is the main table
	Metric    uint32       `json:"metric,omitempty"` // absent if the kernel chooses it
	OnLink    bool         `json:"onlink,omitempty"` // the next hop is on the link, although no network of the device contains it
}

// A rule is an fsm.Rule with names for JSON.
type rulePlan struct {
	From      netip.Prefix `json:"from,omitzero"`      // the source of the packets
	To        netip.Prefix `json:"to,omitzero"`        // their destination
	Interface string       `json:"device,omitempty"`   // the device on which the packets come in
	Mark      uint32       `json:"mark,omitempty"`     // their firewall mark
	Table     uint32       `json:"table"`              // the routing table that they use
	Priority  uint32       `json:"priority,omitempty"` // absent if the kernel chooses it
}

type announcePlan struct {
	Repeat    int     `json:"repeat"`     // how often the addresses are announced after a takeover
	RefreshMS float64 `json:"refresh_ms"` // the time between further announcements; 0 if there are none
}

type vrrpPlan struct {
	ID         uint8    `json:"id"`          // the virtual router id
	Version    string   `json:"version"`     // 2, 3 or both
	Priority   uint8    `json:"priority"`    // the priority that its adverts state
	IntervalMS float64  `json:"interval_ms"` // the time between two adverts
	Checksum   string   `json:"checksum"`    // the form of their checksum
	Password   bool     `json:"password"`    // its version 2 adverts have a password
	Unicast    []string `json:"unicast"`     // the unicast peers; empty if the adverts are multicast
	VMAC       bool     `json:"vmac"`        // the addresses have a virtual MAC address
	// what happens if a router outside has a better claim: yield or hold; absent with election: vrrp
	Outranked string       `json:"outranked,omitempty"`
	Preempt   *preemptPlan `json:"preempt,omitempty"` // when it takes over from a worse router; only with election: vrrp
}

type preemptPlan struct {
	Enabled bool    `json:"yes"`      // it takes over from a worse router
	DelayMS float64 `json:"delay_ms"` // how long it waits before that
}

func newPlan(cfg *config.Config, links []config.Link) *Plan {
	p := &Plan{Election: cfg.Election.String(), Cluster: cfg.Cluster, Node: cfg.Node, Socket: cfg.Socket,
		HTTP: cfg.HTTP, VIPs: []groupPlan{}, Checks: slicesx.Map(cfg.Document.Checks, newHealthCheckPlan)}
	if cfg.Election == config.ElectRaft {
		p.SingleOwner = true
		p.clusterPlan = &clusterPlan{
			Role: cfg.Role.String(), Address: cfg.Address, Peers: humanize.Strings(cfg.Peers), DataDir: cfg.DataDir, Fence: cfg.Fence.String(),
			LeaseMS: election.Millis(cfg.Lease), RenewMS: election.Millis(cfg.Renew),
			WorstFailoverMS: election.Millis(config.WorstFailover(cfg.Lease, cfg.Grace())),
			Witness:         newWitnessPlan(cfg),
		}
	}
	heads := cfg.Document.Heads()
	for i, g := range cfg.Document.Groups {
		p.VIPs = append(p.VIPs, newGroupPlan(cfg, g, links))
		if p.SingleOwner && heads[i] != i {
			p.VIPs[i].MovesWith = cfg.Document.Groups[heads[i]].Name
		}
	}
	return p
}

func newGroupPlan(cfg *config.Config, g fsm.Group, links []config.Link) groupPlan {
	pg := groupPlan{
		Name: g.Name, Announce: announcePlan{g.Announce.Repeat, election.Millis(g.Announce.Refresh)},
		ResetConnections: !g.KeepConnections && g.KeepFor == 0, KeepConnectionsMS: election.Millis(g.KeepFor), Checks: g.Checks,
	}
	if cfg.Election == config.ElectRaft {
		pg.Placement, pg.Priority = g.Placement.String(), g.Priority
		if g.Preempt.Yes {
			pg.Preempt = &preemptPlan{Enabled: true, DelayMS: election.Millis(g.Preempt.Delay)}
		}
	}
	canHoldVIPs := cfg.Role != fsm.Witness
	for _, a := range g.Addresses {
		s := g.Specs[a.Addr()]
		pa := addressPlan{Address: a, Label: s.Label, NoPrefixRoute: s.NoPrefixRoute}
		if s.Scope != 0 {
			pa.Scope = s.Scope.String()
		}
		if canHoldVIPs {
			pa.Device = config.VIPInterface(g, a.Addr(), links)
		}
		pg.Addresses = append(pg.Addresses, pa)
	}
	for _, r := range g.Routes {
		planned := routePlan(r)
		planned.Interface = ""
		if canHoldVIPs {
			planned.Interface = config.RouteInterface(g, r, links)
		}
		pg.Routes = append(pg.Routes, planned)
	}
	for _, r := range g.Rules {
		pg.Rules = append(pg.Rules, rulePlan(r))
	}
	if g.VRRP.ID != 0 {
		pg.VRRP = newVRRPPlan(cfg, g)
	}
	return pg
}

func newVRRPPlan(cfg *config.Config, g fsm.Group) *vrrpPlan {
	v := &vrrpPlan{
		ID: g.VRRP.ID, Version: fmt.Sprint(g.VRRP.Version), Priority: g.VRRP.Priority,
		IntervalMS: election.Millis(g.VRRP.Interval),
		Checksum:   g.VRRP.Checksum.String(), Password: g.VRRP.Password != "", VMAC: g.VMAC,
		Unicast: slicesx.Map(g.VRRP.Unicast, func(p fsm.Peer) string { return p.Addr.String() }),
	}
	if g.VRRP.AlsoV2 {
		v.Version = "both"
	}
	if cfg.Election == config.ElectVRRP {
		v.Preempt = &preemptPlan{Enabled: g.Preempt.Yes, DelayMS: election.Millis(g.Preempt.Delay)}
	} else {
		v.Outranked = g.VRRP.Outranked.String()
	}
	return v
}
