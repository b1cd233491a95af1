package sim

import "time"

// maxMachinePause is the longest supported time between pauseMachine and resumeMachine.
const maxMachinePause = time.Hour

// pauseMachine stops the host together with its clocks, as a hypervisor does. The clocks are set
// back only by resumeMachine, so in the meantime the host's fence closes, like that of a machine
// that sends nothing.
func (h *host) pauseMachine() {
	h.pausedAt = h.w.now
	h.freeze()
	for a, at := range h.expiresAt {
		if h.hasAddress(a) {
			h.expiresAt[a] = at + maxMachinePause // address lifetimes stop too
		}
	}
}

// resumeMachine continues the host at the clock readings at which pauseMachine stopped it. Such a
// pause violates an assumption of the guarantee, so for one lease a second owner is no violation.
func (h *host) resumeMachine() {
	pause := h.w.now - h.pausedAt
	h.clockOffset -= time.Duration(float64(pause) * h.clockRate)
	for a, at := range h.expiresAt {
		if h.hasAddress(a) {
			h.setExpiry(a, at-maxMachinePause+pause)
		}
	}
	h.overdueUntil = h.w.now + h.lease + h.grace()
	h.thaw()
}
