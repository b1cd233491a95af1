package vrrpcompat

import (
	"fmt"
	"net/netip"
	"slices"
)

// A VirtualRouter is the configuration of one virtual router on one local interface. Outgoing
// adverts are built from it, and incoming ones are checked against it. It must not be modified
// after Validate, and may then be shared between goroutines.
type VirtualRouter struct {
	VRID   VRID
	Family Family
	// Version is the version to send. Adverts of the other version are rejected unless AlsoV2 is
	// set.
	Version Version
	// AlsoV2 sends a version 2 copy of each version 3 advert and accepts both versions, for
	// migrating a link from one to the other (RFC 9568, section 8.4.2). It applies only to IPv4.
	// Incoming version 2 adverts may then have a different interval.
	AlsoV2 bool
	// Interval is the Advertisement_Interval, the time between an Active router's adverts.
	Interval Centis
	// Auth is the authentication sent in, and required of, version 2 adverts.
	Auth Auth
	// Addresses are the virtual addresses in the order in which they are sent.
	Addresses []netip.Addr
}

// Validate returns an error if the configuration is invalid. The error names the field, its value
// and its limits.
func (v *VirtualRouter) Validate() error {
	if !v.Version.supports(v.Family) {
		return fmt.Errorf("virtual router %d: VRRP %v does not support %v: version 3 supports both families, version 2 only %v",
			v.VRID, v.Version, v.Family, IPv4)
	}
	if v.AlsoV2 && (v.Version != V3 || v.Family != IPv4) {
		return fmt.Errorf("virtual router %d: cannot also send version 2 with version %v for %v: that requires version 3 and %v",
			v.VRID, v.Version, v.Family, IPv4)
	}
	for _, version := range v.versions() {
		if err := v.Advert(version, PriorityDefault).validate(v.Family); err != nil {
			return fmt.Errorf("virtual router %d: %w", v.VRID, err)
		}
	}
	if v.Auth != (Auth{}) && v.Version != V2 && !v.AlsoV2 {
		return fmt.Errorf("virtual router %d: version %v has no authentication: remove it, or use version 2",
			v.VRID, v.Version)
	}
	return nil
}

// versions returns the versions that are sent.
func (v *VirtualRouter) versions() []Version {
	if v.AlsoV2 {
		return []Version{V3, V2}
	}
	return []Version{v.Version}
}

// Adverts returns the adverts to send with priority p: one, or one per version if AlsoV2 is set.
// Their Addresses alias v.Addresses.
func (v *VirtualRouter) Adverts(p Priority) []Advert {
	var out []Advert
	for _, version := range v.versions() {
		out = append(out, v.Advert(version, p))
	}
	return out
}

// Advert returns the advert to send in the given version with priority p. With AlsoV2, the version
// 2 interval is rounded up to whole seconds, so a version 2 router may receive more adverts than it
// expects, but never fewer.
func (v *VirtualRouter) Advert(version Version, p Priority) Advert {
	a := Advert{Version: version, VRID: v.VRID, Priority: p, Interval: v.Interval, Addresses: v.Addresses}
	if version == V2 {
		a.Auth = v.Auth
		if v.AlsoV2 {
			a.Interval = v.Interval.roundUpToSeconds()
		}
	}
	return a
}

// CheckAdvert returns the reason to ignore an advert, or nil if it is acceptable. The advert must
// have passed Decode and arrived on the virtual router's interface and family. self is this host's
// source address, or the zero netip.Addr if there is none. The checks follow section 7.1 of RFC
// 9568 and RFC 3768, with two exceptions:
//
//   - The address owner also processes adverts. RFC 9568 has the owner discard them, but erratum
//     8298 corrects this so that two owners can resolve their conflict.
//   - An advert that lists none of the configured addresses is rejected in either version and at
//     any priority, because its sender does not serve them.
//
// As in RFC 9568, a version 3 advert with a partly different address list or a different interval
// is accepted; Differences reports such mismatches. CheckAdvert allocates only when it rejects an
// advert.
func (v *VirtualRouter) CheckAdvert(a Advert, from, self netip.Addr) *Reject {
	refuse := func(r Reason, got, want int) *Reject { return &Reject{r, a.VRID, got, want} }
	switch {
	case a.VRID != v.VRID:
		return refuse(ReasonVRIDUnknown, int(a.VRID), int(v.VRID))
	case self.IsValid() && from.WithZone("") == self.WithZone(""):
		return refuse(ReasonOwnSource, 0, 0)
	case a.Version != v.Version && !(v.AlsoV2 && a.Version == V2):
		return refuse(ReasonVersionMismatch, int(a.Version), int(v.Version))
	}
	if a.Version == V2 {
		switch {
		case a.Auth.Type != v.Auth.Type:
			return refuse(ReasonAuthType, int(a.Auth.Type), int(v.Auth.Type))
		case a.Auth != v.Auth:
			return refuse(ReasonAuthData, 0, 0)
		case a.Interval != v.Interval && !v.AlsoV2:
			return refuse(ReasonIntervalMismatch, int(a.Interval), int(v.Interval))
		}
	}
	same, all := compareSets(a.Addresses, v.Addresses)
	switch {
	case all:
		return nil
	case same == 0:
		return refuse(ReasonCollision, 0, len(v.Addresses))
	case a.Version == V2 && a.Priority != PriorityOwner:
		return refuse(ReasonAddressList, same, len(v.Addresses))
	}
	return nil
}

// compareSets returns the number of distinct addresses in both lists, and whether the lists are
// equal as sets. It sorts copies of the lists, so that a flood of adverts with 255 addresses each
// does not cost quadratic time. Identical lists, as sent by a router with the same configuration,
// take a linear fast path.
func compareSets(a, b []netip.Addr) (same int, all bool) {
	if slices.Equal(a, b) {
		return len(a), true
	}
	var storeA, storeB [MaxAddresses]netip.Addr
	a = appendSortedUnique(storeA[:0], a)
	b = appendSortedUnique(storeB[:0], b)
	for i, j := 0, 0; i < len(a) && j < len(b); {
		switch c := a[i].Compare(b[j]); {
		case c < 0:
			i++
		case c > 0:
			j++
		default:
			same++
			i++
			j++
		}
	}
	return same, same == len(a) && same == len(b)
}

// appendSortedUnique appends addrs to dst, sorts the result and removes duplicates.
func appendSortedUnique(dst, addrs []netip.Addr) []netip.Addr {
	dst = append(dst, addrs...)
	slices.SortFunc(dst, netip.Addr.Compare)
	return slices.Compact(dst)
}
