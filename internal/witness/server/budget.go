package server

import (
	"fmt"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/raftentry"
)

// The disk space for the backlogs of all clusters together, in bytes.
const (
	maxTotalEntries   = 16 << 20 // in the vote database, which is locked in memory
	maxTotalSnapshots = 256 << 20
)

// A budget limits disk space. Unlike a quota it stops no tenant, and refuses what does not fit. The first
// backlog.GuaranteedSize bytes of each item are free, so no cluster can keep a small backlog of another
// one from being stored.
type budget struct {
	limit int

	mu      sync.Mutex
	total   int
	charges map[budgetKey]int
}

// A budgetKey identifies the entries of a cluster, or one of its snapshots.
type budgetKey struct {
	cluster  fsm.ClusterID
	snapshot raftentry.Position
}

func chargeFor(size int) int { return max(0, size-backlog.GuaranteedSize) }

// reserve changes the size of an item, unless the item would grow beyond the limit.
func (b *budget) reserve(key budgetKey, size int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if growth := chargeFor(size) - b.charges[key]; growth > 0 && b.total+growth > b.limit {
		return fmt.Errorf("all clusters together have reached the limit of %d MB", b.limit>>20)
	}
	b.setLocked(key, size)
	return nil
}

// set records the size of an item that is on disk.
func (b *budget) set(key budgetKey, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setLocked(key, size)
}

func (b *budget) setLocked(key budgetKey, size int) {
	b.total -= b.charges[key]
	delete(b.charges, key)
	if charge := chargeFor(size); charge > 0 {
		b.total += charge
		b.charges[key] = charge
	}
}

// releaseCluster removes all items of a cluster.
func (b *budget) releaseCluster(cluster fsm.ClusterID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key := range b.charges {
		if key.cluster == cluster {
			b.setLocked(key, 0)
		}
	}
}
