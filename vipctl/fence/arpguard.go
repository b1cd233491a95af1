package fence

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/vipctl/arpfilter"
)

// An arpGuard maintains the nftables filter that blocks ARP for the VIPs passed to SetBlocklist on
// interfaces without the fence's BPF programs: those that have just been created, and those created
// after this process has died.
type arpGuard struct {
	// blocklist holds the sorted VIPs that this host must not use without a lease. They come from
	// the last call to Fence.SetBlocklist, possibly by a previous run of the daemon, and from later calls
	// to Fence.Delete. It is atomic because those methods must not block on Fence.mu.
	blocklist atomic.Pointer[[]netip.Addr]

	// Fence.mu guards the fields below.
	filter  *arpfilter.Filter
	applied *[]netip.Addr // the list of VIPs last written to the filter
	// Indexes of the interfaces to which the fence's BPF programs are attached.
	covered map[int]bool
	dirty   bool  // the filter must be written again
	err     error // error of the last write, or nil
}

// UpdateARPFilter makes the kernel drop ARP for the VIPs on every interface that lacks the fence's
// BPF programs, even after this process has died. The VIPs are those last passed to the SetBlocklist
// method. The AttachAll and Monitor methods do the same after attaching the programs to an interface. Call
// UpdateARPFilter soon after SetBlocklist, from a goroutine that is allowed to block on the kernel.
//
// If it returns an error, an interface might reply to ARP for the VIPs until the programs are
// attached to it.
func (f *Fence) UpdateARPFilter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.arpGuard.isUpToDate() {
		return f.arpGuard.err
	}
	return f.ns.Do(f.arpGuard.apply)
}

// reset starts over with the given VIPs to block, and with no interface recorded as having the
// fence's BPF programs.
func (g *arpGuard) reset(tag string, blocklist []netip.Addr) {
	g.blocklist.Store(&blocklist)
	g.filter = arpfilter.New(tag)
	g.covered = map[int]bool{}
	g.dirty = true
}

// block adds the IPv4 addresses among addrs to the blocklist. The next apply writes them to the
// filter. Only the goroutine that owns the deadlines may call block.
func (g *arpGuard) block(addrs []netip.Addr) {
	listed := *g.blocklist.Load()
	var missing []netip.Addr
	for _, a := range addrs {
		a = a.Unmap()
		if _, found := slices.BinarySearchFunc(listed, a, netip.Addr.Compare); a.Is4() && !found {
			missing = append(missing, a)
		}
	}
	if len(missing) > 0 {
		all := slices.Concat(listed, missing)
		slices.SortFunc(all, netip.Addr.Compare)
		g.blocklist.Store(&all)
	}
}

func (g *arpGuard) isUpToDate() bool { return !g.dirty && g.applied == g.blocklist.Load() }

// apply writes pending changes to the filter.
func (g *arpGuard) apply() error {
	if g.isUpToDate() || errors.Is(g.err, arpfilter.ErrUnavailable) {
		return g.err
	}
	g.dirty, g.applied = false, g.blocklist.Load()
	g.err = g.filter.Set(*g.applied, slices.Collect(maps.Keys(g.covered)))
	return g.err
}

// verify rewrites the filter if another program has changed it or the last write failed, and
// applies any pending changes.
func (g *arpGuard) verify() error {
	g.dirty = g.filter.Changed() || g.dirty || g.err != nil
	return g.apply()
}

// setCovered records whether the fence's BPF programs are attached to an interface.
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

// markUncovered stops counting an interface that is gone or down as protected by the BPF programs,
// because a new interface might reuse its index.
func (f *Fence) markUncovered(device int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.arpGuard.setCovered(device, false)
}
