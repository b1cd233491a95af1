package fence

import (
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/clock"
)

// Set allows this host to answer for the addresses until CLOCK_BOOTTIME shows the given instant. It is for programs whose leases are
// measured by that clock.
//
// Deprecated: quorate's own instants are of another clock, and would leave the fence open for too long.
func (f *Fence) Set(addrs []netip.Addr, until election.Instant) error {
	return f.SetUntil(addrs, clock.Boottime(until))
}
