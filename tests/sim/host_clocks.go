package sim

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/vipctl"
)

func (w *World) randomClockRate() float64 {
	switch {
	case w.env.Drift == 0:
		return 1
	case w.env.ExtremeDrift:
		return 1 + w.env.Drift*float64(2*w.rng.IntN(2)-1)
	}
	return 1 + w.env.Drift*(2*w.rng.Float64()-1)
}

// clock reads the lease clock.
func (h *host) clock() election.Instant {
	return election.Instant(h.clockOffset + time.Duration(float64(h.w.now)*h.clockRate))
}

// clocks reads both the lease clock and the fence clock (CLOCK_BOOTTIME).
func (h *host) clocks() clock.Reading {
	now := h.clock()
	return clock.Reading{
		Now:  now,
		Boot: vipctl.Boottime(now) + vipctl.Boottime(h.steeringGain+time.Duration(h.pendingSteering())),
	}
}

// fenceClockBefore reports whether the fence clock has not yet reached t.
func (h *host) fenceClockBefore(t vipctl.Boottime) bool { return h.clocks().Boot < t }

// timeUntilFenceClock returns the true time until the fence clock reaches t at its current rate.
func (h *host) timeUntilFenceClock(t vipctl.Boottime) time.Duration {
	return time.Duration(float64(t-h.clocks().Boot) / (h.clockRate + h.slew + h.ntp.slewRate))
}

// leaseClockAt converts the fence clock time t, past or future, to the lease clock.
func (h *host) leaseClockAt(t vipctl.Boottime) election.Instant {
	return h.clock().Add(time.Duration(float64(h.timeUntilFenceClock(t)) * h.clockRate))
}

// pendingSteering returns the nanoseconds that the fence clock has gained from the active slew and
// correction, which steeringGain does not include yet.
func (h *host) pendingSteering() (t float64) {
	if h.slew != 0 {
		t += h.slew * float64(h.w.now-h.slewStart)
	}
	if h.ntp.slewRate != 0 {
		t += h.ntp.slewRate * float64(h.w.now-h.ntp.secondStart)
	}
	return t
}

// setRate changes the clock rate without making the clock jump.
func (h *host) setRate(rate float64) {
	now := h.clock()
	h.clockRate = rate
	h.clockOffset += now.Sub(h.clock())
}

// beginSlew changes the rate of the fence clock by the given fraction, as chrony does.
func (h *host) beginSlew(by float64) {
	h.endSlew()
	h.slew = by
	h.slewStart = h.w.now
}

// endSlew ends any slew or offset correction, returning the fence clock to its natural rate.
func (h *host) endSlew() {
	h.endCorrection()
	h.addSteeringGain(h.slew * float64(h.w.now-h.slewStart))
	h.slew = 0
}

// addSteeringGain adds the effect of a finished slew or correction, in nanoseconds, to the fence
// clock.
func (h *host) addSteeringGain(by float64) { h.steeringGain += time.Duration(by) }
