package lanreach

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// A history summarizes a port's observations since the daemon started or the port got carrier. It
// separates a routine gap in the hellos, after a start or a pause, from a gap that shows a fault.
type history uint8

const (
	starting    history = iota // no hello or neighbour has confirmed the LAN yet
	failedStart                // like starting, and the confirmation is overdue
	steady                     // the LAN was confirmed, and has had no recent fault
	interrupted                // the LAN was confirmed, but has had a fault and has not settled since
	numHistories
)

// An observation is a fact about a port that can change its history.
type observation uint8

const (
	confirmed observation = iota // hellos or neighbours show that the LAN is reached
	missed                       // the LAN is not reached, and no pause of this node explains that
	failed                       // the state is hello.Lost: the hellos have timed out, or a burst test has failed
	settled                      // the LAN has been reached for hello.LostAfter
	numObservations
)

// transitions gives the history that follows an observation. TestTransitions compares it with the table
// in docs/maintainers/detection.md.
var transitions = [numHistories][numObservations]history{
	starting:    {confirmed: steady, missed: starting, failed: failedStart, settled: starting},
	failedStart: {confirmed: interrupted, missed: failedStart, failed: failedStart, settled: failedStart},
	steady:      {confirmed: steady, missed: interrupted, failed: interrupted, settled: steady},
	interrupted: {confirmed: interrupted, missed: interrupted, failed: interrupted, settled: steady},
}

func (h *history) observe(o observation) { *h = transitions[*h][o] }

func (h history) wasConfirmed() bool { return h == steady || h == interrupted }

func (h history) hasFault() bool { return h == failedStart || h == interrupted }

// updateHistory records the effective state of a port.
func (m *Monitor) updateHistory(p *port, state hello.State) {
	if !core.IsLANReached(state) {
		p.reachedSince = 0
		if state == hello.Lost {
			p.history.observe(failed)
		} else if !p.resuming {
			p.history.observe(missed)
		}
		return
	}
	p.reachedIndex = m.shared.State.Index
	if p.reachedSince == 0 {
		p.reachedSince = m.shared.Now
	}
	if m.hasSettled(p) {
		p.history.observe(settled)
	}
	// A majority confirms nothing. It replaces the hellos only while a path is down, as one briefly
	// is after a start.
	if core.IsLANReached(p.result.State) {
		p.history.observe(confirmed)
	}
}

// hasSettled reports whether a port that reaches its LAN has done so for long enough that every other
// node would have noticed a common repair.
func (m *Monitor) hasSettled(p *port) bool { return m.shared.Since(p.reachedSince) >= hello.LostAfter }
