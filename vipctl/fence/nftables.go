package fence

import (
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// An nfTables maintains the nftables tables that mark this host's own packets from the VIPs, and
// block the VIPs on interfaces without the fence: those that have just been created, and those
// created while this process is frozen or dead. See package netfilter.
type nfTables struct {
	// vips is atomic because the goroutine that owns the deadlines writes it, and must not block on
	// Fence.mu.
	vips atomic.Pointer[vipLists]

	// Fence.mu guards the fields below.
	filter   *netfilter.Filter
	applied  *vipLists    // the lists last written to the tables
	attached map[int]bool // indexes of the interfaces that have the fence
	dirty    bool         // the tables must be written again
	err      error        // error of the last write, or nil
}

// A vipLists is an immutable copy of the fence's blocklist.
type vipLists struct {
	// blocklist holds the sorted VIPs that this host must not use without a lease. They come from
	// the last call to Fence.SetBlocklist, possibly by a previous run of the daemon, and from later
	// calls to Fence.Delete.
	blocklist  []netip.Addr
	realServer map[netip.Addr]bool // see Fence.SetRealServerVIPs
}

// UpdateARPFilter writes the blocklisted VIPs to the fence's nftables tables. The kernel then drops
// their ARP packets on every interface that lacks the fence, and the fence recognizes this host's
// ARP packets whatever their MAC address, even after this process has died. The same holds for IP
// packets and Neighbor Discovery.
//
// AttachAll and Monitor update the tables after attaching the fence to an interface. Call
// UpdateARPFilter soon after SetBlocklist, from a goroutine that is allowed to block on the kernel.
//
// If it returns an error, the fence protects an interface only while Monitor keeps up with it.
func (f *Fence) UpdateARPFilter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.tables.isUpToDate() {
		return f.tables.err
	}
	return f.ns.Do(f.tables.apply)
}

// reset starts over with the given VIPs, and with no interface recorded as having the fence.
func (t *nfTables) reset(tag string, vips vipLists) {
	t.vips.Store(&vips)
	t.filter = netfilter.New(tag)
	t.attached = map[int]bool{}
	t.dirty = true
}

// setBlocklist replaces the blocklist with the sorted addrs. Like block and setRealServer, it may
// be called only by the goroutine that owns the deadlines, and takes effect with the next apply.
func (t *nfTables) setBlocklist(addrs []netip.Addr) {
	realServer := maps.Clone(t.vips.Load().realServer)
	maps.DeleteFunc(realServer, func(a netip.Addr, _ bool) bool { return !containsSorted(addrs, a) })
	t.vips.Store(&vipLists{addrs, realServer})
}

// block adds addrs to the blocklist. This host is no longer a real server for them.
func (t *nfTables) block(addrs []netip.Addr) {
	vips := *t.vips.Load()
	isKnown := func(a netip.Addr) bool { return containsSorted(vips.blocklist, a) && !vips.realServer[a] }
	changed := slices.DeleteFunc(slices.Clone(addrs), isKnown)
	if len(changed) == 0 {
		return
	}
	all := slices.Concat(vips.blocklist, changed)
	slices.SortFunc(all, netip.Addr.Compare)
	realServer := maps.Clone(vips.realServer)
	for _, a := range changed {
		delete(realServer, a)
	}
	t.vips.Store(&vipLists{slices.Compact(all), realServer})
}

// setRealServer records for which of the blocklisted VIPs this host is a real server.
func (t *nfTables) setRealServer(addrs []netip.Addr) {
	t.vips.Store(&vipLists{t.vips.Load().blocklist, slicesx.Set(addrs)})
}

func containsSorted(addrs []netip.Addr, a netip.Addr) bool {
	_, found := slices.BinarySearchFunc(addrs, a, netip.Addr.Compare)
	return found
}

func (t *nfTables) isUpToDate() bool { return !t.dirty && t.applied == t.vips.Load() }

// apply writes pending changes to the tables.
func (t *nfTables) apply() error {
	if t.isUpToDate() {
		return t.err
	}
	t.dirty = false
	t.applied = t.vips.Load()
	isRealServer := func(a netip.Addr) bool { return t.applied.realServer[a] }
	t.err = t.filter.Set(netfilter.Config{
		ARP:     t.applied.blocklist,
		IP:      slices.DeleteFunc(slices.Clone(t.applied.blocklist), isRealServer),
		Covered: slices.Collect(maps.Keys(t.attached)),
	})
	return t.err
}

// verify rewrites the tables if another program has changed them or the last write failed, and
// applies any pending changes.
func (t *nfTables) verify() error {
	t.dirty = t.filter.Changed() || t.dirty || t.err != nil
	return t.apply()
}

// setAttached records whether the fence is attached to an interface.
func (t *nfTables) setAttached(ifindex int, attached bool) {
	if t.attached[ifindex] == attached {
		return
	}
	t.dirty = true
	if attached {
		t.attached[ifindex] = true
	} else {
		delete(t.attached, ifindex)
	}
}

// markDetached records that an interface that is gone or down no longer has the fence, because a
// new interface might reuse its index.
func (f *Fence) markDetached(ifindex int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tables.setAttached(ifindex, false)
}
