package cluster

import (
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A witnessSilence tells a shared witness whose UDP does not arrive from one that is down. Such a witness
// replies to no ping, so udpProbe cannot test it. Its registrations, which use TCP, are the evidence
// instead. The result is purely diagnostic.
type witnessSilence struct {
	isSilent bool // the latest status shows the witness as unreachable
	// The first and the last of the registrations that have succeeded in a row during the silence.
	first, last time.Time
}

// setSilent records whether the status shows the witness as unreachable.
func (w *witnessSilence) setSilent(isSilent bool) {
	if isSilent != w.isSilent {
		*w = witnessSilence{isSilent: isSilent}
	}
}

// onRegistration records whether a registration has found a witness that should be sending datagrams.
func (w *witnessSilence) onRegistration(now time.Time, isServing bool) {
	if !isServing || !w.isSilent {
		*w = witnessSilence{isSilent: w.isSilent}
		return
	}
	if w.first.IsZero() {
		w.first = now
	}
	w.last = now
}

// passesOnlyTCP reports whether the witness has accepted registrations for a while without being reachable.
// One registration is not enough, because a witness that has just started has yet to send its first renewal.
func (w *witnessSilence) passesOnlyTCP(lease time.Duration) bool {
	return w.last.Sub(w.first) >= max(lease, troubledRegisterInterval)
}

// describeUDP marks the witness in s if only TCP passes. The caller must hold w.mu.
func (w *witnessClient) describeUDP(s *nodestatus.Status) {
	for i, m := range s.Members {
		if m.Address == s.Witness {
			// A witness with a new identity sends nothing under the old one.
			w.silence.setSilent(!m.Alive && m.Instance == w.info.Instance.String())
			s.Members[i].UDPBlocked = w.silence.passesOnlyTCP(w.cfg.Lease)
			return
		}
	}
	w.silence.setSilent(false)
}
