package vrrpcompat

import (
	"bytes"
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/enum"
)

const (
	// MaxNeighbours is the maximum number of routers that a NeighbourTable tracks. An entry takes
	// up to about six kilobytes.
	MaxNeighbours = 256
	// neighbourTTL is how long a router stays in the table after its last packet, so that an
	// operator who investigates later still finds it. singlePacketTTL applies instead if the router
	// sent only one packet.
	neighbourTTL    = time.Hour
	singlePacketTTL = time.Minute
)

// An Origin identifies the source of a received packet.
type Origin struct {
	// Interface is the name of the receiving interface.
	Interface string
	// From is the source address. Zones are ignored.
	From netip.Addr
	// MAC is the source MAC address, or nil if unknown. A NeighbourTable stores a copy.
	MAC net.HardwareAddr
}

// A NeighbourProtocol is the protocol that a neighbour uses. Zero is invalid.
type NeighbourProtocol uint8

const (
	_ NeighbourProtocol = iota
	// ProtocolVRRP means that the neighbour's adverts were decoded as VRRP.
	ProtocolVRRP
	// ProtocolCARP means that the neighbour uses CARP, which shares only its protocol number,
	// multicast group and virtual MAC addresses with VRRP.
	ProtocolCARP
	// ProtocolUndecodable means that the neighbour's packets could not be decoded. Neighbour.Reject
	// holds the reason.
	ProtocolUndecodable
)

// String returns "vrrp", "carp" or "unreadable".
func (p NeighbourProtocol) String() string {
	return enum.Name(p, "dialect", "vrrp", "carp", "unreadable")
}

// A Neighbour is a virtual router on another host, as observed from this host. There is one per
// interface, VRID, source address and version, so a router that sends both versions appears twice.
type Neighbour struct {
	Interface string
	Family    Family
	// VRID is 0 if the packet was too short to contain one. It is unverified if Dialect is
	// Unreadable.
	VRID VRID
	From netip.Addr
	// MAC is the source MAC address, or nil if unknown.
	MAC     net.HardwareAddr
	Dialect NeighbourProtocol

	// Fields of the latest advert. They are zero unless Dialect is ProtocolVRRP.
	Version   Version
	Priority  Priority
	Interval  Centis
	AuthType  AuthType
	Checksum  Checksum
	Addresses []netip.Addr
	auth      Auth

	// CARP is the latest CARP advert. It is zero unless Dialect is ProtocolCARP.
	CARP CARP

	// First and Last are the arrival times of the first and latest packets. Adverts counts the
	// packets that were decoded, and Refused counts those that were rejected, whether decoded or
	// not. Reject and RejectedAt describe the latest rejection.
	First, Last election.Instant
	Adverts     uint64
	Refused     uint64
	Reject      Reject
	RejectedAt  election.Instant
}

// IsActive reports whether the neighbour appears to be Active: its latest advert did not have
// priority 0, and the down timer of the slowest possible backup has not expired. For CARP the
// timeout is three of the neighbour's intervals.
func (n *Neighbour) IsActive(now election.Instant) bool {
	idle := now.Sub(n.Last)
	switch n.Dialect {
	case ProtocolVRRP:
		return n.Priority != PriorityRelease && idle < n.Version.DownInterval(1, n.Interval)
	case ProtocolCARP:
		interval := time.Duration(n.CARP.AdvBase)*time.Second + time.Duration(n.CARP.AdvSkew)*time.Second/256
		return idle < DownAdverts*interval
	}
	return false
}

// seenOnce reports whether only one packet has arrived from the neighbour. That is typical of
// forged sources, and true only briefly of a real router.
func (n *Neighbour) seenOnce() bool { return n.Adverts+n.Refused <= 1 }

// isExpired reports whether the neighbour has been idle long enough to be removed from the table.
func (n *Neighbour) isExpired(now election.Instant) bool {
	ttl := neighbourTTL
	if n.seenOnce() {
		ttl = singlePacketTTL
	}
	return now.Sub(n.Last) >= ttl
}

// A neighbourKey identifies the neighbour that sent a packet.
type neighbourKey struct {
	iface   string
	vrid    VRID
	version Version // 0 for packets that could not be decoded
	from    netip.Addr
}

// A NeighbourTable is a table of the routers whose packets this host receives, with counters of
// rejected packets. It is for diagnostics only and affects no decision.
//
// The table holds at most MaxNeighbours entries. When it is full, a new router replaces one that
// sent only a single packet, or else one that is no longer advertising. If there is neither, the
// new router is not tracked. Forged sources can therefore neither grow the table nor evict a router
// that has sent two packets and is still advertising. During a flood of thousands of forged
// sources, however, new routers do not stay in the table.
type NeighbourTable struct {
	ownAddrs   map[netip.Addr]bool
	neighbours map[neighbourKey]*Neighbour
	refused    [reasonEnd]uint64
	accepted   uint64
	untracked  uint64
	evicted    uint64
}

// NewNeighbourTable returns an empty NeighbourTable.
func NewNeighbourTable() *NeighbourTable {
	return &NeighbourTable{
		ownAddrs:   map[netip.Addr]bool{},
		neighbours: make(map[neighbourKey]*Neighbour, MaxNeighbours),
	}
}

// SetOwn sets this host's own addresses. Packets from them are counted under ReasonOwnSource and
// create no neighbour.
func (t *NeighbourTable) SetOwn(addrs []netip.Addr) {
	clear(t.ownAddrs)
	for _, a := range addrs {
		t.ownAddrs[a.WithZone("")] = true
	}
}

// RecordAdvert records an advert that Decode accepted, and its checksum variant. refused is the
// result of VirtualRouter.CheckAdvert, which may be nil. RecordAdvert copies a.Addresses.
func (t *NeighbourTable) RecordAdvert(now election.Instant, o Origin, a Advert, sum Checksum, refused *Reject) {
	if t.ownAddrs[o.From.WithZone("")] {
		t.refused[ReasonOwnSource]++
		return
	}
	n := t.findOrAdd(now, o, a.VRID, a.Version)
	if refused != nil {
		t.recordReject(now, n, refused)
	} else {
		t.accepted++
	}
	if n == nil {
		return
	}
	n.Adverts++
	n.Dialect = ProtocolVRRP
	n.Version = a.Version
	n.Priority = a.Priority
	n.Interval = a.Interval
	n.AuthType = a.Auth.Type
	n.auth = a.Auth
	n.Checksum = sum
	n.Addresses = append(n.Addresses[:0], a.Addresses...)
}

// RecordMalformed records a packet that Decode rejected. payload is the input to Decode and is not
// retained.
func (t *NeighbourTable) RecordMalformed(now election.Instant, o Origin, refused *Reject, payload []byte) {
	if t.ownAddrs[o.From.WithZone("")] {
		t.refused[ReasonOwnSource]++
		return
	}
	n := t.findOrAdd(now, o, refused.VRID, 0)
	t.recordReject(now, n, refused)
	if n == nil {
		return
	}
	n.Dialect = ProtocolUndecodable
	n.CARP = CARP{}
	if carp, ok := ParseCARP(payload); ok {
		n.Dialect = ProtocolCARP
		n.CARP = carp
	}
}

// recordReject counts a rejected packet, and records the rejection in n unless n is nil.
func (t *NeighbourTable) recordReject(now election.Instant, n *Neighbour, reject *Reject) {
	if reject.Reason < reasonEnd {
		t.refused[reject.Reason]++
	}
	if n != nil {
		n.Refused++
		n.Reject = *reject
		n.RejectedAt = now
	}
}

// findOrAdd returns the entry for a packet's sender, creating it if necessary, and updates its
// timestamp and MAC address. It returns nil if the table is full and no entry can be evicted.
func (t *NeighbourTable) findOrAdd(now election.Instant, o Origin, vrid VRID, version Version) *Neighbour {
	from := o.From.WithZone("")
	key := neighbourKey{o.Interface, vrid, version, from}
	n := t.neighbours[key]
	if n == nil {
		n = t.allocNeighbour(now)
		if n == nil {
			t.untracked++
			return nil
		}
		*n = Neighbour{
			Interface: o.Interface,
			Family:    FamilyOf(from),
			VRID:      vrid,
			From:      from,
			First:     now,
			MAC:       n.MAC[:0],
			Addresses: n.Addresses[:0],
		}
		t.neighbours[key] = n
	}
	n.Last = now
	if o.MAC != nil && !bytes.Equal(n.MAC, o.MAC) {
		n.MAC = append(n.MAC[:0], o.MAC...)
	}
	return n
}

// allocNeighbour returns storage for a new entry, reusing an evicted one if the table is full. It
// returns nil if no entry can be evicted.
func (t *NeighbourTable) allocNeighbour(now election.Instant) *Neighbour {
	if len(t.neighbours) < MaxNeighbours {
		return &Neighbour{}
	}
	inactive := func(n *Neighbour) bool { return !n.IsActive(now) }
	for _, evictable := range []func(*Neighbour) bool{(*Neighbour).seenOnce, inactive} {
		for key, n := range t.neighbours {
			if evictable(n) {
				delete(t.neighbours, key)
				t.evicted++
				// Deletions make a Go map grow over time, so rebuild it.
				if t.evicted%(MaxNeighbours/2) == 0 {
					t.neighbours = maps.Collect(maps.All(t.neighbours))
				}
				return n
			}
		}
	}
	return nil
}

// Expire removes neighbours that have been idle for an hour, or for a minute if they sent only one
// packet. Call it periodically.
func (t *NeighbourTable) Expire(now election.Instant) {
	maps.DeleteFunc(t.neighbours, func(_ neighbourKey, n *Neighbour) bool { return n.isExpired(now) })
}

// Neighbours returns copies of all neighbours, ordered by interface, family, VRID, address and
// version.
func (t *NeighbourTable) Neighbours(now election.Instant) []Neighbour {
	t.Expire(now)
	out := make([]Neighbour, 0, len(t.neighbours))
	for _, n := range t.neighbours {
		c := *n
		c.MAC = bytes.Clone(n.MAC)
		c.Addresses = slices.Clone(n.Addresses)
		if len(c.MAC) == 0 {
			c.MAC = nil
		}
		out = append(out, c)
	}
	slices.SortFunc(out, func(a, b Neighbour) int {
		return cmp.Or(cmp.Compare(a.Interface, b.Interface), cmp.Compare(a.Family, b.Family),
			cmp.Compare(a.VRID, b.VRID), a.From.Compare(b.From), cmp.Compare(a.Version, b.Version))
	})
	return out
}

// PacketCounts holds the cumulative packet counters of a NeighbourTable.
type PacketCounts struct {
	// Accepted is the number of valid adverts.
	Accepted uint64
	// Refused is the number of rejected packets by reason. It has an entry for every Reason.
	Refused map[Reason]uint64
	// Crowded is the number of packets whose sender was not tracked because the table was full.
	Crowded uint64
}

// Counts returns a snapshot of the counters.
func (t *NeighbourTable) Counts() PacketCounts {
	c := PacketCounts{Accepted: t.accepted, Refused: make(map[Reason]uint64, reasonEnd), Crowded: t.untracked}
	for _, r := range Reasons() {
		c.Refused[r] = t.refused[r]
	}
	return c
}
