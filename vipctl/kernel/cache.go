package kernel

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Some periodic questions concern the whole host, such as whether any interface has a VIP. The
// caches in this file answer them without a dump for as long as the kernel announces no change.

// maxCacheAge is how long the result of a dump is reused. The limit covers the few changes that the
// kernel does not announce, or announces just before they take effect.
const maxCacheAge = time.Minute

// A dumpCache holds the result of a dump, and the notifications that can outdate it. The zero value
// with groups set is ready to use.
type dumpCache[T any] struct {
	groups []uint // the multicast groups that announce changes

	mu       sync.Mutex       // guards the fields below
	inbox    *rtnetlink.Inbox // opened on first use
	value    T
	dumpedAt time.Time // zero if value is invalid
}

// get returns the cached value, or the result of load if there has been any change.
func (c *dumpCache[T]) get(k *Kernel, load func() (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := false
	isValid := c.readChanges(k, func([]byte) { changed = true })
	if changed || !isValid {
		return c.reload(load)
	}
	return c.value, nil
}

// readChanges calls onChange for each new notification, and reports whether the cached value is
// valid apart from those changes. The caller must hold c.mu.
func (c *dumpCache[T]) readChanges(k *Kernel, onChange func(header []byte)) bool {
	if c.inbox == nil {
		// Without an inbox, every call leads to a dump, which is slower but correct.
		_ = k.InNamespace(func() (err error) {
			c.inbox, err = rtnetlink.OpenInbox(c.groups...)
			return err
		})
		return false
	}
	complete := c.inbox.Drain(onChange)
	return complete && time.Since(c.dumpedAt) < maxCacheAge
}

// reload replaces the cached value with the result of load. The caller must hold c.mu.
func (c *dumpCache[T]) reload(load func() (T, error)) (value T, err error) {
	c.dumpedAt = time.Time{}
	if c.value, err = load(); err != nil {
		return value, err
	}
	c.dumpedAt = time.Now()
	return c.value, nil
}

// invalidate makes the next use of the cache start with a dump.
func (c *dumpCache[T]) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dumpedAt = time.Time{}
}

func (c *dumpCache[T]) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inbox == nil {
		return nil
	}
	return c.inbox.Close()
}

// CachedSnapshot is like Snapshot, but is meant for periodic work. It reads only the interfaces to
// which this Kernel has added addresses, and those for which the kernel has announced a change. On
// other interfaces, lifetimes can be a minute old, and a new IPv6 address can be absent until
// Duplicate Address Detection is complete.
func (k *Kernel) CachedSnapshot() (*Snapshot, error) {
	all, err := k.cachedAddresses(k.linksWithAddedAddrs())
	if err != nil {
		return nil, err
	}
	return k.newSnapshot(all), nil
}

// linksWithAddedAddrs returns the indexes of the interfaces to which this Kernel has added addresses.
func (k *Kernel) linksWithAddedAddrs() map[int]bool {
	k.configMu.Lock()
	defer k.configMu.Unlock()
	links := map[int]bool{}
	for _, a := range k.added {
		links[a.index] = true
	}
	return links
}

// addressesPerRequest is about how many addresses the kernel dumps in the time of one more request.
const addressesPerRequest = 16

// cachedAddresses returns the addresses of all interfaces. It reads those of the interfaces in
// outdated again, after adding the interfaces that have changed to that set. The caller must not
// modify the result.
func (k *Kernel) cachedAddresses(outdated map[int]bool) ([]address, error) {
	c := &k.addressCache
	c.mu.Lock()
	defer c.mu.Unlock()
	isValid := c.readChanges(k, func(header []byte) {
		a, _ := rtnetlink.ParseAddress(header) // the header has only the index
		outdated[a.Index] = true
	})
	isFullDumpCheaper := (len(outdated)-1)*addressesPerRequest > len(c.value)
	if !isValid || isFullDumpCheaper {
		return c.reload(k.addresses)
	}
	if len(outdated) == 0 {
		return c.value, nil
	}
	all := slices.DeleteFunc(slices.Clone(c.value), func(a address) bool { return outdated[a.index] })
	for index := range outdated {
		current, err := k.addressesOn(index)
		if err != nil {
			return c.reload(k.addresses)
		}
		all = append(all, current...)
	}
	// Restore the order of a dump. The order within an interface shows which address is primary.
	slices.SortStableFunc(all, func(a, b address) int {
		return cmp.Or(cmp.Compare(a.addr().BitLen(), b.addr().BitLen()), cmp.Compare(a.index, b.index))
	})
	c.value = all
	return all, nil
}

// CachedDevices returns all interfaces, for questions about the host's topology. It lists them again
// only after a change. The caller must not modify the result.
func (k *Kernel) CachedDevices() ([]netlink.Link, error) {
	return k.deviceCache.get(k, func() ([]netlink.Link, error) { return rtnetlink.Dump("devices", k.nl.LinkList) })
}
