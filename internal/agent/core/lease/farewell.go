package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A node that stops is done as soon as it has sent its releases. It does not stay for a lease to repeat them. The nodes
// that have heard them repeat them instead, in the same words, so that a voter which knows a release already ignores
// another copy of it.

const (
	// FarewellTime is how long a stopping node repeats its last releases itself, and FarewellEvery how often, because a
	// single datagram is often lost.
	FinalReleaseDuration = 150 * time.Millisecond
	FinalReleaseInterval = 50 * time.Millisecond
)

// A farewell is what a stopping node has released, and until when this node repeats it.
type finalRelease struct {
	boot   election.BootID
	groups []election.GroupRelease
	until  election.Instant
}

// HeardFarewell remembers the release of a node that is stopping.
func (m *Manager) RecordFinalRelease(r election.Release) {
	if !m.Peer(r.From).Health.Stopping {
		return
	}
	f := m.finalReleases[r.From]
	if f == nil || f.boot != r.Boot {
		f = &finalRelease{boot: r.Boot}
		m.finalReleases[r.From] = f
	}
	for _, g := range r.Groups {
		i := slices.IndexFunc(f.groups, func(known election.GroupRelease) bool { return known.Group == g.Group })
		switch {
		case i < 0:
			f.groups = append(f.groups, g)
		case f.groups[i].At < g.At:
			f.groups[i] = g
		default:
			continue // a copy, perhaps from another node; if it counted, copies would go round for ever
		}
		f.until = m.Now.Add(m.Lease)
	}
}

// passOn repeats the releases of nodes that are stopping. This comes before this node asks for anything itself, so that
// a voter which missed a release does not delay the next owner.
func (m *Manager) repeatFinalReleases() {
	for _, n := range m.Nodes() {
		f := m.finalReleases[n.ID]
		if f == nil || m.Now >= f.until {
			continue
		}
		if p := m.Peer(n.ID); !p.Health.Stopping || p.Stamp.Boot != f.boot { // the node is back, and speaks for itself
			delete(m.finalReleases, n.ID)
			continue
		}
		r := election.Release{Sender: election.Sender{Cluster: m.State.Cluster, From: n.ID}, Boot: f.boot, Groups: f.groups}
		m.Emit(core.Send{To: m.PeerAddrs(), Datagrams: election.AppendRelease(nil, r)})
	}
}
