package pathstate

import (
	"math/bits"
	"time"

	"github.com/quorate/quorate/election"
)

// maxGaps is the number of recent losses after which a path fails at its next one, if the other path
// has had none. TCP stalls on a path that loses every other packet, although it never misses two.
const maxGaps = 2

// A monitor compares the datagrams that arrive from one peer on the two paths. A path has failed
// when it has missed two datagrams and does not catch up in time. This one rule covers dead, lossy
// and slow paths. A peer that is paused or dead is silent on both paths, so neither is blamed.
type monitor struct {
	confirmed bool            // a datagram has arrived on the second path
	boot      election.BootID // of the peer
	paths     [2]progress
	newestAt  election.Instant // when the newest timestamp first arrived
	// late marks a path whose last delivery came long after the peer had fallen silent on the other.
	late [2]bool
}

// progress records how far one path is behind the other.
type progress struct {
	newest election.Instant // the newest timestamp that has arrived on this path
	// missed counts the datagrams that have arrived only on the other path. This path has caught up
	// when it delivers the timestamp awaited, which arrived on the other path at awaitedSince.
	missed       int
	awaited      election.Instant
	awaitedSince election.Instant
	failAt       election.Instant // when the path fails unless it catches up; zero if it is not behind
	failed       bool
	// gaps has one bit for each of the last eight deliveries, which is set if the path lost the
	// datagram before it.
	gaps uint8
}

// newest returns the newest timestamp that has arrived on either path.
func (m *monitor) newest() election.Timestamp {
	return election.Timestamp{Boot: m.boot, At: max(m.paths[First].newest, m.paths[Second].newest)}
}

// isNew reports whether stamp belongs to the first copy of a datagram.
func (m *monitor) isNew(stamp election.Timestamp) bool {
	return stamp.Boot != m.boot || stamp.At > m.newest().At
}

func (m *monitor) failedPaths() [2]bool {
	return [2]bool{m.paths[First].failed, m.paths[Second].failed}
}

// observe records a datagram. If the other path has now fallen behind, observe returns the delay
// after which expire must be called, and otherwise zero.
func (m *monitor) observe(now election.Instant, on Path, stamp election.Timestamp, lease time.Duration) time.Duration {
	if stamp.Boot != m.boot {
		m.boot = stamp.Boot
		for i := range m.paths {
			m.paths[i] = progress{failed: m.paths[i].failed}
		}
	}
	m.confirmed = m.confirmed || on == Second
	isNew := m.isNew(stamp)
	if isNew {
		m.newestAt = now
	}
	if stamp.At > m.paths[on].newest {
		maxDelay := lease / 2 // behind the other path; a later copy is of little use for a lease
		m.late[on] = now.Sub(m.newestAt) > maxDelay
	}
	m.paths[on].deliver(stamp.At)
	if !isNew || !m.confirmed {
		return 0
	}
	other := &m.paths[on.Other()]
	isLossier := bits.OnesCount8(other.gaps) >= maxGaps && m.paths[on].gaps == 0
	return other.miss(now, stamp.At, lease, isLossier)
}

func (p *progress) deliver(stamp election.Instant) {
	if stamp > p.newest {
		p.newest = stamp
		p.gaps <<= 1
		if p.missed > 0 && stamp > p.awaited {
			p.gaps |= 1
		}
	}
	if stamp >= p.awaited {
		*p = progress{newest: p.newest, gaps: p.gaps}
	}
}

// miss records that a datagram has arrived first on the other path. See monitor.observe for the
// result.
func (p *progress) miss(now, stamp election.Instant, lease time.Duration, isLossier bool) time.Duration {
	// The tolerated lag is the default renewal interval plus a margin for jitter.
	margin := lease / 16
	maxLag := lease/4 + margin
	p.missed++
	// A failed path must deliver a recent datagram, or a long queue would count as a recovery.
	if p.missed == 1 || p.failed && now.Sub(p.awaitedSince) > maxLag {
		p.awaited = stamp
		p.awaitedSince = now
	}
	// One missed datagram is normal: one copy always arrives first, and the other may be lost.
	if p.missed == 1 && !isLossier || p.failAt != 0 || p.failed {
		return 0
	}
	p.failAt = now.Add(margin)
	if !isLossier {
		p.failAt = max(p.failAt, p.awaitedSince.Add(maxLag))
	}
	return p.failAt.Sub(now)
}

// expire reports whether a path has just failed.
func (m *monitor) expire(now election.Instant) bool {
	for i := range m.paths {
		if p := &m.paths[i]; p.failAt != 0 && now >= p.failAt {
			p.failAt = 0
			p.failed = true
			return true
		}
	}
	return false
}

// fail marks a path as failed until it delivers a datagram that has not arrived yet.
func (m *monitor) fail(now election.Instant, path Path) {
	m.paths[path] = progress{newest: m.paths[path].newest, awaited: m.newest().At + 1, awaitedSince: now, failed: true}
}
