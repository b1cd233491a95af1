package fence

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/vipctl/arpfilter"
)

// An arpFilter maintains the nftables table that blocks ARP for blocklisted VIPs on interfaces
// without the fence: those that have just been created, and those created after this process has
// died.
type arpFilter struct {
	// blocklist holds the sorted VIPs that this host must not use without a lease. They come from
	// the last call to Fence.SetBlocklist, possibly by a previous run of the daemon, and from later
	// calls to Fence.Delete. It is atomic because those methods must not block on Fence.mu.
	blocklist atomic.Pointer[[]netip.Addr]

	// Fence.mu guards the fields below.
	table    *arpfilter.Filter
	applied  *[]netip.Addr // the blocklist last written to the table
	attached map[int]bool  // indexes of the interfaces that have the fence
	dirty    bool          // the table must be written again
	err      error         // error of the last write, or nil
}

// UpdateARPFilter makes the kernel drop ARP for the blocklisted VIPs on every interface that lacks
// the fence, even after this process has died. AttachAll and Monitor do the same after attaching
// the fence to an interface. Call UpdateARPFilter soon after SetBlocklist, from a goroutine that is
// allowed to block on the kernel.
//
// If it returns an error, an interface might reply to ARP for the VIPs until the programs are
// attached to it.
func (f *Fence) UpdateARPFilter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.arpFilter.isUpToDate() {
		return f.arpFilter.err
	}
	return f.ns.Do(f.arpFilter.apply)
}

// reset starts over with the given blocklist, and with no interface recorded as having the fence.
func (af *arpFilter) reset(tag string, blocklist []netip.Addr) {
	af.blocklist.Store(&blocklist)
	af.table = arpfilter.New(tag)
	af.attached = map[int]bool{}
	af.dirty = true
}

// block adds the IPv4 addresses among addrs to the blocklist. The next apply writes them to the
// filter. Only the goroutine that owns the deadlines may call block.
func (af *arpFilter) block(addrs []netip.Addr) {
	listed := *af.blocklist.Load()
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
		af.blocklist.Store(&all)
	}
}

func (af *arpFilter) isUpToDate() bool { return !af.dirty && af.applied == af.blocklist.Load() }

// apply writes pending changes to the filter.
func (af *arpFilter) apply() error {
	if af.isUpToDate() || errors.Is(af.err, arpfilter.ErrUnavailable) {
		return af.err
	}
	af.dirty = false
	af.applied = af.blocklist.Load()
	af.err = af.table.Set(*af.applied, slices.Collect(maps.Keys(af.attached)))
	return af.err
}

// verify rewrites the filter if another program has changed it or the last write failed, and
// applies any pending changes.
func (af *arpFilter) verify() error {
	af.dirty = af.table.Changed() || af.dirty || af.err != nil
	return af.apply()
}

// setAttached records whether the fence is attached to an interface.
func (af *arpFilter) setAttached(ifindex int, attached bool) {
	if af.attached[ifindex] == attached {
		return
	}
	af.dirty = true
	if attached {
		af.attached[ifindex] = true
	} else {
		delete(af.attached, ifindex)
	}
}

// markDetached records that an interface that is gone or down no longer has the fence, because a
// new interface might reuse its index.
func (f *Fence) markDetached(ifindex int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.arpFilter.setAttached(ifindex, false)
}
