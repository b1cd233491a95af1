package vrrpcompat

import (
	"fmt"
	"net/netip"
	"slices"
)

// A Virtual has the settings of one virtual router on one interface of this host. Its adverts say the same, and those of others
// must agree with it. It is not changed after Validate, and may then be shared.
type Virtual struct {
	VRID   VRID
	Family Family
	// Version is the version that is sent. Adverts of the other one are ignored unless AlsoV2 is set.
	Version Version
	// AlsoV2 sends each advert of version 3 a second time as version 2, and accepts both, while a link moves from one to the
	// other (RFC 9568, section 8.4.2). It is for IPv4 only. Version 2 adverts may then have another interval than ours.
	AlsoV2 bool
	// Interval is the Advertisement_Interval: how often an Active router sends.
	Interval Centis
	// Auth is the authentication that version 2 adverts must have, ours and those of others.
	Auth Auth
	// Addresses are the virtual addresses in the order in which they are sent.
	Addresses []netip.Addr
}

// Validate returns an error that names the wrong field, the value and the bound.
func (v *Virtual) Validate() error {
	if !v.Version.supports(v.Family) {
		return fmt.Errorf("virtual router %d: there is no VRRP %v for %v: version 3 is for both families, version 2 for %v", v.VRID, v.Version, v.Family, IPv4)
	}
	if v.AlsoV2 && (v.Version != V3 || v.Family != IPv4) {
		return fmt.Errorf("virtual router %d: version 2 beside version %v for %v: only version 3 for %v can be accompanied by version 2", v.VRID, v.Version, v.Family, IPv4)
	}
	for _, version := range v.versions() {
		if err := v.Advert(version, Default).validate(v.Family); err != nil {
			return fmt.Errorf("virtual router %d: %w", v.VRID, err)
		}
	}
	if v.Auth != (Auth{}) && v.Version != V2 && !v.AlsoV2 {
		return fmt.Errorf("virtual router %d: version %v has no authentication: leave it out, or use version 2", v.VRID, v.Version)
	}
	return nil
}

// versions returns the versions that are sent.
func (v *Virtual) versions() []Version {
	if v.AlsoV2 {
		return []Version{V3, V2}
	}
	return []Version{v.Version}
}

// Adverts returns what has to be sent with this priority: one advert, or one of each version with AlsoV2. They share the
// addresses with v.
func (v *Virtual) Adverts(p Priority) []Advert {
	var out []Advert
	for _, version := range v.versions() {
		out = append(out, v.Advert(version, p))
	}
	return out
}

// Advert returns what has to be sent in one version. A version 2 advert states whole seconds, rounded up. If both versions are
// sent more often than that, a version 2 router hears more adverts than it expects, and never fewer.
func (v *Virtual) Advert(version Version, p Priority) Advert {
	a := Advert{Version: version, VRID: v.VRID, Priority: p, Interval: v.Interval, Addresses: v.Addresses}
	if version == V2 {
		a.Auth = v.Auth
		if v.AlsoV2 {
			a.Interval = v.Interval.roundUpToSeconds()
		}
	}
	return a
}

// Refuse returns the reason why an advert must not be acted on, or nil. Decode has accepted the advert, and it came on the
// virtual router's interface and family. self is the address from which this host sends, or the zero netip.Addr if it has none.
// The checks are those of sections 7.1 of RFC 9568 and RFC 3768, except that:
//
//   - The owner of the addresses listens to others too. RFC 9568 makes it discard what it hears. Erratum 8298 corrects
//     that, so that two owners can settle it.
//   - An advert that names none of our addresses is refused in either version, whatever its priority is, because its
//     sender does not serve them.
//
// A version 3 advert with some other addresses, or another interval, is accepted, as in RFC 9568. Differences reports that.
// Nothing is allocated unless the advert is refused.
func (v *Virtual) Refuse(a Advert, from, self netip.Addr) *Reject {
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
	case a.Version == V2 && a.Priority != Owner:
		return refuse(ReasonAddressList, same, len(v.Addresses))
	}
	return nil
}

// compareSets returns how many addresses the two lists have in common, each counted once, and whether they are the same set. It
// sorts them, because otherwise a flood of adverts with 255 addresses each would cost the square of that. If the addresses come
// in our order, as from a router with our configuration, it only compares each once.
func compareSets(a, b []netip.Addr) (same int, all bool) {
	if slices.Equal(a, b) {
		return len(a), true
	}
	var storeA, storeB [MaxAddresses]netip.Addr
	a, b = appendSortedUnique(storeA[:0], a), appendSortedUnique(storeB[:0], b)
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

// sorted appends the addresses to dst in order, each of them once.
func appendSortedUnique(dst, addrs []netip.Addr) []netip.Addr {
	dst = append(dst, addrs...)
	slices.SortFunc(dst, netip.Addr.Compare)
	return slices.Compact(dst)
}
