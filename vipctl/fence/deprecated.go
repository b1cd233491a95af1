package fence

import (
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/clock"
)

// Set is like SetUntil, but takes the CLOCK_BOOTTIME deadline as an election.Instant. It is meant
// for programs that measure their leases with that clock.
//
// Deprecated: use SetUntil. quorate's own instants come from a different clock, and would let a
// VIP's traffic pass for too long.
func (f *Fence) Set(addrs []netip.Addr, until election.Instant) error {
	return f.SetUntil(addrs, clock.Boottime(until))
}
