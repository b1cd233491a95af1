package fence

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// SetBlocklist sets the list of VIPs that nothing on this host is allowed to send from, unless
// SetUntil has given them a future deadline. This applies to sockets, NAT connections and manually
// configured addresses, but not to IP packets for local containers and VMs (see SetUplinks). The
// list replaces the previous one, even if a previous run wrote that.
//
// If an address cannot be added, the error names it. Earlier addresses were added, and none was
// removed. SetBlocklist must be called from the goroutine that owns the deadlines; see Fence.
func (f *Fence) SetBlocklist(addrs []netip.Addr) error {
	have, err := f.Blocklist()
	if err != nil {
		return err
	}
	current := slicesx.Set(have)
	wanted := make(map[netip.Addr]bool, len(addrs))
	var added []netip.Addr
	for _, a := range addrs {
		a = a.WithZone("").Unmap()
		if !current[a] && !wanted[a] {
			added = append(added, a)
		}
		wanted[a] = true
	}
	keys, err := addrKeys(added)
	if err != nil {
		return err
	}
	if err := f.addToBlocklist(keys); err != nil {
		return err
	}
	f.tables.setBlocklist(slices.SortedFunc(maps.Keys(wanted), netip.Addr.Compare))
	var errs []error
	for _, a := range have {
		if wanted[a] {
			continue
		}
		if err := f.maps[blocklistMap].Delete(a.As16()); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			errs = append(errs, fmt.Errorf("remove %s from the blocklist: %w", a, err))
		}
	}
	return errors.Join(errs...)
}

// Values in the blocklist, as in maps.bpf.h. ownerUnknown means that the VIP's owner has not been
// seen on any interface yet. realServerBit is set by SetRealServerVIPs.
const (
	ownerUnknown  uint32 = 1
	realServerBit uint32 = 1 << 24
)

// SetRealServerVIPs marks this host as a real server (a load balancer backend that replies from the
// VIP) for those of addrs that are on the blocklist. It clears the mark on all other addresses. A
// real server is allowed to send IP packets from the VIP, but no frames that could make a neighbor
// mistake it for the owner. Addresses that SetBlocklist or Delete add later start without the mark.
// SetRealServerVIPs must be called from the goroutine that owns the deadlines; see Fence.
func (f *Fence) SetRealServerVIPs(addrs []netip.Addr) error {
	have, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return fmt.Errorf("read the blocklist: %w", err)
	}
	changed := map[uint32][]addrKey{}
	var marked []netip.Addr
	for a, value := range have {
		want := uint32(0)
		if slices.Contains(addrs, a) {
			want = realServerBit
			marked = append(marked, a)
		}
		if value&realServerBit != want {
			changed[ownerUnknown|want] = append(changed[ownerUnknown|want], a.As16())
		}
	}
	if len(changed) > 0 {
		f.tables.setRealServer(marked)
	}
	for value, keys := range changed {
		if done, err := batchUpdate(f.maps[blocklistMap], keys, value); err != nil {
			return fmt.Errorf("update the blocklist exemption for %s: %w", netip.AddrFrom16(keys[done]).Unmap(), err)
		}
	}
	return nil
}

func (f *Fence) addToBlocklist(keys []addrKey) error {
	done, err := batchUpdate(f.maps[blocklistMap], keys, ownerUnknown)
	if err != nil {
		return fmt.Errorf("add %s to the blocklist: %w", netip.AddrFrom16(keys[done]).Unmap(), err)
	}
	return nil
}

// Blocklist returns the sorted list of VIPs that this host must not send from without a lease (see
// SetBlocklist). A previous run of the daemon may have written the list.
func (f *Fence) Blocklist() ([]netip.Addr, error) {
	vips, err := f.readVIPLists()
	return vips.blocklist, err
}

// readVIPLists returns the contents of the blocklist map.
func (f *Fence) readVIPLists() (vipLists, error) {
	entries, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return vipLists{}, fmt.Errorf("read the blocklist: %w", err)
	}
	vips := vipLists{slices.SortedFunc(maps.Keys(entries), netip.Addr.Compare), map[netip.Addr]bool{}}
	for a, value := range entries {
		if value&realServerBit != 0 {
			vips.realServer[a] = true
		}
	}
	return vips, nil
}
