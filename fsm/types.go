package fsm

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An InstanceID identifies one node's data directory, and is also the node's Raft server ID. It
// consists of 16 random bytes that are generated when the directory is first used. A host that has
// lost its disk is a new instance, even if it keeps its name (design.md 3.2).
type InstanceID [16]byte

// String returns the ID as 32 hexadecimal digits, the form that Raft uses.
func (id InstanceID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first eight hexadecimal digits, for display and logs.
func (id InstanceID) Short() string { return hex.EncodeToString(id[:4]) }

// Compare orders IDs bytewise and returns -1, 0 or +1.
func (id InstanceID) Compare(o InstanceID) int { return bytes.Compare(id[:], o[:]) }

// IsZero reports whether the ID is unset. No node has the zero ID.
func (id InstanceID) IsZero() bool { return id == InstanceID{} }

// MarshalText encodes the ID in hexadecimal, which also lets it be a JSON map key.
func (id InstanceID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (id *InstanceID) UnmarshalText(b []byte) error {
	p, err := ParseInstanceID(string(b))
	if err != nil {
		return err
	}
	*id = p
	return nil
}

// ParseInstanceID parses the output of InstanceID.String.
func ParseInstanceID(s string) (id InstanceID, _ error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return id, fmt.Errorf("instance ID %q: want %d hexadecimal digits", s, 2*len(id))
	}
	return InstanceID(b), nil
}

// A ClusterID is a random identifier that is generated when a cluster is formed. Every lease
// datagram carries it, because a cluster that is formed again under the same name restarts its
// epochs at one and must not accept the old cluster's datagrams.
type ClusterID = InstanceID

// A Role determines whether a node can own groups.
type Role uint8

const (
	_       Role = iota
	Member       // votes and may own groups
	Witness      // votes but never owns a group
)

// String returns the role as written in configuration files and JSON output.
func (r Role) String() string { return enum.Name(r, "role", "member", "witness") }

// A Node is the replicated record of one member or witness of the cluster.
type Node struct {
	ID      InstanceID
	Name    string         // unique within the cluster
	Address netip.AddrPort // node address: TCP for Raft, UDP for gossip and leases
	Role    Role
}

// A Document is one revision of the cluster configuration, the state that the operator wants.
// Several writers can share it by each maintaining a named part (see WithPart). Everything written
// without a part name belongs to the unnamed part, which also holds the global hooks. Every change
// creates a new Document.
type Document struct {
	// Revision numbers the configurations, starting at 1. Zero means that there is none yet.
	Revision uint64
	// Part names the separately maintained part of the configuration that this revision changed.
	Part string `json:",omitempty"`
	// MaxHold is the maximum lease bound (lease plus grace period) that a voter confirms for any
	// node, so that one misconfigured node cannot block a group for long. A new revision cannot
	// lower it.
	MaxHold time.Duration
	Groups  []Group // in file order; names are unique
	Checks  []Check `json:",omitempty"` // health checks in file order; names are unique
	Hooks   Hooks   // run for every group, after the group's own hooks
}

// Group returns the group with the given name.
func (d Document) Group(name string) (Group, bool) {
	for i := range d.Groups { // iterate by index to avoid copying large Group values
		if d.Groups[i].Name == name {
			return d.Groups[i], true
		}
	}
	return Group{}, false
}

// Addrs returns the VIPs of all groups.
func (d Document) Addrs() (out []netip.Addr) {
	for _, g := range d.Groups {
		out = append(out, g.Addrs()...)
	}
	return out
}

// A Group is a named set of VIPs that move together. It is configured under the vips key.
type Group struct {
	Name string
	// Named part of the configuration that contains the group; parts are replaced independently of
	// each other (see Document).
	Part string `json:",omitempty"`
	// At least one VIP; groups may share only link-local addresses, on different interfaces.
	Addresses []netip.Prefix
	Interface string    // if empty, each node uses the interface whose subnet contains the VIP
	Placement Placement // zero means PlacementLeader
	Announce  AnnounceConfig
	VRRP      VRRP
	// VMAC puts the VIPs on an interface that has the virtual router's MAC address (RFC 9568,
	// section 7.3). It requires a VRRP ID.
	VMAC bool
	// Priority maps node names to priorities from 0 to 254, for PlacementPriority and for weighted
	// health checks. Unlisted nodes have DefaultNodePriority. A node with priority 0 is never
	// assigned the group, under any placement policy.
	Priority map[string]uint8 `json:",omitempty"`
	// Preempt applies to PlacementPriority and PlacementSpread. PlacementLeader ignores it.
	Preempt Preempt
	Weight  int // load for PlacementSpread, 1 to 1000; zero means 1
	// Groups to keep off this group's node, if another node is available.
	Apart    []string `json:",omitempty"`
	Together []string `json:",omitempty"` // groups to keep on the same node; they move as one unit

	// Specs holds the settings of individual VIPs that differ from the defaults.
	Specs map[netip.Addr]AddressSpec `json:",omitempty"`
	// Routes and Rules move with the VIPs. They are installed after the VIPs, routes first, and
	// removed before the VIPs in reverse order.
	Routes []Route `json:",omitempty"`
	Rules  []Rule  `json:",omitempty"`
	// KeepConnections is the inverse of the configuration key reset_connections; despite its name,
	// it is not the key keep_connections (see KeepFor). If true, TCP connections to the VIPs are
	// left untouched when the VIPs leave the host. By default they are reset, so that clients
	// reconnect at once.
	KeepConnections bool `json:",omitempty"`
	// KeepFor is the configuration key keep_connections. It is how long established TCP connections
	// continue on the previous owner after a planned move, relayed by the new owner. Zero disables
	// relaying. It cannot be combined with KeepConnections.
	KeepFor time.Duration `json:",omitempty"`
	// KeepOnFailover is the configuration key keep_connections_on_failover. It is how long a new
	// owner withholds the resets for the connections of an owner that was lost. If that node
	// returns, its connections continue as after a planned move, so KeepFor must be set too.
	KeepOnFailover time.Duration `json:",omitempty"`

	Checks          []string           `json:",omitempty"` // names of entries in Document.Checks
	TrackInterfaces []TrackedInterface `json:",omitempty"`
	WhenAllFail     AllFailPolicy      // zero means AllFailKeep
	OnQuorumLoss    QuorumLossPolicy   // zero means QuorumLossRelease
	Hooks           Hooks
}

// Addrs returns the group's VIPs without their prefix lengths.
func (g Group) Addrs() []netip.Addr { return slicesx.Map(g.Addresses, netip.Prefix.Addr) }

// IsIPv6LinkLocal reports whether a is an IPv6 link-local unicast address. Such an address is
// scoped to one link (RFC 4291, section 2.5.6), so the same value on another link is a different
// address.
func IsIPv6LinkLocal(a netip.Addr) bool { return a.Is6() && !a.Is4In6() && a.IsLinkLocalUnicast() }

// InterfaceOf returns the configured interface for the VIP a: its own, or else the group's, or else
// "lo" if the group is announced by BGP. It returns "" if each host must find the interface by
// subnet.
func (g *Group) InterfaceOf(a netip.Addr) string {
	if named := cmp.Or(g.Specs[a].Interface, g.Interface); named != "" || !g.UsesBGP() {
		return named
	}
	return "lo"
}

// IPv4Interface returns the interface that all IPv4 VIPs of the group share, or "" if there is none.
// interfaceOf returns the interface of a VIP on this host, or "".
func (g *Group) IPv4Interface(interfaceOf func(netip.Addr) string) (shared string) {
	for _, p := range g.Addresses {
		if !p.Addr().Is4() {
			continue
		}
		name := interfaceOf(p.Addr())
		if name == "" || shared != "" && name != shared {
			return ""
		}
		shared = name
	}
	return shared
}

// ScopedAddrs returns the group's VIPs, with the interface name as the zone of each IPv6 link-local
// address, so that equal addresses on different links are distinct.
func (g Group) ScopedAddrs() []netip.Addr {
	out := g.Addrs()
	for i, a := range out {
		if IsIPv6LinkLocal(a) {
			out[i] = a.WithZone(g.InterfaceOf(a))
		}
	}
	return out
}

// A Placement is the policy that chooses a new owner for a group.
type Placement uint8

const (
	_               Placement = iota
	PlacementLeader           // prefer the Raft leader; an existing owner keeps the group
	// Prefer the highest priority; an existing owner keeps the group unless Preempt is set.
	PlacementPriority
	// Prefer the lowest load; an existing owner keeps the group unless Preempt is set.
	PlacementSpread
)

// String returns the policy as written in a configuration file.
func (p Placement) String() string { return enum.Name(p, "placement", "leader", "priority", "spread") }

// AnnounceConfig configures how, and how often, an owner announces the VIPs.
type AnnounceConfig struct {
	By     AnnounceBy `json:",omitempty"`
	Repeat int        // number of announcements after a takeover, 1 to 100
	// Interval between periodic announcements after the initial ones; zero disables them.
	Refresh time.Duration
}

// AnnounceBy selects the protocol with which an owner announces the VIPs.
type AnnounceBy uint8

const (
	AnnounceByLAN AnnounceBy = iota // to hosts on the LAN, by ARP and Neighbor Discovery
	AnnounceByBGP                   // to the routers of a fabric, by BGP
)

// String returns the method as written in a configuration file.
func (b AnnounceBy) String() string { return enum.Name(b+1, "announce", "lan", "bgp") }

// UsesBGP reports whether the group is announced by BGP, in which case its possible owners need not
// share a LAN.
func (g Group) UsesBGP() bool { return g.Announce.By == AnnounceByBGP }

// An Assignment records the owner of a group.
type Assignment struct {
	Owner InstanceID // zero if no node passes the group's health checks (AllFailRelease)
	// Epoch is the Raft index of the entry that assigned the owner, or that changed the group's
	// VIPs under the same owner. It is unique within the cluster and only increases.
	Epoch  uint64
	Reason Reason
	// Rank is how many times the owner of a BGP group repeats its AS number in the AS path. It
	// applies until the routes of earlier owners have expired. Zero means MaxASPathLength. See
	// Assignment.ASPathLength.
	Rank uint8 `json:",omitempty"`
}

// A Reason is the cause of a change of owner.
type Reason uint8

const (
	_                     Reason = iota
	ReasonFirstOwner             // the group had no owner
	ReasonLost                   // the owner was unreachable from a majority of voters for one lease
	ReasonTakeoverTimeout        // the owner did not bring the group up in time
	ReasonUnfit                  // the owner reported itself ineligible (no carrier, address conflict)
	ReasonMove                   // an operator requested the move
	ReasonShutdown               // the owner is shutting down
	// The group's VIPs or interfaces changed, or the owner's priority became 0.
	ReasonConfigChanged
	ReasonOwnerRemoved   // the owner is no longer a cluster member
	ReasonCheck          // the owner fails one of the group's health checks
	ReasonDrain          // the owner is drained
	ReasonPreempt        // a better node preempted the owner
	ReasonAntiAffinity   // the group shared a node with one that it should be apart from
	ReasonAffinity       // the group follows another group that must be on the same node
	ReasonNoHealthyNode  // no node passes the health checks, so the group has no owner
	ReasonCheckRecovered // a node passes the group's health checks again
	ReasonNoLAN          // the owner cannot reach the group's LAN
	ReasonStartFailed    // the owner's before_active hook failed
	// The service failed to stop on the previous owner, so the group returns there. State.Apply must treat
	// this reason like an unknown one, as builds up to 2c249059 do.
	ReasonStopFailed
)

// String returns the reason as it appears in logs and JSON output.
func (r Reason) String() string {
	return enum.Name(r, "reason",
		"first", "owner-lost", "not-open", "owner-unfit", "move", "shutdown", "document", "owner-gone",
		"check-failed", "drain", "preempt", "apart", "together", "all-fail", "restore", "no-lan", "start-failed",
		"stop-failed")
}
