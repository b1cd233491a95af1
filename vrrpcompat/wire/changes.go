package wire

import (
	"maps"
	"slices"
	"sync"
)

// maxChangedLinks is the number of changed interfaces above which all interfaces are read at once.
const maxChangedLinks = 256

// A changeSet records which interfaces the kernel has reported as changed since they were last
// read. It is safe for concurrent use.
type changeSet struct {
	mu         sync.Mutex
	subscribed bool // notifications are being received
	complete   bool // indexes has every change since the last call of take
	indexes    map[int]bool
}

// setSubscribed records the start or the end of a subscription. Changes may have been missed in
// either case, so the next read is a full one.
func (c *changeSet) setSubscribed(subscribed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribed = subscribed
	c.complete = false
}

// invalidate records that any interface may have changed.
func (c *changeSet) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.complete = false
}

func (c *changeSet) add(index int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.complete {
		c.indexes[index] = true
		c.complete = len(c.indexes) <= maxChangedLinks
	}
}

// take empties the set and returns its indexes. Unless complete is true, the caller must read all
// interfaces.
func (c *changeSet) take() (indexes []int, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	indexes = slices.Collect(maps.Keys(c.indexes))
	complete = c.complete
	c.indexes = map[int]bool{}
	c.complete = c.subscribed
	return indexes, complete
}
