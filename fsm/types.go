// Package fsm has the replicated state of a cluster: the document, which node owns each group at which epoch, and which nodes
// there are. It also has the pure function that decides which node should own what.
//
// It uses no other module, reads no clock, and is deterministic: the same log gives the same state on every node. Raft
// feeds it (election/raftnode), and the agent reads it.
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

// An InstanceID identifies the data directory of one node. It has sixteen random bytes, which are made when the directory is
// first used, and is also the node's Raft server id. A host that has lost its disk is a new instance, whatever its name is
// (design.md 3.2).
type InstanceID [16]byte

// String returns the id in 32 hexadecimal digits, as Raft has it.
func (id InstanceID) String() string { return hex.EncodeToString(id[:]) }

// Short returns the first eight digits, for people and logs.
func (id InstanceID) Short() string { return hex.EncodeToString(id[:4]) }

// Compare orders ids by their bytes.
func (id InstanceID) Compare(o InstanceID) int { return bytes.Compare(id[:], o[:]) }

// IsZero reports whether the id is unset. No node has the zero id.
func (id InstanceID) IsZero() bool { return id == InstanceID{} }

// MarshalText and UnmarshalText make the id a hexadecimal text in JSON, also as the key of a map.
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

// ParseInstanceID reads the form that String writes.
func ParseInstanceID(s string) (id InstanceID, _ error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return id, fmt.Errorf("instance id %q: want %d hexadecimal digits", s, 2*len(id))
	}
	return InstanceID(b), nil
}

// A ClusterID is a random number that identifies one cluster. It is made when the cluster is formed, and is in every lease
// datagram. A cluster that is formed again under the same name begins its epochs at one again, and must not accept datagrams of
// the old one.
type ClusterID = InstanceID

// A Role says what a node may do.
type Role uint8

const (
	_       Role = iota
	Member       // votes and may own VIP groups
	Witness      // votes and never owns
)

// String returns the role as the configuration file and JSON have it.
func (r Role) String() string { return enum.Name(r, "role", "member", "witness") }

// A Node is a member of the cluster as the replicated state knows it.
type Node struct {
	ID      InstanceID
	Name    string         // unique in the cluster
	Address netip.AddrPort // TCP for Raft, UDP for gossip and leases
	Role    Role
}

// A Document is what the operator wants. Several may write it, each a part of it with a name (With). What people write without naming a
// part is the part without a name, which also has the hooks. Each change is a new document.
type Document struct {
	// Revision counts the documents, from 1. Zero means that there is none yet.
	Revision uint64
	Part     string `json:",omitempty"` // which part differs from the revision before; from level 5 on
	// MaxHold is the longest lease and grace that a voter confirms for any node, so that one badly configured node cannot block a
	// group for long. A new document cannot lower it.
	MaxHold time.Duration
	Groups  []Group // in the order of the file; names are unique
	Checks  []Check `json:",omitempty"` // in the order of the file; names are unique
	Hooks   Hooks   // run for every group, after the group's own
}

// Group returns the group of that name.
func (d Document) Group(name string) (Group, bool) {
	for i := range d.Groups { // a Group is large
		if d.Groups[i].Name == name {
			return d.Groups[i], true
		}
	}
	return Group{}, false
}

// Addrs returns the addresses of all groups.
func (d Document) Addrs() (out []netip.Addr) {
	for _, g := range d.Groups {
		out = append(out, g.Addrs()...)
	}
	return out
}

// A Group is a set of addresses that move together. Users call it a VIP group.
type Group struct {
	Name      string
	Part      string         `json:",omitempty"` // of the document, to which it belongs; from level 5 on
	Addresses []netip.Prefix // at least one; no address is in two groups, unless it is link-local and on another device there
	Interface string         // if it is empty, each node takes the device whose network contains the address
	Placement Placement      // zero counts as leader
	Announce  Announce
	VRRP      VRRP
	// VMAC puts the addresses on a device that has the virtual router's own hardware address (RFC 9568, section 7.3). It needs a
	// VRRP id.
	VMAC bool
	// Priority has the priority of nodes by name, 0 to 254, for placement priority and for checks with a weight. Other nodes have
	// DefaultNodePriority. A node with 0 never gets the group, whatever the placement is.
	Priority map[string]uint8 `json:",omitempty"`
	// Preempt is for placement priority and spread; placement leader does not ask for it.
	Preempt  Preempt
	Weight   int      // how much it counts for placement spread, 1 to 1000; zero counts as 1
	Apart    []string `json:",omitempty"` // groups that are not to be on the same node, if there is another
	Together []string `json:",omitempty"` // groups that are to be on the same node; they move as one

	// Specs has the settings of single addresses that are not as usual.
	Specs map[netip.Addr]AddressSpec `json:",omitempty"`
	// Routes and Rules go with the addresses. They are put in after these, in this order, and removed before them, in the reverse
	// order.
	Routes []Route `json:",omitempty"`
	Rules  []Rule  `json:",omitempty"`
	// KeepConnections leaves the TCP connections of the addresses alone when these go. Otherwise they are reset, so that clients
	// connect again at once.
	KeepConnections bool `json:",omitempty"`
	// KeepFor is how long open TCP connections go on at the old host after a planned move, behind the new owner. Zero: they are reset.
	KeepFor time.Duration `json:",omitempty"` // from level 6 on

	Checks          []string   `json:",omitempty"` // names of the document's checks
	TrackInterfaces []Track    `json:",omitempty"`
	WhenAllFail     AllFail    // zero counts as keep
	OnQuorumLoss    QuorumLoss // zero counts as release
	Hooks           Hooks
}

// Addrs returns the group's addresses without their prefix lengths.
func (g Group) Addrs() []netip.Addr { return slicesx.Map(g.Addresses, netip.Prefix.Addr) }

// OneLink reports whether an address belongs to one link, as an IPv6 link-local address does (RFC 4291, section 2.5.6). The same
// number on another link is another address.
func OneLink(a netip.Addr) bool { return a.Is6() && !a.Is4In6() && a.IsLinkLocalUnicast() }

// DeviceOf returns the device that the document names for an address: its own, or else that of the group, or the loopback device if routers
// lead to it. It is empty if the networks of each host are to say that.
func (g *Group) DeviceOf(a netip.Addr) string {
	if named := cmp.Or(g.Specs[a].Interface, g.Interface); named != "" || !g.Routed() {
		return named
	}
	return "lo"
}

// OnLinks returns the group's addresses as its hosts tell them apart. One that belongs to one link has the name of its device as its zone.
func (g Group) OnLinks() []netip.Addr {
	out := g.Addrs()
	for i, a := range out {
		if OneLink(a) {
			out[i] = a.WithZone(g.DeviceOf(a))
		}
	}
	return out
}

// A Placement is the policy by which a group gets a new owner.
type Placement uint8

const (
	_                 Placement = iota
	PlacementLeader             // the Raft leader takes it; whoever has it keeps it
	PlacementPriority           // the fit node of the highest priority; who has it keeps it unless Preempt says otherwise
	PlacementSpread             // the fit node with the least; whoever has it keeps it
)

// String returns the policy as the configuration file has it.
func (p Placement) String() string { return enum.Name(p, "placement", "leader", "priority", "spread") }

// Announce says how often a new owner announces the addresses.
type Announce struct {
	By      AnnounceBy    `json:",omitempty"`
	Repeat  int           // announcements after a take-over, 1 to 100
	Refresh time.Duration // between later ones; zero: none
}

// AnnounceBy says to whom a new owner announces the addresses.
type AnnounceBy uint8

const (
	ByLAN AnnounceBy = iota // the hosts on the LAN, by ARP and Neighbor Discovery
	ByBGP                   // the routers of a fabric
)

// String returns the way as the configuration file has it.
func (b AnnounceBy) String() string { return enum.Name(b+1, "announce", "lan", "bgp") }

// Routed reports whether routers lead to the addresses, so that the owners need no LAN in common.
func (g Group) Routed() bool { return g.Announce.By == ByBGP }

// An Assignment says who owns a group.
type Assignment struct {
	Owner InstanceID // zero if nobody does, because no node passes the group's checks
	// Epoch is the Raft index of the entry that named the owner, or that changed the group's addresses under the same owner. It
	// is unique in the cluster, and only grows.
	Epoch  uint64
	Reason Reason
	// Rank says how often the owner of a routed group puts its AS into the path, until the routes of earlier owners are gone.
	// Zero means LongestPath. See State.rank.
	Rank uint8 `json:",omitempty"`
}

// A Reason says why a group changed its owner.
type Reason uint8

const (
	_              Reason = iota
	ReasonFirst           // the group had no owner
	ReasonLost            // no majority of voters heard the owner for a lease
	ReasonNotOpen         // the owner could not open its lease in time
	ReasonUnfit           // the owner said that it cannot hold the group (no carrier, a conflict)
	ReasonMove            // an operator asked
	ReasonShutdown        // the owner is about to stop
	ReasonDocument        // the group's addresses or devices changed, or the owner's priority is 0 now
	ReasonGone            // the owner is no longer a member
	ReasonCheck           // the owner fails a check of the group
	ReasonDrain           // the owner is drained
	ReasonPreempt         // a better node takes it
	ReasonApart           // it was on one node with a group that it is to be apart from
	ReasonTogether        // it is to be where another group is
	ReasonAllFail         // no node passes the group's checks: nobody holds it
	ReasonRestore         // a node passes the group's checks again
	ReasonNoLAN           // the owner does not reach the LAN of the group
)

// String returns the reason as logs and JSON have it.
func (r Reason) String() string {
	return enum.Name(r, "reason", "first", "owner-lost", "not-open", "owner-unfit", "move", "shutdown", "document", "owner-gone",
		"check-failed", "drain", "preempt", "apart", "together", "all-fail", "restore", "no-lan")
}
