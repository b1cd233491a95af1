package core

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
)

// ErrReplicaLostAddress is part of the refusal of a move to a node that is in another role, and has lost its own
// address. No assignment can make such a node forget the loss.
var ErrReplicaLostAddress = errors.New("it has also lost its own address")

// LinkIPv4 describes the IPv4 addresses of an interface, apart from VIPs and link-local addresses.
type LinkIPv4 struct {
	Addrs []netip.Addr
	// AnyExpires is true if one of the addresses has a limited lifetime, as one from DHCP has.
	AnyExpires bool
	// MasterHasAddr is true if Addrs is empty, and the interface is a port of a bridge or bond that
	// has such an address.
	MasterHasAddr bool
}

// An AddressRecord tells the daemon's next run what the kernel cannot tell it about the host's own
// IPv4 addresses. The keys of the maps are interfaces. The zero AddressRecord says nothing.
type AddressRecord struct {
	// Boot is the boot in which the record is valid. After a reboot, the host's network configuration
	// decides anew which interfaces have an address.
	Boot election.BootID
	// Lost holds the last addresses of each interface that has lost the host's own.
	Lost map[string][]netip.Addr
	// FromHooks holds the addresses that are present, but may have come with a group.
	FromHooks map[string][]netip.Addr
}

// IsZero reports whether the record lists no interface.
func (r AddressRecord) IsZero() bool { return len(r.Lost) == 0 && len(r.FromHooks) == 0 }

// Equal reports whether two records have the same content.
func (r AddressRecord) Equal(o AddressRecord) bool {
	return r.Boot == o.Boot && maps.EqualFunc(r.Lost, o.Lost, slices.Equal) &&
		maps.EqualFunc(r.FromHooks, o.FromHooks, slices.Equal)
}
