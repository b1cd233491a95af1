package clock

import (
	"time"

	"github.com/quorate/quorate/election"
)

// A Boottime is a reading of CLOCK_BOOTTIME. The fence in the kernel measures by it: no Linux up to 6.18 has a clock for BPF programs
// that nobody steers. So it says nothing beside an election.Instant, and a Reading translates.
type Boottime int64

// A Reading has both clocks at one instant. Boot is read first. If the process had to wait in between, a deadline that is
// translated comes too early, and never too late.
type Reading struct {
	Boot Boottime
	Now  election.Instant
}

// slowingPercent is how much anybody slows CLOCK_BOOTTIME, at most. chrony does so by 8.3 % unless it is configured otherwise, and by
// 10 % at most, and systemd-timesyncd by 5 %. The kernel can be told to do it by 12.5 % for a second, which docs/safety.md excludes: to
// allow for that would have each killed owner's host fall silent 3 % of the lease earlier.
const maxSlewPercent = 10

// BySlowedClock returns how much of d may be measured by CLOCK_BOOTTIME, or by another clock of the kernel that runs at its rate, so
// that it is over in time even if that clock is slowed.
//
//quorate:rule slowed-fence
func ShortenForSlew(d time.Duration) time.Duration {
	return d - (max(d, 0)*maxSlewPercent+99)/100
}

// ShutAt translates a deadline for the fence, which shuts at the deadline at the latest, however its clock is steered from now on.
// Zero is no deadline: it keeps the fence shut.
func (r Reading) FenceDeadline(deadline election.Instant) Boottime {
	if deadline == 0 {
		return 0
	}
	return max(r.Boot+Boottime(ShortenForSlew(deadline.Sub(r.Now))), 1)
}

// Inherit translates an entry of the fence that an earlier process left open. Until until its address may be held without asking
// anybody, which is no later than the deadline that process had. At over the fence has shut by itself, however slow its clock is.
func (r Reading) Inherit(fenceDeadline Boottime) (holdUntil, closedBy election.Instant) {
	left := time.Duration(fenceDeadline - r.Boot)
	holdUntil = r.Now.Add(left)
	return holdUntil, holdUntil.Add(left*maxSlewPercent/(100-maxSlewPercent) + 1)
}
