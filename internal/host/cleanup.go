package host

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

// FindInheritable returns the addresses left by the daemon's previous run that this process is
// allowed to keep. Each was installed by quorate, is on exactly one interface and still has an
// unexpired entry in the fence. Addresses on VMAC interfaces are excluded, because those interfaces
// are recreated.
func FindInheritable(f *fence.Fence, k *kernel.Kernel, now clock.Reading) ([]core.InheritedAddr, error) {
	entries, err := f.Deadlines()
	if err != nil {
		return nil, err
	}
	isOpen := func(a netip.Addr) bool { return vipctl.Boottime(entries[a]) > now.Boot }
	found, err := k.ManagedAddresses(isOpen)
	if err != nil {
		return nil, err
	}
	foreign, err := k.UnmanagedAddresses(isOpen)
	if err != nil {
		return nil, err
	}
	occurrences := map[netip.Addr]int{}
	for _, on := range toAddresses(slices.Concat(found, foreign)) {
		occurrences[on.ScopedAddr()]++
	}
	var inherited []core.InheritedAddr
	for _, on := range found {
		link, err := k.Link(on.Link)
		addr := vipctl.Address{Link: on.Link, Prefix: on.Prefix}
		if err != nil || link.VirtualOn != 0 || occurrences[addr.ScopedAddr()] > 1 {
			continue
		}
		until, closedBy := now.Inherit(vipctl.Boottime(entries[on.Prefix.Addr()]))
		inherited = append(inherited, core.InheritedAddr{Addr: addr, Until: until, ClosedBy: closedBy})
	}
	return inherited, nil
}

// RemoveStaleState removes the stale state of the previous run, except for the addresses in kept,
// and returns the removed addresses. It first expires the entries of the fence. It then removes
// their addresses, those in extra and any permanent VIPs on the blocklist, removes the VMAC and
// connection relay interfaces with the given tag, and finally deletes the entries.
//
// The caller must have exclusive use of the fence. An address that quorate did not install stays on
// the host. The fence then blocks it like any VIP that is not leased here, so the caller must have
// called SetEgressInterfaces beforehand.
func RemoveStaleState(
	f *fence.Fence, k *kernel.Kernel, tag string, kept []core.InheritedAddr, extra ...netip.Addr,
) ([]kernel.InterfaceAddress, error) {
	entries, err := f.Deadlines()
	if err != nil {
		return nil, err
	}
	// A permanent VIP has no entry if the fence that it was added under has been lost.
	blocklist, err := f.Blocklist()
	if err != nil {
		return nil, err
	}
	isBlocked := slicesx.Set(blocklist)
	permanent, err := findPermanentVIPs(k, func(a netip.Addr) bool { return isBlocked[a] })
	if err != nil {
		return nil, err
	}
	for _, a := range permanent {
		entries[a] = 0
	}
	for _, l := range kept {
		delete(entries, l.Addr.Prefix.Addr())
	}
	stale := slices.SortedFunc(maps.Keys(entries), netip.Addr.Compare)
	if err := f.SetUntil(stale, 0); err != nil {
		return nil, err
	}
	removed, err := k.RemoveManagedAddresses(slices.Concat(stale, extra))
	if err == nil {
		err = RemoveStaleInterfaces(k, tag)
	}
	if err != nil {
		return removed, fmt.Errorf("%w; the remaining addresses stay fenced", err)
	}
	return removed, f.Delete(stale)
}

// A TeardownResult describes the outcome of Teardown.
type TeardownResult struct {
	Removed         []kernel.InterfaceAddress // quorate's addresses that were removed
	HadFenceEntries bool                      // the fence had entries
	// VIPs added by an operator or another program. The fence stays attached to block them.
	ManualVIPs []kernel.InterfaceAddress
	// The error from resetting the connections of the removed VIPs. If it is not nil, some
	// connections may survive (docs/safety.md#what-is-not-guaranteed).
	ConnResetErr error
}

// Teardown removes everything that a stopped daemon had on this host: its addresses and those in
// extra, the connections that would keep sending from them, and finally the fence.
//
// It leaves addresses that quorate did not install. If one of them is a VIP of the cluster, the
// fence stays to keep the host from serving it, unless unguard is true. After an error the fence
// also stays, and blocks the VIPs.
func Teardown(
	f *fence.Fence, k *kernel.Kernel, tag string, doc fsm.Document, unguard bool, extra ...netip.Addr,
) (res TeardownResult, err error) {
	blocked, err := f.Blocklist()
	if err != nil {
		return res, err
	}
	entries, err := f.Deadlines()
	if err != nil {
		return res, err
	}
	blocked = slices.AppendSeq(blocked, maps.Keys(entries))
	isBlocked := func(a netip.Addr) bool { return slices.Contains(blocked, a) }
	if res.ManualVIPs, err = k.UnmanagedAddresses(isBlocked); err != nil {
		return res, err
	}
	var manual []netip.Addr
	for _, s := range res.ManualVIPs {
		manual = append(manual, s.Prefix.Addr())
	}
	// To block manually added VIPs, the fence must know through which interfaces their traffic
	// would leave the host.
	if len(manual) > 0 {
		if err := SetEgressInterfaces(f, k, append(doc.Addrs(), manual...), ConfiguredInterfaces(doc)); err != nil {
			return res, err
		}
	}
	if res.Removed, err = RemoveStaleState(f, k, tag, nil, extra...); err != nil {
		return res, err
	}
	res.HadFenceEntries = len(entries) > 0
	res.ConnResetErr = EndConnections(f, k, doc)
	if len(res.ManualVIPs) == 0 || unguard {
		res.ManualVIPs = nil
		return res, f.Detach()
	}
	if err := f.SetBlocklist(manual); err != nil {
		return res, err
	}
	// Fails if the kernel lacks support, which the daemon and quorate doctor report.
	_ = f.UpdateARPFilter()
	return res, nil
}

// ManualVIPMessage returns a message about s, a manually added VIP. It explains that the fence
// stays in place to block that VIP, and how to resolve that.
func ManualVIPMessage(s kernel.InterfaceAddress) string {
	return fmt.Sprintf("%s is configured on %s outside quorate, and another node may hold it, so the fence stays "+
		"attached and blocks it. Remove it (`ip address del %[1]s dev %[2]s`, and from the host's network "+
		"configuration), then run `quorate release`. If this host, and not the cluster, should use the "+
		"address, stop quorate on all nodes and run `quorate release --unguard`", s.Prefix, s.Link)
}

// EndConnections ends the connections that would keep sending from one of the cluster's VIPs once
// the fence is detached (see traffic.EndConnections). Call it while the fence is still attached,
// because the kernel sends frames when a connection ends and the fence must drop them.
//
// It skips groups that are configured not to reset connections. It also skips addresses that remain
// on the host after quorate's own were removed. Those belong to another program that has taken
// over, or to a real server on the loopback interface.
func EndConnections(f *fence.Fence, k *kernel.Kernel, doc fsm.Document) error {
	blocklist, err := f.Blocklist()
	if err != nil {
		return err
	}
	egress, err := f.UplinkFunc()
	if err != nil {
		return err
	}
	toEnd := slicesx.Set(blocklist)
	for _, g := range doc.Groups {
		for _, a := range g.Addrs() {
			toEnd[a] = !g.KeepConnections
		}
	}
	v, err := k.Snapshot()
	if err != nil {
		return err
	}
	for _, a := range slices.Concat(v.UnmanagedAddrs(), v.OnLoopback()) {
		toEnd[a] = false
	}
	maps.DeleteFunc(toEnd, func(_ netip.Addr, end bool) bool { return !end })
	_, err = traffic.EndConnections(k, slices.Collect(maps.Keys(toEnd)), egress)
	return err
}

// FenceTag returns a short hash of the cluster name, which distinguishes the cluster's fence from
// those of other daemons on the host.
func FenceTag(cluster string) string {
	sum := sha256.Sum256([]byte(cluster))
	return hex.EncodeToString(sum[:3])
}
