package election

import (
	"fmt"
	"time"
)

// This file is for programs that measure leases by CLOCK_BOOTTIME, which time services steer: they may neither hold nor confirm
// anything while that is further off its rate than the lease allows for. Quorate itself measures by a clock that nobody steers,
// and needs none of this.

// MaxClockDeviation is how far a host's clock may be steered off its nominal rate while it takes part, in parts per
// million. Two hosts at opposite ends then differ by 0.8 %, and the drift allows 1 %. The rest, 975 ppm for each
// host, is for what a ClockReading does not show: the kernel's oldest way of correcting, adjtime(3), which it
// limits to 500 ppm, and an oscillator that is wrong by itself.
//
// Deprecated: measure leases by CLOCK_MONOTONIC_RAW and the time that the host slept.
const MaxClockDeviation = 4000

// A ClockReading says how the kernel steers the clock (adjtimex(2)).
//
// Deprecated: see MaxClockDeviation.
type ClockReading struct {
	Frequency int64 // timex.freq: parts per million, times 65,536
	Tick      int64 // timex.tick: microseconds per tick of 1/100 s
	Offset    int64 // timex.offset: nanoseconds that the kernel has yet to correct
	Constant  int64 // timex.constant: the larger, the less of the offset is corrected in a second
	Pulse     bool  // the clock follows a PPS signal: all of the offset is corrected in a second
	// Lately is the largest Correction of the last second (Corrections).
	Lately int64
	// Ran says how far the rate was off since the reading before this one (RanOff).
	Ran int64
}

// Clocks has the readings of two clocks of a host at one instant: a steered one, and one that nobody steers.
//
// Deprecated: see MaxClockDeviation.
type Clocks struct {
	Steered time.Duration // CLOCK_MONOTONIC, whose rate is that of CLOCK_BOOTTIME
	// Before and After are readings of CLOCK_MONOTONIC_RAW just before and just after Steered was read. The process may
	// have had to wait in between.
	Before, After time.Duration
}

// RanOff returns by how many parts per million the clock's rate was off between two instants, at least. It is 0 if that
// is no more than a lease allows for. Only this shows a slew that began after one reading of the kernel's settings and
// ended before the next.
//
// Deprecated: see MaxClockDeviation.
func RanOff(from, to Clocks) int64 {
	if from == (Clocks{}) {
		return 0
	}
	steered, minRaw, maxRaw := to.Steered-from.Steered, to.Before-from.After, to.After-from.Before
	off := max(steered-maxRaw, minRaw-steered, 0)
	ppm := int64(1e6 * off.Seconds() / max(maxRaw, 1).Seconds())
	if ppm <= MaxClockDeviation {
		return 0
	}
	return ppm
}

const nominalTick = 10_000 // microseconds

// These are the limits of what is believed. They are twice what the kernel allows, except for the constant.
const (
	maxFrequency     = 1_000 << 16
	maxTickDeviation = 2_000
	maxOffset        = int64(time.Second)
	maxTimeConstant  = 10
)

// plausible reports whether a kernel can have given this reading. Other values are not used in sums, which could
// overflow or look well by chance.
func (r ClockReading) isPlausible() bool {
	within := func(v, middle, limit int64) bool { return v >= middle-limit && v <= middle+limit }
	return within(r.Frequency, 0, maxFrequency) && within(r.Tick, nominalTick, maxTickDeviation) &&
		within(r.Offset, 0, maxOffset) && r.Constant >= 0 && r.Constant <= maxTimeConstant
}

// Steered returns how far frequency and tick length put the clock's rate off its nominal value, in nanoseconds per
// second. The kernel applies a change of either at once.
func (r ClockReading) Steered() int64 {
	return r.Frequency*1000/65_536 + (r.Tick-nominalTick)*(1e9/nominalTick)
}

// Correction returns how far the clock's rate can be off because the kernel corrects an offset, now or in the next
// second. It is in nanoseconds per second and has no sign.
//
// At the beginning of each second of its time of day the kernel takes the part 1/n of the offset, where n is
// 2^(2+constant), and spreads it over that second. The offset that one reads does not include that part any more. So if
// P was the offset before, the part that runs now is P/n, and one reads P - P/n. The part that runs now is therefore
// the reading divided by n-1. The next part is the reading divided by n, which is less.
//
// The kernel goes on with that after the program has ended that set the offset, and also when the flag STA_PLL is off.
// That flag only says whether the kernel takes another offset.
func (r ClockReading) Correction() int64 {
	offset := max(r.Offset, -r.Offset)
	switch {
	case !r.isPlausible():
		return 0 // Deviation reports such a reading
	case r.Pulse:
		return offset
	}
	n := int64(4) << r.Constant
	return (offset + n - 2) / (n - 1) // rounded up
}

// Deviation returns how far the clock's rate may be off its nominal value from this instant until the end of the next
// second, in parts per million and without a sign.
//
// A correction is added to the rest as if both had the same direction. It may end at any instant, and another one may
// follow in the other direction, so one must not count on the part that it cancels.
func (r ClockReading) Deviation() int64 {
	if !r.isPlausible() {
		return 1e6
	}
	s := r.Steered()
	return max((max(s, -s)+max(r.Correction(), r.Lately)+999)/1000, r.Ran) // rounded up
}

// CheckClock returns an error while the clock is steered further off its rate than the arithmetic of the lease allows
// for. By default chrony slews a large offset by up to 8.3 %, eight times ρ, and systemd-timesyncd by up to 5 %
// (lease.md, V11).
//
// Deprecated: see MaxClockDeviation.
func CheckClock(r ClockReading) error {
	d := r.Deviation()
	if d <= MaxClockDeviation {
		return nil
	}
	if r.Steered() < 0 {
		d = -d
	}
	return fmt.Errorf("the clock is being slewed by %d ppm, the lease allows ±%d: "+
		"leases are neither asked for nor confirmed until it is over", d, MaxClockDeviation)
}

// Lasts returns how long the clock will still be steered too far if nobody changes anything. By then enough of the
// offset is corrected, and the earlier readings have aged. It returns false if that does not end by itself, because
// frequency or tick length alone are too far off.
func (r ClockReading) Lasts() (d time.Duration, ends bool) {
	r.Ran = 0
	s := r.Steered()
	if !r.isPlausible() || max(s, -s) > MaxClockDeviation*1000 {
		return 0, false
	}
	if r.Deviation() <= MaxClockDeviation {
		return 0, true
	}
	r.Lately = 0
	for d = maxCorrectionTail; r.Deviation() > MaxClockDeviation; d += time.Second {
		if r.Pulse {
			r.Offset = 0
		}
		part := r.Offset / (4 << r.Constant)
		if part == 0 {
			r.Offset = 0
		}
		r.Offset -= part
	}
	return d.Round(time.Second), true
}

// Corrections remembers the corrections of the last second. The part of an offset that runs goes on to the end of its
// second, even if another offset replaces that one. Then nothing that one can read shows it. For instance, chrony sets
// an offset of 0 when it starts.
//
// Deprecated: see MaxClockDeviation.
type Corrections struct {
	windowStart       Instant // when the present span began
	current, previous int64   // the largest correction of this span, and of the one before
	last              int64
}

// runsOn is how long a part can still run after its offset was replaced: a second, and a little more, because the
// kernel's own tick may end it late.
const maxCorrectionTail = 1100 * time.Millisecond

// Lately notes a correction, and returns the largest one that may still run. The last reading counts as if it were made
// now, because it may have been true until this instant.
func (c *Corrections) Lately(now Instant, correction int64) int64 {
	if elapsed := now.Sub(c.windowStart); elapsed >= maxCorrectionTail {
		c.previous = c.current
		if elapsed >= 2*maxCorrectionTail {
			c.previous = 0
		}
		c.windowStart, c.current = now, 0
	}
	c.current = max(c.current, c.last, correction)
	c.last = correction
	return max(c.current, c.previous)
}

// ClockMended tells the voter that its clock was slewed until now. Notes from that time may have run out too early, so
// the voter waits as after a restart.
//
// Deprecated: see MaxClockDeviation.
func (v *Voter) ClockMended(now Instant) {
	v.readyAt = max(v.readyAt, now.Add(RestartWait(v.maxBound)))
}
