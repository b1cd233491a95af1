package vipctl

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
)

// A MAC is an Ethernet address. Unlike net.HardwareAddr, it is comparable.
type MAC [macLen]byte

// MACOf converts hw to a MAC. ok is true only for a unicast address: six bytes long, not all zero,
// and without the multicast bit.
func MACOf(hw net.HardwareAddr) (m MAC, ok bool) {
	if len(hw) != macLen {
		return m, false
	}
	m = MAC(hw)
	return m, m.isUnicast()
}

func (m MAC) isUnicast() bool { return m != MAC{} && m[0]&1 == 0 }

// String returns the address as six colon-separated pairs of hexadecimal digits.
func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// A Neighbour is an entry of a neighbor (ARP or NDP) table: a host on a LAN that has communicated
// with a node.
type Neighbour struct {
	Addr netip.Addr // without a zone
	MAC  MAC
	Age  time.Duration // time since the neighbor was last seen
}

// isValid reports whether n has a usable unicast IP address and MAC address, and a non-negative
// age.
func (n Neighbour) isValid() bool {
	a := n.Addr
	if !a.IsValid() || a.Zone() != "" || a.Is4In6() {
		return false
	}
	if a.IsUnspecified() || a.IsMulticast() || a.IsLoopback() {
		return false
	}
	return n.MAC.isUnicast() && n.Age >= 0
}

const (
	// MaxNeighbours is the maximum number of neighbors that are stored per interface and address
	// family.
	MaxNeighbours = 128
	// MaxUnicastAnnouncements is the maximum number of unicast announcements (see
	// UnicastAnnouncement) in one takeover. At 5,000 frames per second, they are all sent within a
	// second.
	MaxUnicastAnnouncements = 4096
	// MaxAnnouncementsPerNeighbour is the maximum number of VIPs announced by unicast to one
	// neighbor in one takeover. Each VIP creates an entry in the neighbor's table. On Linux that
	// table holds 1,024 entries (gc_thresh3), and filling it displaces hosts that the neighbor
	// really uses.
	MaxAnnouncementsPerNeighbour = 64
)

// NewestNeighbours returns the most recently seen neighbors, newest first, with each IP address
// listed once and at most limit entries per address family. Entries without a usable unicast IP and
// MAC address are omitted.
func NewestNeighbours(all []Neighbour, limit int) []Neighbour {
	all = slices.DeleteFunc(slices.Clone(all), func(n Neighbour) bool { return !n.isValid() })
	slices.SortFunc(all, func(a, b Neighbour) int {
		return cmp.Or(cmp.Compare(a.Age, b.Age), a.Addr.Compare(b.Addr), slices.Compare(a.MAC[:], b.MAC[:]))
	})
	seen := make(map[netip.Addr]bool, len(all))
	count := map[bool]int{} // keyed by Addr.Is4
	return slices.DeleteFunc(all, func(n Neighbour) bool {
		if seen[n.Addr] || count[n.Addr.Is4()] == limit {
			return true
		}
		seen[n.Addr] = true
		count[n.Addr.Is4()]++
		return false
	})
}

// A UnicastAnnouncement informs the neighbor To that the VIP Addr is
// now on this host. See UnicastARP and UnicastNS.
type UnicastAnnouncement struct {
	Addr netip.Addr
	To   Neighbour
}

// PlanUnicastAnnouncements plans at most limit unicast announcements of addrs to the given
// neighbors. Each neighbor gets all addresses of its own family before the next neighbor gets any.
// If the neighbors are sorted newest first (see NewestNeighbours), the limit therefore cuts off the
// least recently seen ones.
func PlanUnicastAnnouncements(addrs []netip.Addr, to []Neighbour, limit int) []UnicastAnnouncement {
	var out []UnicastAnnouncement
	for _, n := range to {
		for _, a := range addrs {
			if a.Is4() != n.Addr.Is4() {
				continue
			}
			if len(out) == limit {
				return out
			}
			out = append(out, UnicastAnnouncement{a, n})
		}
	}
	return out
}

// A LANSegment is one host's view of a LAN: the networks in which it has addresses there, and its
// neighbors. Interface names can differ between nodes, so the networks identify the LAN.
type LANSegment struct {
	Networks   []netip.Prefix // masked, and not link-local
	Neighbours []Neighbour
}

// Networks returns the networks of an interface that has the given addresses, as at most 16 masked
// prefixes. It omits link-local networks, which exist on every LAN, loopback networks, and networks
// contained in another one.
func Networks(addrs []netip.Prefix) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range addrs {
		if p.IsValid() && !p.Addr().IsLinkLocalUnicast() && !p.Addr().IsLoopback() {
			out = append(out, p.Masked())
		}
	}
	slices.SortFunc(out, func(a, b netip.Prefix) int {
		return cmp.Or(cmp.Compare(a.Bits(), b.Bits()), a.Addr().Compare(b.Addr()))
	})
	var disjoint []netip.Prefix
	for _, p := range out {
		if !overlaps(disjoint, []netip.Prefix{p}) && len(disjoint) < maxNetworks {
			disjoint = append(disjoint, p)
		}
	}
	return disjoint
}

func overlaps(a, b []netip.Prefix) bool {
	return slices.ContainsFunc(a, func(p netip.Prefix) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

// cacheEntryTTL is how long a NeighbourCache keeps a neighbor after it was last reported. Hosts
// that hold a VIP report their neighbors every minute.
const cacheEntryTTL = 20 * time.Minute

// maxCacheEntries limits the size of a NeighbourCache. It is enough for several interfaces on each
// of seven nodes.
const maxCacheEntries = 8192

// A NeighbourCache is a cache of the neighbors that the nodes of a cluster have reported to each
// other. The zero value is empty and ready to use. It is not safe for concurrent use.
type NeighbourCache struct {
	entries map[cacheKey]cacheEntry
}

// A cacheKey identifies a neighbor. It includes the MAC address because the same link-local address
// can exist on several LANs.
type cacheKey struct {
	addr netip.Addr
	mac  MAC
}

type cacheEntry struct {
	networks  []netip.Prefix   // shared by all entries from the same LANSegment
	lastSeen  election.Instant // when the neighbor was last seen
	learnedAt election.Instant // when the entry was last reported
}

// Learn adds or refreshes the neighbors of s, which may come from another node or from this host.
// It ignores invalid neighbors, and new ones while the NeighbourCache is full.
func (c *NeighbourCache) Learn(now election.Instant, s LANSegment) {
	if c.entries == nil {
		c.entries = map[cacheKey]cacheEntry{}
	}
	if len(c.entries)+len(s.Neighbours) > maxCacheEntries {
		c.Expire(now)
	}
	networks := slices.Clone(s.Networks)
	for _, n := range s.Neighbours {
		k := cacheKey{n.Addr, n.MAC}
		if _, known := c.entries[k]; !n.isValid() || !known && len(c.entries) >= maxCacheEntries {
			continue
		}
		c.entries[k] = cacheEntry{networks, now - election.Instant(n.Age), now}
	}
}

// Expire removes the entries that have not been reported for 20 minutes and returns the number of
// remaining entries.
func (c *NeighbourCache) Expire(now election.Instant) int {
	for k, e := range c.entries {
		if now.Sub(e.learnedAt) > cacheEntryTTL {
			delete(c.entries, k)
		}
	}
	return len(c.entries)
}

// InNetworks returns the neighbors on any LAN that overlaps one of the given networks, in
// unspecified order.
func (c *NeighbourCache) InNetworks(now election.Instant, networks []netip.Prefix) []Neighbour {
	var out []Neighbour
	for k, e := range c.entries {
		if now.Sub(e.learnedAt) <= cacheEntryTTL && overlaps(e.networks, networks) {
			out = append(out, Neighbour{k.addr, k.mac, max(0, time.Duration(now-e.lastSeen))})
		}
	}
	return out
}

// SameNeighbours reports whether a and b contain the same neighbors, ignoring order and age.
func SameNeighbours(a, b []Neighbour) bool {
	if len(a) != len(b) {
		return false
	}
	in := make(map[cacheKey]bool, len(a))
	for _, n := range a {
		in[cacheKey{n.Addr, n.MAC}] = true
	}
	return !slices.ContainsFunc(b, func(n Neighbour) bool { return !in[cacheKey{n.Addr, n.MAC}] })
}

// A Segment is encoded as one or more self-contained datagrams:
//
//	number of networks  1 byte, 1 to 16
//	each network        address length (4 or 16), address, prefix length
//	each neighbor       address length (4 or 16), address, MAC (6 bytes),
//	                    age in seconds (2 bytes, big endian)
//
// The neighbors extend to the end of the datagram.
const (
	maxNetworks   = 16
	maxEncodedAge = 65535 * time.Second
)

// AppendSegment encodes s as messages of at most size bytes each and appends them to out. size must
// be at least 400. Nothing is appended if s has no neighbors, no networks or more than 16 networks.
func AppendSegment(out [][]byte, s LANSegment, size int) [][]byte {
	if len(s.Networks) == 0 || len(s.Networks) > maxNetworks {
		return out
	}
	head := []byte{byte(len(s.Networks))}
	for _, p := range s.Networks {
		head = append(appendAddr(head, p.Addr()), byte(p.Bits()))
	}
	b := slices.Clone(head)
	for _, n := range s.Neighbours {
		if len(b) > len(head) && len(b)+1+16+macLen+2 > size {
			out = append(out, b)
			b = slices.Clone(head)
		}
		age := min(max(n.Age, 0), maxEncodedAge) / time.Second
		b = append(append(appendAddr(b, n.Addr), n.MAC[:]...), byte(age>>8), byte(age))
	}
	if len(b) > len(head) {
		out = append(out, b)
	}
	return out
}

func appendAddr(b []byte, a netip.Addr) []byte {
	raw := a.AsSlice()
	return append(append(b, byte(len(raw))), raw...)
}

// DecodeSegment decodes one message produced by AppendSegment. An error describes what is
// malformed, and means that the message did not come from a node of this version.
func DecodeSegment(b []byte) (s LANSegment, err error) {
	if len(b) == 0 || b[0] == 0 || b[0] > maxNetworks {
		return LANSegment{}, fmt.Errorf("invalid neighbour list of %d bytes: it must start with 1 to %d subnets",
			len(b), maxNetworks)
	}
	r := segmentReader{b: b[1:]}
	for range b[0] {
		a := r.addr()
		p := netip.PrefixFrom(a, int(r.next(1)[0]))
		if r.malformed || !p.IsValid() || p != p.Masked() || a.IsLinkLocalUnicast() {
			return LANSegment{}, fmt.Errorf("invalid neighbour list: subnet %d of %d is malformed",
				len(s.Networks)+1, b[0])
		}
		s.Networks = append(s.Networks, p)
	}
	for len(r.b) > 0 {
		n := Neighbour{Addr: r.addr()}
		n.MAC = MAC(r.next(macLen))
		n.Age = time.Duration(binary.BigEndian.Uint16(r.next(2))) * time.Second
		if r.malformed || !n.isValid() {
			return LANSegment{}, fmt.Errorf("invalid neighbour list: entry %d is malformed", len(s.Neighbours)+1)
		}
		s.Neighbours = append(s.Neighbours, n)
	}
	return s, nil
}

// A segmentReader consumes bytes from a message. Reading past the end returns zeros and sets
// malformed.
type segmentReader struct {
	b         []byte
	malformed bool
}

func (r *segmentReader) next(n int) []byte {
	if len(r.b) < n {
		r.b = nil
		r.malformed = true
		return make([]byte, n)
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

func (r *segmentReader) addr() netip.Addr {
	a, ok := netip.AddrFromSlice(r.next(int(r.next(1)[0])))
	if !ok || a.Is4In6() {
		r.malformed = true
	}
	return a
}
