package clock

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// A Reading holds the values of CLOCK_BOOTTIME (Boot) and the lease clock (Now) at one instant.
// Boot is read first, so if the process is descheduled between the reads, a deadline converted to
// CLOCK_BOOTTIME is too early rather than too late.
type Reading struct {
	Boot vipctl.Boottime
	Now  election.Instant
}

// maxSlewPercent is the most by which a time service is assumed to slow CLOCK_BOOTTIME. chrony
// slews by up to 8.3% by default and 10% at most, and systemd-timesyncd by 5%. The kernel can be
// told to slew by 12.5% for one second, but docs/safety.md excludes that case. Allowing for it
// would make the fence block the VIPs of every killed owner earlier still, by 3% of the lease.
const maxSlewPercent = 10

// ShortenForSlew shortens d so that a timer set to the result expires within d, even if its clock
// is slowed by maxSlewPercent. It applies to CLOCK_BOOTTIME and to the other kernel clocks that run
// at the same rate.
//
//quorate:rule shorten-deadline-for-slew
func ShortenForSlew(d time.Duration) time.Duration {
	return d - (max(d, 0)*maxSlewPercent+99)/100
}

// FenceDeadline converts a lease deadline to CLOCK_BOOTTIME, the clock of the fence. The fence
// starts to block the VIP no later than deadline, regardless of how that clock is slewed from now
// on. A zero deadline converts to zero, which keeps the VIP blocked.
func (r Reading) FenceDeadline(deadline election.Instant) vipctl.Boottime {
	if deadline == 0 {
		return 0
	}
	return max(r.Boot+vipctl.Boottime(ShortenForSlew(deadline.Sub(r.Now))), 1)
}

// Inherit converts an unexpired deadline, which a previous run of the daemon left in the fence, to
// two times on the lease clock. This node is allowed to hold the VIP without a renewal until
// holdUntil, which is no later than the previous run's lease deadline. By closedBy the fence blocks
// the VIP on its own, even if its clock is slowed by maxSlewPercent.
func (r Reading) Inherit(fenceDeadline vipctl.Boottime) (holdUntil, closedBy election.Instant) {
	left := time.Duration(fenceDeadline - r.Boot)
	holdUntil = r.Now.Add(left)
	return holdUntil, holdUntil.Add(left*maxSlewPercent/(100-maxSlewPercent) + 1)
}
