package groups

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

const (
	// vacancyTime is how long probes must go unanswered before a companion serves beside the router
	// that holds its advertiser.
	vacancyTime          = 5 * time.Second
	vacancyProbeInterval = time.Second
	// vacancyProbes is the number of probes in vacancyTime. It matters if the process was paused.
	vacancyProbes = int(vacancyTime/vacancyProbeInterval) + 1
	// claimBeforeAdvertWindow is how long before a yield a claim counts as that of the router, whose
	// announcements can be read before its advert.
	claimBeforeAdvertWindow = time.Second
)

// A vacancyWatch finds out whether any host serves a companion's VIPs while an external router holds one
// of its advertisers. Evidence counts only while this node has the lease, because the host that answers
// could otherwise be another node of the cluster.
type vacancyWatch struct {
	*groupEnv
	lease    *groupLease
	resolved *linkResolution

	yielded int // the number of advertisers that an external router holds
	// takenAt is when another host last claimed a VIP or answered for one, or zero. It is kept for as
	// long as an advertiser yields.
	takenAt election.Instant
	series  probeSeries
	watched []vipctl.Address // as in the last core.WatchClaims
}

// A probeSeries is an unbroken sequence of probes that no host has answered.
type probeSeries struct {
	gen       uint64 // of the running probe, or zero
	nextAt    election.Instant
	startedAt election.Instant // when the first probe was sent
	endedAt   election.Instant // when the latest probe ended
	count     int
}

// isConfirmed reports whether the companion may serve although an advertiser yields.
//
//quorate:rule companion-needs-vacancy
func (w *vacancyWatch) isConfirmed() bool {
	s := &w.series
	return w.takenAt == 0 && s.count >= vacancyProbes && s.endedAt.Sub(s.startedAt) >= vacancyTime
}

// reset discards the evidence, after a change of the VIPs or their interfaces.
func (w *vacancyWatch) reset() {
	w.takenAt = 0
	w.series = probeSeries{}
}

// setYielded records how many advertisers an external router holds.
func (w *vacancyWatch) setYielded(n int) {
	hasEnded := w.yielded > 0 && n == 0
	isOldClaim := w.yielded == 0 && w.shared.Since(w.takenAt) > claimBeforeAdvertWindow
	if hasEnded || isOldClaim {
		w.takenAt = 0
	}
	if hasEnded || n > w.yielded {
		w.series = probeSeries{}
	}
	w.yielded = n
}

// hasLease reports whether this node serves the group, or has the lease to do so.
func (w *vacancyWatch) hasLease() bool {
	if w.lifecycle.isOpen() {
		return w.shared.Now < w.lifecycle.deadline
	}
	_, ok := w.lease.allowedDeadline()
	return ok && w.lifecycle.phase != idle && !w.lifecycle.deleted
}

// needsEvidence reports whether this node must probe the VIPs, and listen for claims to them.
func (w *vacancyWatch) needsEvidence() bool { return w.yielded > 0 && w.takenAt == 0 && w.hasLease() }

// updateClaimWatch starts or stops listening for claims, which are otherwise reported only while the VIPs
// are installed.
func (w *vacancyWatch) updateClaimWatch() {
	var addrs []vipctl.Address
	if w.needsEvidence() {
		addrs = w.resolved.addrs
	}
	if !slices.Equal(addrs, w.watched) {
		w.watched = addrs
		w.shared.Emit(core.WatchClaims{Group: w.name, Addrs: addrs})
	}
}

// probeIfDue sends the next probe, or schedules it.
func (w *vacancyWatch) probeIfDue() {
	s := &w.series
	if !w.needsEvidence() {
		*s = probeSeries{}
		return
	}
	if s.gen != 0 || !w.resolved.known {
		return
	}
	now := w.shared.Now
	if s.nextAt == 0 {
		// All companions probe at the same instants, so that their probes share a socket.
		s.nextAt = (now - now%election.Instant(vacancyProbeInterval)).Add(vacancyProbeInterval)
	}
	if now < s.nextAt {
		w.WakeAt(s.nextAt)
		return
	}
	s.nextAt = 0
	s.startedAt = cmp.Or(s.startedAt, now)
	s.gen = w.shared.NextGen()
	w.shared.Emit(core.Probe{Group: w.name, Gen: s.gen, Addrs: w.resolved.addrs})
}

// onProbeResult records the result of the running probe.
func (w *vacancyWatch) onProbeResult(ev core.Probed) {
	w.series.gen = 0
	switch {
	case ev.Err != nil || !w.hasLease():
		w.series = probeSeries{}
	case ev.MAC != "":
		w.markTaken()
	default:
		w.series.count++
		w.series.endedAt = w.shared.Now
	}
}

// markTaken records that another host uses one of the VIPs.
func (w *vacancyWatch) markTaken() {
	if w.hasLease() {
		w.takenAt = w.shared.Now
	}
}

// watchVacancy probes a companion's VIPs for as long as an external router holds one of its advertisers.
func (g *group) watchVacancy() {
	g.vacancy.setYielded(g.vrrp.countYieldedAdvertisers())
	g.vacancy.updateClaimWatch()
	if g.vacancy.yielded == 0 {
		return
	}
	g.vacancy.probeIfDue()
	g.vrrp.wakeWhenUnblocked()
	if !g.vacancy.isConfirmed() {
		// The yield can also end because this node no longer receives or accepts the router's adverts.
		g.conflict.requireProbe()
	}
}

// onVacancyProbed handles the result of a probe that watchVacancy has sent.
func (g *group) onVacancyProbed(ev core.Probed) {
	g.MarkDirty()
	wasConfirmed := g.vacancy.isConfirmed()
	g.vacancy.onProbeResult(ev)
	if ev.Err != nil {
		g.onProbeError(ev.Err)
	}
	if !wasConfirmed && g.vacancy.isConfirmed() {
		g.LogForGroup(core.Info, "no other host answers for the VIPs, so the group no longer yields together "+
			"with a group that an external router holds")
		g.conflict.markFree()
	}
}
