package fence

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/vipctl/arpfilter"
)

// newDevices keeps the host from answering ARP on devices that do not have the fence. These are devices that have just
// appeared, and those that appear after this process has died.
type arpGuard struct {
	blocklist atomic.Pointer[[]netip.Addr] // the last list of Guard, which may have been an earlier process's; atomic, because Guard must not wait

	// The fence's mu guards the fields below.
	filter  *arpfilter.Filter
	applied *[]netip.Addr // the addresses that the filter has
	covered map[int]bool  // the devices that have the fence, by their numbers
	dirty   bool          // covered has changed since the filter was told
	err     error         // why there is no filter; nil if there is one
}

// GuardNewDevices makes the kernel drop ARP for the guarded addresses on every device that does not have the fence,
// even after this process has died. Cover and Keep do the same when they have covered a device. After Guard it has to
// be called soon, from a goroutine that may wait for the kernel.
//
// The error says why the kernel does not do it. Then such a device may answer ARP until it is covered.
func (f *Fence) GuardNewDevices() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.arpGuard.isUpToDate() {
		return f.arpGuard.err
	}
	return f.ns.Do(f.arpGuard.apply)
}

// begin forgets which devices are covered.
func (g *arpGuard) reset(tag string, blocklist []netip.Addr) {
	g.blocklist.Store(&blocklist)
	g.filter, g.covered, g.dirty = arpfilter.New(tag), map[int]bool{}, true
}

func (g *arpGuard) isUpToDate() bool { return !g.dirty && g.applied == g.blocklist.Load() }

// tell brings the filter up to date.
func (g *arpGuard) apply() error {
	if g.isUpToDate() || errors.Is(g.err, arpfilter.ErrUnavailable) {
		return g.err
	}
	g.dirty, g.applied = false, g.blocklist.Load()
	g.err = g.filter.Set(*g.applied, slices.Collect(maps.Keys(g.covered)))
	return g.err
}

// check looks whether others have changed the filter, and tries again if it could not be written.
func (g *arpGuard) verify() error {
	g.dirty = g.filter.Changed() || g.dirty || g.err != nil
	return g.apply()
}

// stands notes whether the fence stands on a device.
func (g *arpGuard) setCovered(device int, isCovered bool) {
	if g.covered[device] == isCovered {
		return
	}
	g.dirty = true
	if isCovered {
		g.covered[device] = true
	} else {
		delete(g.covered, device)
	}
}

// left notes that a device is gone or down. Another device may get its number.
func (f *Fence) markUncovered(device int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.arpGuard.setCovered(device, false)
}
