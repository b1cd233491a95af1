package lease

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// A stopping node exits shortly after it has sent the messages that release its leases, rather than
// staying for a full lease to repeat them. The nodes that received these messages repeat them on
// its behalf. The copies are verbatim, so a voter that already has a release ignores them.

const (
	// FinalReleaseDuration is how long a stopping node repeats its final releases itself, and
	// FinalReleaseInterval is the time between repetitions. A single datagram is often lost.
	FinalReleaseDuration = 150 * time.Millisecond
	FinalReleaseInterval = 50 * time.Millisecond
)

// A finalRelease holds the groups that a stopping peer has released, and the time until which this
// node keeps resending that peer's release message.
type finalRelease struct {
	boot   election.BootID
	groups []election.GroupRelease
	until  election.Instant
}

// recordFinalRelease stores a lease release from a node that is shutting down, so that this node
// can retransmit it on that node's behalf. It ignores releases from other nodes.
func (m *Manager) recordFinalRelease(r election.Release) {
	if !m.shared.Peer(r.From).Health.Stopping {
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
			// Ignore a release that is already stored, or nodes would keep retransmitting it to
			// each other forever.
			continue
		}
		f.until = m.shared.Now.Add(m.shared.Lease)
	}
}

// repeatFinalReleases resends the releases of stopping peers. It runs before this node's own
// renewal, so that a voter that missed a release does not delay the next owner.
func (m *Manager) repeatFinalReleases() {
	for _, n := range m.shared.Nodes() {
		f := m.finalReleases[n.ID]
		if f == nil || m.shared.Now >= f.until {
			continue
		}
		// Stop repeating the peer's lease releases on its behalf once it has restarted and sends
		// its own datagrams again.
		if p := m.shared.Peer(n.ID); !p.Health.Stopping || p.Stamp.Boot != f.boot {
			delete(m.finalReleases, n.ID)
			continue
		}
		r := election.Release{
			Sender: election.Sender{Cluster: m.shared.State.Cluster, From: n.ID},
			Boot:   f.boot,
			Groups: f.groups,
		}
		m.shared.Emit(core.Send{To: m.shared.PeerAddrs(), Datagrams: election.AppendRelease(nil, r)})
	}
}
