package checkreport

import (
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Plan describes what the daemon will do with a configuration.
type Plan struct {
	Election string `json:"election"` // raft or vrrp
	// Whether it is guaranteed that two nodes never serve a VIP at the same time.
	SingleOwner bool   `json:"single_owner"`
	Cluster     string `json:"cluster"` // the cluster name
	Node        string `json:"node"`    // the node name
	Socket      string `json:"socket"`  // the path of the control socket
	// the listen address of the web page and metrics; absent if they are disabled
	HTTP         string      `json:"http,omitempty"`
	*clusterPlan             // absent with election: vrrp
	VIPs         []groupPlan `json:"vips"` // the VIP groups
	// The health checks that the groups refer to.
	Checks []healthCheckPlan `json:"checks,omitempty"`
}

// A clusterPlan holds the settings of a Plan that apply only to a node of a Raft cluster.
type clusterPlan struct {
	Role string `json:"role"` // member or witness
	// The host and port at which other nodes reach this node.
	Address netip.AddrPort `json:"address"`
	Peers   []string       `json:"peers"`    // the host and port of each node in the cluster
	DataDir string         `json:"data_dir"` // the directory in which the node stores its Raft log
	// How the kernel enforces leases: bpf (a packet filter) or lifetime (address lifetimes).
	Fence string `json:"fence"`
	// how the fence's BPF programs are attached to interfaces: tcx or clsact; absent if that could
	// not be determined
	FenceAttached string  `json:"fence_attached,omitempty"`
	LeaseMS       float64 `json:"lease_ms"` // the lease duration
	RenewMS       float64 `json:"renew_ms"` // the time between lease renewals
	// The maximum time to replace a lost owner.
	WorstFailoverMS float64 `json:"worst_failover_ms"`
	// The maximum time to replace a lost owner if several faults coincide.
	CompoundFailoverMS float64 `json:"compound_failover_ms"`
	// The share of the voters' disks in the worst case, according to the running daemon.
	Disks timing.Disks `json:"disks"`
	// The shared witness; absent if none is configured.
	Witness *witnessPlan `json:"witness,omitempty"`
}

type groupPlan struct {
	Name      string        `json:"name"`      // the group name
	Addresses []addressPlan `json:"addresses"` // the group's VIPs
	// The routes that are installed with the VIPs.
	Routes []routePlan `json:"routes,omitempty"`
	Rules  []rulePlan  `json:"rules,omitempty"` // the policy routing rules
	// How the owner is chosen; absent with election: vrrp.
	Placement string `json:"placement,omitempty"`
	// the health checks that determine a node's eligibility and priority for the group
	Checks []string `json:"checks,omitempty"`
	// for groups that move together, the name of the first one; absent if this group is the first
	// or moves on its own
	MovesWith string `json:"moves_with,omitempty"`
	// The priority of each node that the file names; absent with election: vrrp.
	Priority map[string]uint8 `json:"priority,omitempty"`
	// when the group fails back to a preferred node; absent if it does not, and with election: vrrp
	Preempt  *preemptPlan `json:"preempt,omitempty"`
	Announce announcePlan `json:"announce"` // how often the VIPs are announced
	// Whether TCP connections are reset on a planned move.
	ResetConnections bool `json:"reset_connections"`
	// how long open TCP connections are relayed to the previous owner after a planned move; absent
	// if they are not relayed
	KeepConnectionsMS float64 `json:"keep_connections_ms,omitempty"`
	// Whether the VIPs come up only after a before_active hook has succeeded.
	BeforeActive bool `json:"before_active,omitempty"`
	// The VRRP settings; absent if the group sends no VRRP advertisements.
	VRRP *vrrpPlan `json:"vrrp,omitempty"`
}

type addressPlan struct {
	Address netip.Prefix `json:"address"` // the VIP with its prefix length
	// The interface; absent on a witness.
	Device string `json:"device,omitempty"`
	// The address scope; absent if it is global.
	Scope string `json:"scope,omitempty"`
	// The label of the address on its interface.
	Label string `json:"label,omitempty"`
	// Whether the address is added without a route to its subnet.
	NoPrefixRoute bool `json:"noprefixroute,omitempty"`
	// Whether the address is added without a lifetime and, for IPv6, as a preferred address.
	Permanent bool `json:"permanent,omitempty"`
}

// A routePlan is an fsm.Route with JSON tags.
type routePlan struct {
	To        netip.Prefix `json:"to"`               // the destination
	Via       netip.Addr   `json:"via,omitzero"`     // the next hop
	Interface string       `json:"device,omitempty"` // the outgoing interface; absent on a witness
	Source    netip.Addr   `json:"source,omitzero"`  // the preferred source address
	Table     uint32       `json:"table,omitempty"`  // the routing table; absent for the main table
	// The route metric; absent if the kernel chooses it.
	Metric uint32 `json:"metric,omitempty"`
	// Whether the next hop is treated as on-link although it is in none of the interface's subnets.
	OnLink bool `json:"onlink,omitempty"`
}

// A rulePlan is an fsm.Rule with JSON tags.
type rulePlan struct {
	From      netip.Prefix `json:"from,omitzero"`    // the source prefix to match
	To        netip.Prefix `json:"to,omitzero"`      // the destination prefix to match
	Interface string       `json:"device,omitempty"` // the incoming interface to match
	Mark      uint32       `json:"mark,omitempty"`   // the firewall mark to match
	Table     uint32       `json:"table"`            // the routing table for matching packets
	// The rule priority; absent if the kernel chooses it.
	Priority uint32 `json:"priority,omitempty"`
}

type announcePlan struct {
	Repeat int `json:"repeat"` // the number of announcements after a takeover
	// The time between periodic announcements; 0 if there are none.
	RefreshMS float64 `json:"refresh_ms"`
}

type vrrpPlan struct {
	ID         uint8   `json:"id"`          // the virtual router ID
	Version    string  `json:"version"`     // the VRRP version: 2, 3 or both
	Priority   uint8   `json:"priority"`    // the advertised priority
	IntervalMS float64 `json:"interval_ms"` // the time between advertisements
	Checksum   string  `json:"checksum"`    // the checksum variant of the advertisements
	Password   bool    `json:"password"`    // whether version 2 advertisements carry a password
	// The interface for the advertisements; absent if that is the interface of the VIPs.
	Interface string `json:"interface,omitempty"`
	// The unicast peers; empty if advertisements are multicast.
	Unicast []string `json:"unicast"`
	VMAC    bool     `json:"vmac"` // whether the VIPs use a virtual MAC address
	// the reaction to an external VRRP router that wins the election: yield (give up the VIPs) or
	// hold (keep serving them); absent with election: vrrp
	Outranked string `json:"outranked,omitempty"`
	// When this router preempts a lower-priority router; only with election: vrrp.
	Preempt *preemptPlan `json:"preempt,omitempty"`
}

type preemptPlan struct {
	Enabled bool    `json:"yes"`      // whether a lower-priority owner is preempted
	DelayMS float64 `json:"delay_ms"` // the delay before preempting
}

func newPlan(r preflight.Result, disks timing.Disks) *Plan {
	cfg := r.Config
	p := &Plan{
		Election: cfg.Election.String(),
		Cluster:  cfg.Cluster,
		Node:     cfg.Node,
		Socket:   cfg.Socket,
		HTTP:     cfg.HTTP,
		VIPs:     []groupPlan{},
		Checks:   slicesx.Map(cfg.Document.Checks, newHealthCheckPlan),
	}
	if cfg.Election == config.ElectRaft {
		sync := disks.SyncTime()
		p.SingleOwner = true
		p.clusterPlan = &clusterPlan{
			Role:               cfg.Role.String(),
			Address:            cfg.Address,
			Peers:              humanize.Strings(cfg.Peers),
			DataDir:            cfg.DataDir,
			Fence:              cfg.Fence.String(),
			FenceAttached:      r.FenceAttached,
			LeaseMS:            election.Millis(cfg.Lease),
			RenewMS:            election.Millis(cfg.Renew),
			WorstFailoverMS:    election.Millis(config.WorstFailoverWithDisks(cfg.Lease, cfg.Grace(), sync)),
			CompoundFailoverMS: election.Millis(timing.CompoundFailoverWithDisks(cfg.Lease, cfg.Grace(), sync)),
			Disks:              disks,
			Witness:            newWitnessPlan(cfg, r.Witness),
		}
	}
	roots := cfg.Document.AffinityRoots()
	for i, g := range cfg.Document.Groups {
		p.VIPs = append(p.VIPs, newGroupPlan(cfg, g, r.Links))
		if p.SingleOwner && roots[i] != i {
			p.VIPs[i].MovesWith = cfg.Document.Groups[roots[i]].Name
		}
	}
	return p
}

func newGroupPlan(cfg *config.Config, g fsm.Group, links []config.Link) groupPlan {
	pg := groupPlan{
		Name:              g.Name,
		Announce:          announcePlan{g.Announce.Repeat, election.Millis(g.Announce.Refresh)},
		ResetConnections:  !g.KeepConnections && g.KeepFor == 0,
		KeepConnectionsMS: election.Millis(g.KeepFor),
		Checks:            g.Checks,
		BeforeActive:      cfg.Document.HasBeforeActive(&g),
	}
	if cfg.Election == config.ElectRaft {
		pg.Placement = g.Placement.String()
		pg.Priority = g.Priority
		if g.Preempt.Yes {
			pg.Preempt = &preemptPlan{Enabled: true, DelayMS: election.Millis(g.Preempt.Delay)}
		}
	}
	canHoldVIPs := cfg.Role != fsm.Witness
	for _, a := range g.Addresses {
		s := g.Specs[a.Addr()]
		pa := addressPlan{Address: a, Label: s.Label, NoPrefixRoute: s.NoPrefixRoute, Permanent: s.Permanent}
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
		ID:         g.VRRP.ID,
		Version:    fmt.Sprint(g.VRRP.Version),
		Priority:   g.VRRP.Priority,
		IntervalMS: election.Millis(g.VRRP.Interval),
		Checksum:   g.VRRP.Checksum.String(),
		Password:   g.VRRP.Password != "",
		VMAC:       g.VMAC,
		Interface:  g.VRRP.Interface,
		Unicast:    slicesx.Map(g.VRRP.Unicast, func(p fsm.UnicastPeer) string { return p.Addr.String() }),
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
