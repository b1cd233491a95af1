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
	FarewellTime  = 150 * time.Millisecond
	FarewellEvery = 50 * time.Millisecond
)

// A farewell is what a stopping node has released, and until when this node repeats it.
type farewell struct {
	boot   election.BootID
	groups []election.GroupRelease
	until  election.Instant
}

// HeardFarewell remembers the release of a node that is stopping.
func (k *Keeper) HeardFarewell(r election.Release) {
	if !k.Peer(r.From).Health.Stopping {
		return
	}
	f := k.farewells[r.From]
	if f == nil || f.boot != r.Boot {
		f = &farewell{boot: r.Boot}
		k.farewells[r.From] = f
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
		f.until = k.Now.Add(k.Lease)
	}
}

// passOn repeats the releases of nodes that are stopping. This comes before this node asks for anything itself, so that
// a voter which missed a release does not delay the next owner.
func (k *Keeper) passOn() {
	for _, n := range k.Nodes() {
		f := k.farewells[n.ID]
		if f == nil || k.Now >= f.until {
			continue
		}
		if p := k.Peer(n.ID); !p.Health.Stopping || p.Stamp.Boot != f.boot { // the node is back, and speaks for itself
			delete(k.farewells, n.ID)
			continue
		}
		r := election.Release{Sender: election.Sender{Cluster: k.State.Cluster, From: n.ID}, Boot: f.boot, Groups: f.groups}
		k.Do(core.Send{To: k.Others(), Datagrams: election.AppendRelease(nil, r)})
	}
}
