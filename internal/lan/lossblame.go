package lan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

// A lossy path is blamed on the end that has more lossy paths, or on both if they have equally many.
const (
	// tieDelay is how long a tie must last if a third port could break it. A healthy port must not be
	// blamed only because its path to a bad port is the first to be confirmed, or the last to clear.
	tieDelay = time.Minute
	// From tieBreakAfter until tieDelay, both ends test their other paths too. Before that, the
	// results of the other nodes may still be on their way.
	tieBreakAfter = 3 * hello.Interval
)

// A LossyPath is the confirmed loss between this port and another node, in percent.
type LossyPath struct {
	Node    hello.ShortID
	Out, In uint8
}

// lossyPaths returns the lossy paths of this port, or nil if other ports explain them.
func (m *lossMeter) lossyPaths() (paths []LossyPath) {
	if !m.blamed {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		if path, lossy := m.pathTo(m.peers[id]); lossy {
			paths = append(paths, path)
		}
	}
	return paths
}

func (m *lossMeter) pathTo(p *meteredPort) (path LossyPath, lossy bool) {
	path = LossyPath{Node: p.latest.node, In: p.inbound.percent()}
	for _, s := range p.latest.suspects {
		if s.port == m.port {
			path.Out = s.percent
		}
	}
	return path, path.In > 0 || path.Out > 0
}

func (m *lossMeter) updateBlame(now election.Instant) {
	counts := m.countLossyPaths()
	var worse, tied bool
	for id, p := range m.peers {
		if _, lossy := m.pathTo(p); lossy {
			worse = worse || counts[m.port] > counts[id]
			tied = tied || counts[m.port] == counts[id]
		}
	}
	if worse || !tied {
		m.blamed = worse
		m.tiedSince = 0
		return
	}
	m.tiedSince = cmp.Or(m.tiedSince, now)
	switch tiedFor := now.Sub(m.tiedSince); {
	case m.blamed, len(m.peers) == 1, tiedFor >= tieDelay:
		m.blamed = true
	case tiedFor >= tieBreakAfter:
		for _, p := range m.peers {
			p.inbound.suspect()
		}
	}
}

// countLossyPaths returns for each port with how many others it has loss, in either direction.
func (m *lossMeter) countLossyPaths() map[portID]int {
	counts := map[portID]int{}
	seen := map[[2]portID]bool{}
	add := func(receiver portID, suspects []suspect) {
		for _, s := range suspects {
			ends := [2]portID{min(receiver, s.port), max(receiver, s.port)}
			if s.percent > 0 && !seen[ends] {
				seen[ends] = true
				counts[receiver]++
				counts[s.port]++
			}
		}
	}
	add(m.port, m.suspects)
	for id, p := range m.peers {
		add(id, p.latest.suspects)
	}
	return counts
}
