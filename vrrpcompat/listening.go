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
	// MaxNeighbours bounds how many routers a Listening remembers. The largest ones take about six kilobytes each.
	MaxNeighbours = 256
	// keepFor is how long a router is remembered after it was last heard, so that a person who comes to look still finds it.
	// keepOnceFor is the same for a router that was heard only once.
	neighbourTTL    = time.Hour
	singlePacketTTL = time.Minute
)

// An Origin says where a packet came from.
type Origin struct {
	// Interface is the name of the interface on which it came.
	Interface string
	// From is the source address. Zones are ignored.
	From netip.Addr
	// MAC is the Ethernet source, or nil if that is not known. It is copied.
	MAC net.HardwareAddr
}

// A Dialect is the protocol that a neighbour speaks. Zero is invalid.
type Dialect uint8

const (
	_ Dialect = iota
	// SpeaksVRRP is a router whose adverts could be decoded.
	SpeaksVRRP
	// SpeaksCARP is a router that speaks CARP. That has the protocol number, the multicast group and the virtual MAC addresses of
	// VRRP, and nothing else in common with it.
	SpeaksCARP
	// Unreadable is a sender whose packets could not be decoded. Neighbour.Reject says why.
	Unreadable
)

// String returns "vrrp", "carp" or "unreadable".
func (d Dialect) String() string { return enum.Name(d, "dialect", "vrrp", "carp", "unreadable") }

// A Neighbour is a virtual router of another host, as this host hears it. There is one for each interface, VRID, source address
// and version. So a router that sends both versions is there twice.
type Neighbour struct {
	Interface string
	Family    Family
	// VRID is 0 where a packet was too short to have one; of an Unreadable one it is unverified.
	VRID VRID
	From netip.Addr
	// MAC is nil where it is not known.
	MAC     net.HardwareAddr
	Dialect Dialect

	// What the last advert said; zero unless Dialect is SpeaksVRRP.
	Version   Version
	Priority  Priority
	Interval  Centis
	AuthType  AuthType
	Checksum  Checksum
	Addresses []netip.Addr
	auth      Auth

	// CARP has the last CARP advert. It is zero unless Dialect is SpeaksCARP.
	CARP CARP

	// First and Last are when it was heard. Adverts counts its packets that could be decoded, and Refused those that had to be
	// ignored, decoded or not. The last of these was refused at RejectedAt, for the reason in Reject.
	First, Last election.Instant
	Adverts     uint64
	Refused     uint64
	Reject      Reject
	RejectedAt  election.Instant
}

// Speaking reports whether the neighbour counts as Active. Its last advert must not have priority 0, and the slowest backup must
// still be waiting for the next one. For CARP that is three of its intervals.
func (n *Neighbour) Speaking(now election.Instant) bool {
	idle := now.Sub(n.Last)
	switch n.Dialect {
	case SpeaksVRRP:
		return n.Priority != Release && idle < n.Version.DownInterval(1, n.Interval)
	case SpeaksCARP:
		return idle < downAdverts*(time.Duration(n.CARP.AdvBase)*time.Second+time.Duration(n.CARP.AdvSkew)*time.Second/256)
	}
	return false
}

// heardOnce reports whether only one packet was heard. That is so for most forged sources, and never for long for a real router.
func (n *Neighbour) seenOnce() bool { return n.Adverts+n.Refused <= 1 }

// forgotten reports whether the neighbour was silent for so long that nobody needs it any more.
func (n *Neighbour) isExpired(now election.Instant) bool {
	ttl := neighbourTTL
	if n.seenOnce() {
		ttl = singlePacketTTL
	}
	return now.Sub(n.Last) >= ttl
}

// A neighbourKey has what two packets have in common if they come from the same neighbour.
type neighbourKey struct {
	iface   string
	vrid    VRID
	version Version // 0 for what could not be decoded
	from    netip.Addr
}

// A Listening remembers the routers that this host hears, for people, and counts the refused packets. It decides nothing.
//
// It holds at most MaxNeighbours. When it is full, a new one replaces one that was heard just once, or else one that is silent.
// If there is none of these, the new one is not remembered. So forged sources, however many, neither make it grow nor push out a
// router that was heard twice and still sends. But as long as thousands of them come in, no new router is remembered.
type Listening struct {
	ownAddrs   map[netip.Addr]bool
	neighbours map[neighbourKey]*Neighbour
	refused    [reasonEnd]uint64
	accepted   uint64
	untracked  uint64
	evicted    uint64
}

// NewListening returns a Listening that has heard nobody.
func NewListening() *Listening {
	return &Listening{ownAddrs: map[netip.Addr]bool{}, neighbours: make(map[neighbourKey]*Neighbour, MaxNeighbours)}
}

// SetOwn says which addresses are this host's own. Packets from them are counted as ReasonOwnSource, and belong to no neighbour.
func (l *Listening) SetOwn(addrs []netip.Addr) {
	clear(l.ownAddrs)
	for _, a := range addrs {
		l.ownAddrs[a.WithZone("")] = true
	}
}

// Heard notes an advert that Decode accepted, and the form of checksum that it had. err is what Virtual.Refuse returned for it,
// or nil. a.Addresses are copied.
func (l *Listening) Heard(now election.Instant, o Origin, a Advert, sum Checksum, refused *Reject) {
	if l.ownAddrs[o.From.WithZone("")] {
		l.refused[ReasonOwnSource]++
		return
	}
	n := l.findOrAdd(now, o, a.VRID, a.Version)
	if refused != nil {
		l.recordReject(now, n, refused)
	} else {
		l.accepted++
	}
	if n == nil {
		return
	}
	n.Adverts++
	n.Dialect = SpeaksVRRP
	n.Version, n.Priority, n.Interval, n.AuthType, n.auth, n.Checksum = a.Version, a.Priority, a.Interval, a.Auth.Type, a.Auth, sum
	n.Addresses = append(n.Addresses[:0], a.Addresses...)
}

// Undecoded notes an advert that Decode refused. payload is what Decode got, and is not kept.
func (l *Listening) Undecoded(now election.Instant, o Origin, refused *Reject, payload []byte) {
	if l.ownAddrs[o.From.WithZone("")] {
		l.refused[ReasonOwnSource]++
		return
	}
	n := l.findOrAdd(now, o, refused.VRID, 0)
	l.recordReject(now, n, refused)
	if n == nil {
		return
	}
	n.Dialect, n.CARP = Unreadable, CARP{}
	if carp, ok := ParseCARP(payload); ok {
		n.Dialect, n.CARP = SpeaksCARP, carp
	}
}

// refuse counts a refused packet, and notes it at the neighbour if there is one.
func (l *Listening) recordReject(now election.Instant, n *Neighbour, reject *Reject) {
	if reject.Reason < reasonEnd {
		l.refused[reject.Reason]++
	}
	if n != nil {
		n.Refused++
		n.Reject, n.RejectedAt = *reject, now
	}
}

// neighbour returns the neighbour of a packet. It makes a new one if necessary, and returns nil if there is no room.
func (l *Listening) findOrAdd(now election.Instant, o Origin, vrid VRID, version Version) *Neighbour {
	from := o.From.WithZone("")
	key := neighbourKey{o.Interface, vrid, version, from}
	n := l.neighbours[key]
	if n == nil {
		n = l.allocNeighbour(now)
		if n == nil {
			l.untracked++
			return nil
		}
		*n = Neighbour{
			Interface: o.Interface, Family: FamilyOf(from), VRID: vrid, From: from, First: now,
			MAC: n.MAC[:0], Addresses: n.Addresses[:0],
		}
		l.neighbours[key] = n
	}
	n.Last = now
	if o.MAC != nil && !bytes.Equal(n.MAC, o.MAC) {
		n.MAC = append(n.MAC[:0], o.MAC...)
	}
	return n
}

// room returns a place for a new neighbour, if necessary that of another one, which is dropped, or nil.
func (l *Listening) allocNeighbour(now election.Instant) *Neighbour {
	if len(l.neighbours) < MaxNeighbours {
		return &Neighbour{}
	}
	for _, evictable := range []func(*Neighbour) bool{(*Neighbour).seenOnce, func(n *Neighbour) bool { return !n.Speaking(now) }} {
		for key, n := range l.neighbours {
			if evictable(n) {
				delete(l.neighbours, key)
				if l.evicted++; l.evicted%(MaxNeighbours/2) == 0 { // a map grows by what is deleted from it, so it is made anew
					l.neighbours = maps.Collect(maps.All(l.neighbours))
				}
				return n
			}
		}
	}
	return nil
}

// Forget drops the neighbours that were silent for an hour, or for a minute if they were heard only once. It has to be called now
// and then.
func (l *Listening) Forget(now election.Instant) {
	maps.DeleteFunc(l.neighbours, func(_ neighbourKey, n *Neighbour) bool { return n.isExpired(now) })
}

// Neighbours returns copies of all neighbours, ordered by interface, family, VRID, address and version.
func (l *Listening) Neighbours(now election.Instant) []Neighbour {
	l.Forget(now)
	out := make([]Neighbour, 0, len(l.neighbours))
	for _, n := range l.neighbours {
		c := *n
		c.MAC, c.Addresses = bytes.Clone(n.MAC), slices.Clone(n.Addresses)
		if len(c.MAC) == 0 {
			c.MAC = nil
		}
		out = append(out, c)
	}
	slices.SortFunc(out, func(a, b Neighbour) int {
		return cmp.Or(cmp.Compare(a.Interface, b.Interface), cmp.Compare(a.Family, b.Family), cmp.Compare(a.VRID, b.VRID), a.From.Compare(b.From), cmp.Compare(a.Version, b.Version))
	})
	return out
}

// Counts are what a Listening has counted since it was made.
type Counts struct {
	// Accepted counts the adverts that could be acted on.
	Accepted uint64
	// Refused counts the packets that could not, by reason. Every reason is in the map.
	Refused map[Reason]uint64
	// Crowded counts the packets whose senders were not remembered because there was no room.
	Crowded uint64
}

// Counts returns the present counters.
func (l *Listening) Counts() Counts {
	c := Counts{Accepted: l.accepted, Refused: make(map[Reason]uint64, reasonEnd), Crowded: l.untracked}
	for _, r := range Reasons() {
		c.Refused[r] = l.refused[r]
	}
	return c
}
