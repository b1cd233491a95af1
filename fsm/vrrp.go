package fsm

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// A VRRP says how the group appears to VRRP routers outside the cluster, and with election: vrrp what this node is there.
type VRRP struct {
	ID      uint8 // virtual router id, 1 to 255; if it is 0 there are no adverts, and the other fields mean nothing
	Version uint8 // 2 or 3. Addresses of IPv6 are advertised in version 3 only
	// AlsoV2 sends each version 3 advert of IPv4 a second time as version 2, and accepts both (RFC 9568, section 8.4.2). It needs
	// Version 3.
	AlsoV2   bool
	Priority uint8 // 1 to 255
	// Interval is how often the Active router sends an advert: 10 ms to 40.95 s in whole hundredths of a second, and with Version
	// 2 1 s to 255 s in whole seconds.
	Interval time.Duration
	// Checksum is the form of version 3 adverts for IPv4. The others have only one form.
	Checksum Checksum
	// Password is the password that version 2 adverts must have, in clear text, with at most MaxVRRPPassword bytes (RFC 2338,
	// section 5.3.6). It may be empty.
	Password string `secret:"all"`
	// Unicast has the routers that get the adverts instead of the multicast group, at least one for each family of the group's
	// addresses. It is empty for multicast.
	Unicast   []Peer
	Outranked Outranked
}

// MaxVRRPPassword is the longest password of a version 2 advert, in bytes.
const MaxVRRPPassword = 8

// Bounds of an advert interval: what the packets of the two versions can carry.
const (
	vrrpTick          = 10 * time.Millisecond
	maxVRRPInterval   = 4095 * vrrpTick
	maxVRRPIntervalV2 = 255 * time.Second
)

// A Peer is a router that gets adverts by unicast.
type Peer struct {
	Addr netip.Addr
	// MinTTL and MaxTTL are the bounds for the TTL or hop limit of its adverts, 1 to 255. If both are 255, only adverts from the
	// same link are accepted.
	MinTTL, MaxTTL uint8
}

// A Checksum is a choice of the form of checksum for version 3 adverts over IPv4.
type Checksum uint8

const (
	_                    Checksum = iota
	ChecksumAuto                  // the form that routers outside use, or that of keepalived until one was heard
	ChecksumPseudoHeader          // with the pseudo-header, as keepalived and FRR have it
	ChecksumPlain                 // without, as RFC 9568 (5.2.8) has it
)

// String is the form's word in the configuration file.
func (c Checksum) String() string { return enum.Name(c, "checksum", "auto", "pseudo-header", "plain") }

// An Outranked says what the owner of a group does when a router outside the cluster has the better claim.
type Outranked uint8

const (
	_              Outranked = iota
	OutrankedYield           // stay Backup until that router is gone
	OutrankedHold            // keep the addresses, and raise an alarm: two answer
)

// String is the policy's word in the configuration file.
func (o Outranked) String() string { return enum.Name(o, "outranked", "yield", "hold") }

// check checks the VRRP section of a group that advertises these addresses.
func (v VRRP) validate(s section, addrs []netip.Addr) {
	if v.ID == 0 {
		return
	}
	checkEnum(s, "version", v.Version, 2, 3)
	if v.AlsoV2 && v.Version != 3 {
		s.addProblem("version", v.Version, "must be 3 where version 2 is spoken beside it")
	}
	checkEnum(s, "priority", v.Priority, 1, 255)
	checkEnum(s, "checksum", v.Checksum, ChecksumAuto, ChecksumPlain)
	checkEnum(s, "outranked", v.Outranked, OutrankedYield, OutrankedHold)
	if len(v.Password) > MaxVRRPPassword {
		s.addProblem("password", "", "must have at most %d bytes", MaxVRRPPassword)
	}
	if v.Password != "" && v.Version != 2 && !v.AlsoV2 {
		s.addProblem("password", "", "version 3 has no authentication (RFC 9568, section 9)")
	}
	v.validateInterval(s)
	v.validateFamilies(s, addrs)
}

func (v VRRP) validateInterval(s section) {
	lo, hi, steps := vrrpTick, maxVRRPInterval, "10ms"
	if v.Version == 2 {
		lo, hi, steps = time.Second, maxVRRPIntervalV2, "seconds with version 2"
	}
	if v.Interval < lo || v.Interval > hi || v.Interval%lo != 0 {
		s.addProblem("interval", v.Interval, "must be %s to %s in whole %s", lo, hi, steps)
	}
}

// checkFamilies refuses a family whose adverts could not be sent, because nobody would hear of that virtual router.
func (v VRRP) validateFamilies(s section, addrs []netip.Addr) {
	peers := map[bool]bool{} // by whether IPv4
	seen := seenPaths{}
	for i, p := range v.Unicast {
		item := s.item("unicast", i)
		if !p.Addr.IsValid() || p.Addr.Zone() != "" || p.Addr.IsMulticast() || p.Addr.IsUnspecified() {
			item.addProblem("address", p.Addr, "must be the address of one router")
		}
		if p.MinTTL == 0 || p.MinTTL > p.MaxTTL {
			item.addProblem("min_ttl", p.MinTTL, "must be at most max_ttl, which is %d", p.MaxTTL)
		}
		item.child("address").checkUnique(seen, p.Addr, "peer written twice")
		peers[p.Addr.Is4()] = true
	}
	for _, a := range addrs {
		if !a.Is4() && v.Version == 2 {
			s.addProblem("version", v.Version, "version 2 knows no IPv6 addresses, and the group has some")
			return
		}
		if len(v.Unicast) > 0 && !peers[a.Is4()] {
			s.addProblem("unicast", "", "names no peer of the family of %s, an address of the group: nobody would hear its adverts", a)
			return
		}
	}
}
