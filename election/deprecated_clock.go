package election

import (
	"fmt"
	"time"
)

// This file supports programs that measure leases with CLOCK_BOOTTIME, a clock whose rate is
// adjusted by time services such as NTP. Such a program must neither hold nor confirm a lease while
// the rate deviates by more than the lease protocol tolerates. Quorate itself uses a clock that is
// never adjusted, and needs none of this.

// MaxClockDeviation is the maximum deviation of a host's clock from its nominal rate, in parts per
// million, at which the host may take part in the lease protocol. Two hosts at opposite limits
// differ by 0.8 %, and the protocol tolerates 1 %. The remaining 975 ppm per host cover errors that
// a ClockReading does not show: corrections by the legacy adjtime(3) interface, which the kernel
// limits to 500 ppm, and the error of the oscillator itself.
//
// Deprecated: measure leases with CLOCK_MONOTONIC_RAW plus the time that the host was suspended.
const MaxClockDeviation = 4000

// A ClockReading describes how the kernel is adjusting the clock (see adjtimex(2)).
//
// Deprecated: see MaxClockDeviation.
type ClockReading struct {
	Frequency int64 // timex.freq: parts per million, times 65,536
	Tick      int64 // timex.tick: microseconds per tick of 1/100 s
	Offset    int64 // timex.offset: nanoseconds that the kernel has yet to correct
	Constant  int64 // timex.constant: a larger value corrects less of the offset per second
	// The clock follows a PPS signal, which corrects the whole offset within a second.
	Pulse bool
	// Lately is the largest correction to the clock's rate during the last second, as returned by
	// Corrections.Lately.
	Lately int64
	// Ran is how far the clock's rate has deviated since the previous reading, as measured by
	// RanOff.
	Ran int64
}

// Clocks holds simultaneous readings of two clocks of a host: one that time services adjust, and
// one that they do not.
//
// Deprecated: see MaxClockDeviation.
type Clocks struct {
	Steered time.Duration // CLOCK_MONOTONIC, which runs at the same rate as CLOCK_BOOTTIME
	// Before and After are readings of CLOCK_MONOTONIC_RAW taken just before and just after
	// Steered. The process may have been preempted between them.
	Before, After time.Duration
}

// RanOff returns a lower bound for the clock's rate deviation between two readings, in parts per
// million, or 0 if the deviation is within MaxClockDeviation. It is the only way to detect a slew
// that started and ended between two readings of the kernel's settings.
//
// Deprecated: see MaxClockDeviation.
func RanOff(from, to Clocks) int64 {
	if from == (Clocks{}) {
		return 0
	}
	steered := to.Steered - from.Steered
	minRaw := to.Before - from.After
	maxRaw := to.After - from.Before
	off := max(steered-maxRaw, minRaw-steered, 0)
	ppm := int64(1e6 * off.Seconds() / max(maxRaw, 1).Seconds())
	if ppm <= MaxClockDeviation {
		return 0
	}
	return ppm
}

const nominalTick = 10_000 // microseconds

// Limits for a plausible reading of the kernel's clock adjustments. Except for maxTimeConstant,
// they are twice the kernel's own limits.
const (
	maxFrequency     = 1_000 << 16
	maxTickDeviation = 2_000
	maxOffset        = int64(time.Second)
	maxTimeConstant  = 10
)

// isPlausible reports whether a kernel could have produced the reading. Implausible values are kept
// out of sums, which could overflow or look healthy by chance.
func (r ClockReading) isPlausible() bool {
	within := func(v, middle, limit int64) bool { return v >= middle-limit && v <= middle+limit }
	return within(r.Frequency, 0, maxFrequency) && within(r.Tick, nominalTick, maxTickDeviation) &&
		within(r.Offset, 0, maxOffset) && r.Constant >= 0 && r.Constant <= maxTimeConstant
}

// Steered returns the rate deviation that results from the frequency and the tick length, in
// nanoseconds per second. The kernel applies a change to either one immediately.
func (r ClockReading) Steered() int64 {
	return r.Frequency*1000/65_536 + (r.Tick-nominalTick)*(1e9/nominalTick)
}

// Correction returns the largest rate deviation that the kernel's offset correction can cause
// during this second or the next. The result is an absolute value in nanoseconds per second.
//
// At the start of each wall-clock second the kernel takes 1/n of the offset, where n is
// 2^(2+constant), and spreads that fraction over the second. The reported offset no longer includes
// the fraction. If the offset was P, the fraction in progress is P/n and the kernel reports P -
// P/n. The fraction in progress is therefore the reported offset divided by n-1. The next fraction
// is the reported offset divided by n, which is smaller.
//
// The correction continues after the program that set the offset has exited, and also while STA_PLL
// is off. That flag only controls whether the kernel accepts a new offset.
func (r ClockReading) Correction() int64 {
	offset := max(r.Offset, -r.Offset)
	switch {
	case !r.isPlausible():
		return 0 // the Deviation method handles implausible readings
	case r.Pulse:
		return offset
	}
	n := int64(4) << r.Constant
	return (offset + n - 2) / (n - 1) // rounded up
}

// Deviation returns the largest possible deviation from the nominal clock rate between now and the
// end of the next second, as an absolute value in parts per million.
//
// The offset correction is added to the other adjustments as if both had the same sign. A
// correction can end at any time and be followed by one in the opposite direction, so Deviation
// cannot assume that they cancel out.
func (r ClockReading) Deviation() int64 {
	if !r.isPlausible() {
		return 1e6
	}
	s := r.Steered()
	return max((max(s, -s)+max(r.Correction(), r.Lately)+999)/1000, r.Ran) // rounded up
}

// CheckClock returns an error if the clock's rate deviates by more than the 1 % (ρ) that the lease
// protocol tolerates. By default chrony slews a large offset at up to 8.3 %, eight times ρ, and
// systemd-timesyncd at up to 5 % (lease.md, V11).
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
	return fmt.Errorf("the clock is being slewed by %d ppm, and leases allow ±%d: this node neither requests nor "+
		"confirms leases until the slew ends", d, MaxClockDeviation)
}

// Lasts returns how long the deviation will stay above MaxClockDeviation if the clock settings do
// not change. After that time enough of the offset is corrected, and earlier readings have aged
// out. ends is false if the deviation will not end by itself, because the frequency or the tick
// length alone exceeds the limit.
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

// Corrections tracks the offset corrections of the last second. A correction in progress continues
// to the end of its second even if a new offset replaces the old one, and no kernel reading shows
// it then. For example, chrony sets an offset of 0 when it starts.
//
// Deprecated: see MaxClockDeviation.
type Corrections struct {
	windowStart Instant
	// The largest clock offset correction in the current time window and in the one before.
	current, previous int64
	last              int64
}

// maxCorrectionTail is how long the kernel can keep slewing the clock for an offset after a time
// service has replaced that offset: one second, plus a margin because the kernel's tick may end the
// correction late.
const maxCorrectionTail = 1100 * time.Millisecond

// Lately records the kernel's current clock rate correction, and returns the largest recent one
// that might still be in progress. The correction passed to the previous call counts too, however
// old it is, because it might have been in force until now.
func (c *Corrections) Lately(now Instant, correction int64) int64 {
	if elapsed := now.Sub(c.windowStart); elapsed >= maxCorrectionTail {
		c.previous = c.current
		if elapsed >= 2*maxCorrectionTail {
			c.previous = 0
		}
		c.windowStart = now
		c.current = 0
	}
	c.current = max(c.current, c.last, correction)
	c.last = correction
	return max(c.current, c.previous)
}

// ClockMended tells the voter that its clock was being slewed until now. Its records of the leases
// that it confirmed may have expired too early, so it waits before confirming again, as it does
// after a restart.
//
// Deprecated: see MaxClockDeviation.
func (v *Voter) ClockMended(now Instant) {
	v.readyAt = max(v.readyAt, now.Add(WaitAfterRestart(v.maxBound)))
}
