package fsm

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// VRRP configures how a group appears to VRRP routers outside the cluster. With election: vrrp, it
// configures this node's own virtual router.
type VRRP struct {
	// Virtual router ID, 1 to 255; 0 disables adverts, and the other fields are then ignored.
	ID      uint8
	Version uint8 // 2 or 3; IPv6 addresses require version 3
	// AlsoV2 sends a version 2 copy of each IPv4 advert and accepts both versions (RFC 9568,
	// section 8.4.2). It requires Version 3.
	AlsoV2   bool
	Priority uint8 // 1 to 255
	// Interval is the time between the Active router's adverts: 10 ms to 40.95 s in whole
	// centiseconds, or with version 2, 1 s to 255 s in whole seconds.
	Interval time.Duration
	// Checksum selects the checksum variant for version 3 adverts over IPv4. Other adverts have
	// only one variant.
	Checksum Checksum
	// Password is the optional cleartext password of version 2 adverts, at most MaxVRRPPassword
	// bytes long (RFC 2338, section 5.3.6).
	Password string `secret:"all"`
	// Unicast lists the routers to which adverts are sent instead of to the multicast group. It is
	// empty for multicast, and otherwise needs at least one peer for each address family of the
	// group.
	Unicast   []UnicastPeer
	Outranked OutrankedPolicy
	// Interface carries the adverts for all VIPs of the group, which is then one virtual router per
	// address family. If Interface is empty, each VIP is advertised on its own interface.
	Interface string `json:",omitempty"`
}

// MaxVRRPPassword is the maximum length of a version 2 password in bytes.
const MaxVRRPPassword = 8

// Limits on the advert interval, set by the packet formats of the two versions.
const (
	vrrpTick          = 10 * time.Millisecond
	maxVRRPInterval   = 4095 * vrrpTick
	maxVRRPIntervalV2 = 255 * time.Second
)

// A UnicastPeer is a router to which adverts are sent by unicast.
type UnicastPeer struct {
	Addr netip.Addr
	// MinTTL and MaxTTL bound the TTL or hop limit accepted in the peer's adverts, from 1 to 255.
	// If both are 255, only adverts from the same link are accepted.
	MinTTL, MaxTTL uint8
}

// A Checksum selects the checksum variant for version 3 adverts over IPv4.
type Checksum uint8

const (
	_ Checksum = iota
	// Learn the variant from external routers; start with keepalived's.
	ChecksumAuto
	ChecksumPseudoHeader // include the pseudo-header, as keepalived and FRR do
	ChecksumPlain        // omit the pseudo-header, as in RFC 9568, section 5.2.8
)

// String returns the variant as written in a configuration file.
func (c Checksum) String() string { return enum.Name(c, "checksum", "auto", "pseudo-header", "plain") }

// An OutrankedPolicy is the policy for an owner that loses the VRRP election to a router outside
// the cluster.
type OutrankedPolicy uint8

const (
	_ OutrankedPolicy = iota
	// Give up the VIPs until the external VRRP router that won the election is gone.
	OutrankedYield
	// Keep the VIPs and raise an alarm, although the outranking external router serves them too.
	OutrankedHold
)

// String returns the policy as written in a configuration file.
func (o OutrankedPolicy) String() string { return enum.Name(o, "outranked", "yield", "hold") }

// validate reports problems in the VRRP settings of a group that advertises addrs.
func (v VRRP) validate(s section, addrs []netip.Addr) {
	if v.ID == 0 {
		if v.Interface != "" {
			s.addProblem("interface", v.Interface, "requires vrrp.id")
		}
		return
	}
	checkEnum(s, "version", v.Version, 2, 3)
	if v.AlsoV2 && v.Version != 3 {
		s.addProblem("version", v.Version, "must be 3 if version 2 adverts are sent as well")
	}
	checkEnum(s, "priority", v.Priority, 1, 255)
	checkEnum(s, "checksum", v.Checksum, ChecksumAuto, ChecksumPlain)
	checkEnum(s, "outranked", v.Outranked, OutrankedYield, OutrankedHold)
	if len(v.Password) > MaxVRRPPassword {
		s.addCodedProblem(ProblemTooLong, "password", "", "must be at most %d bytes long", MaxVRRPPassword)
	}
	if v.Password != "" && v.Version != 2 && !v.AlsoV2 {
		s.addCodedProblem(ProblemVRRPv3WithPassword, "password", "",
			"version 3 has no authentication (RFC 9568, section 9)")
	}
	v.validateInterval(s)
	v.validateFamilies(s, addrs)
}

func (v VRRP) validateInterval(s section) {
	lo := vrrpTick
	hi := maxVRRPInterval
	steps := "10ms"
	if v.Version == 2 {
		lo = time.Second
		hi = maxVRRPIntervalV2
		steps = "seconds with version 2"
	}
	if v.Interval < lo || v.Interval > hi || v.Interval%lo != 0 {
		s.addCodedProblem(ProblemVRRPInterval, "interval", v.Interval, "must be %s to %s in whole %s", lo, hi, steps)
	}
}

// validateFamilies validates the unicast peers, and rejects an address family for which no advert
// could be sent, because other routers would never learn of that virtual router.
func (v VRRP) validateFamilies(s section, addrs []netip.Addr) {
	peers := map[bool]bool{} // keyed by whether the family is IPv4
	seen := seenPaths{}
	for i, p := range v.Unicast {
		item := s.item("unicast", i)
		if !p.Addr.IsValid() || p.Addr.Zone() != "" || p.Addr.IsMulticast() || p.Addr.IsUnspecified() {
			item.addProblem("address", p.Addr, "must be a unicast address")
		}
		if p.MinTTL == 0 {
			item.addCodedProblem(ProblemTTLRange, "min_ttl", p.MinTTL, "must be at least 1")
		} else if p.MinTTL > p.MaxTTL {
			item.addCodedProblem(ProblemTTLRange, "min_ttl", p.MinTTL, "must not exceed max_ttl (%d)", p.MaxTTL)
		}
		item.child("address").checkUnique(ProblemDuplicate, seen, p.Addr, "duplicate peer")
		peers[p.Addr.Is4()] = true
	}
	for _, a := range addrs {
		if !a.Is4() && v.Version == 2 {
			s.addCodedProblem(ProblemVRRPv2WithIPv6, "version", v.Version,
				"version 2 does not support the group's IPv6 addresses")
			return
		}
		if len(v.Unicast) > 0 && !peers[a.Is4()] {
			s.addCodedProblem(ProblemNoPeerForFamily, "unicast", "", "has no peer in the address family of %s, so no "+
				"router would receive its adverts", a)
			return
		}
	}
}
