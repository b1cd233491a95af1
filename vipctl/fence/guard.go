package fence

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// Guard sets the list of addresses as which nothing on this host may speak, unless Set has given them a deadline that
// is still to come. That applies to sockets, to translated connections, and to addresses that somebody has put there by
// hand. The list replaces the one before, even if that was an earlier process's. Only frames that leave by one of the
// Outlets are stopped.
//
// The error names the first address that was not written. Those before it were written, and none was taken from the
// list. Only the agent's goroutine may call it: see Fence.
func (f *Fence) Guard(addrs []netip.Addr) error {
	have, err := f.Guarded()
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
	listed := slices.Collect(maps.Keys(wanted))
	f.arpGuard.blocklist.Store(&listed)
	var errs []error
	for _, a := range have {
		if wanted[a] {
			continue
		}
		if err := f.maps[blocklistMap].Delete(a.As16()); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			errs = append(errs, fmt.Errorf("guard %s no more: %w", a, err))
		}
	}
	return errors.Join(errs...)
}

// These values go into the map "ours" of fence.bpf.c. silent means that no device has heard the true owner yet. served
// marks an address for which this host is a real server.
const (
	ownerUnknown  uint32 = 1
	realServerBit uint32 = 1 << 24
)

// Serve makes this host a real server for these of the guarded addresses, as behind a load balancer. It may send IP
// packets as them, but nothing by which a neighbour could think that it is the owner. For all other addresses that
// ends. Addresses that Guard and Delete add to the list later are silent again. Only the agent's goroutine may call it:
// see Fence.
func (f *Fence) Serve(addrs []netip.Addr) error {
	have, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return fmt.Errorf("read which addresses are guarded: %w", err)
	}
	changed := map[uint32][]addrKey{}
	for a, value := range have {
		want := uint32(0)
		if slices.Contains(addrs, a) {
			want = realServerBit
		}
		if value&realServerBit != want {
			changed[ownerUnknown|want] = append(changed[ownerUnknown|want], a.As16())
		}
	}
	for value, keys := range changed {
		if done, err := batchUpdate(f.maps[blocklistMap], keys, value); err != nil {
			return fmt.Errorf("have this host serve as %s, or not any more: %w", netip.AddrFrom16(keys[done]).Unmap(), err)
		}
	}
	return nil
}

// guard adds keys to the list.
func (f *Fence) addToBlocklist(keys []addrKey) error {
	done, err := batchUpdate(f.maps[blocklistMap], keys, ownerUnknown)
	if err != nil {
		return fmt.Errorf("guard %s, which is not leased here: %w", netip.AddrFrom16(keys[done]).Unmap(), err)
	}
	return nil
}

// Guarded returns the addresses of the last Guard, sorted. That may have been an earlier process's.
func (f *Fence) Guarded() ([]netip.Addr, error) {
	guarded, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return nil, fmt.Errorf("read which addresses are guarded: %w", err)
	}
	return slices.SortedFunc(maps.Keys(guarded), netip.Addr.Compare), nil
}

// An Outlet is a device by which frames leave this host towards the LAN of a group.
type Outlet struct {
	Index int
	MAC   net.HardwareAddr // empty if its frames have none
	// Proxies is true if the device answers ARP or Neighbor Solicitations for other hosts. It may do so for a guarded
	// address whose owner was last heard by a device that is no outlet.
	Proxies bool
	// Private is true if the device answers for hosts behind itself that cannot hear each other. It may do so for a
	// guarded address whose owner was last heard by this device.
	Private bool
}

// An outlet has the form of struct outlet in fence.bpf.c.
type outletValue struct {
	MAC     [6]byte
	Proxies uint8 // proxy and pvlan
	_       uint8
}

const (
	proxyFlag = 1 << iota
	pvlanFlag
)

// knowVirtual names the device of a virtual router as an outlet before it can send anything. The fence would take what this host routes by an
// unknown device for frames that a bridge passes on, and SetOutlets follows seconds later.
func (f *Fence) addVirtualMACOutlet(index int, mac net.HardwareAddr) error {
	if !OfMAC(mac).IsValid() {
		return nil
	}
	if err := f.maps[outletsMap].Put(uint32(index), outletValue{MAC: [6]byte(mac)}); err != nil {
		return fmt.Errorf("tell the fence of the device of %s: %w", mac, err)
	}
	return nil
}

// SetOutlets sets the devices by which nothing may speak as a guarded address.
func (f *Fence) SetOutlets(list []Outlet) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	wanted := make(map[uint32]outletValue, len(list))
	for _, o := range list {
		v := outletValue{}
		copy(v.MAC[:], o.MAC)
		if o.Proxies {
			v.Proxies = proxyFlag
		}
		if o.Private {
			v.Proxies |= pvlanFlag
		}
		wanted[uint32(o.Index)] = v
	}
	have, err := f.readOutlets()
	if err != nil {
		return err
	}
	return syncMap(f.maps[outletsMap], have, wanted)
}

// Outlets returns a function that reports whether a device was named by the last SetOutlets, which may have been an
// earlier process's. If there are no outlets, every device counts as one.
func (f *Fence) Outlets() (func(device int) bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	have, err := f.readOutlets()
	if err != nil {
		return nil, err
	}
	return func(device int) bool {
		_, ok := have[uint32(device)]
		return ok || len(have) == 0
	}, nil
}

func (f *Fence) readOutlets() (map[uint32]outletValue, error) {
	have, err := readSmallMap[uint32, outletValue](f.maps[outletsMap])
	if err != nil {
		return nil, fmt.Errorf("read which devices are guarded: %w", err)
	}
	return have, nil
}
