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

// Guard sets the list of VIPs that nothing on this host is allowed to send from, unless SetUntil
// has given them a future deadline. This applies to sockets, NAT connections and manually
// configured addresses, but only to frames that leave through one of the egress interfaces (see
// Outlets). The list replaces the previous one, even if a previous run wrote that.
//
// If an address cannot be added, the error names it. Earlier addresses were added, and none was
// removed. Guard must be called from the goroutine that owns the deadlines; see Fence.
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
	listed := slices.SortedFunc(maps.Keys(wanted), netip.Addr.Compare)
	f.arpGuard.blocklist.Store(&listed)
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

// Values in the blocklist (see Guard), which is the map "ours" in fence.bpf.c. ownerUnknown means
// that the VIP's owner has not been seen on any interface yet. realServerBit marks a VIP for which
// this host is a real server, that is, a load balancer backend that replies from the VIP.
const (
	ownerUnknown  uint32 = 1
	realServerBit uint32 = 1 << 24
)

// Serve marks this host as a real server (a load balancer backend that replies from the VIP) for
// those of addrs that it is otherwise blocked from sending from (see Guard). It clears the mark on
// all other addresses. A real server is allowed to send IP packets from the VIP, but no frames that
// could make a neighbor mistake it for the owner. Addresses that Guard or Delete block later start
// without the mark. Serve must be called from the one goroutine that writes the lease deadlines;
// see Fence.
func (f *Fence) Serve(addrs []netip.Addr) error {
	have, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return fmt.Errorf("read the blocklist: %w", err)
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

// Guarded returns the sorted list of VIPs that this host must not send from without a lease (see
// Guard). A previous run of the daemon may have written the list.
func (f *Fence) Guarded() ([]netip.Addr, error) {
	guarded, err := readMap[uint32](f.maps[blocklistMap])
	if err != nil {
		return nil, fmt.Errorf("read the blocklist: %w", err)
	}
	return slices.SortedFunc(maps.Keys(guarded), netip.Addr.Compare), nil
}

// An Outlet is an egress interface through which frames leave this host toward the LAN of a group.
type Outlet struct {
	Index int
	MAC   net.HardwareAddr // empty if the interface has no MAC address
	// Proxies is true if the interface does proxy ARP or proxy Neighbor Discovery for other hosts.
	// The fence then allows proxy replies for a VIP that another host owns, provided that the owner
	// was last seen on an interface that is not an Outlet.
	Proxies bool
	// Private is true if the interface proxies for hosts on its own LAN that are isolated from each
	// other (private VLAN). The fence then allows proxy replies for a VIP that another host owns,
	// provided that the owner was last seen on this interface.
	Private bool
}

// An outletValue holds the settings of one egress interface. It mirrors struct outlet in
// fence.bpf.c.
type outletValue struct {
	MAC     [6]byte
	Proxies uint8 // proxyFlag and pvlanFlag
	_       uint8
}

const (
	proxyFlag = 1 << iota
	pvlanFlag
)

// addVirtualMACOutlet tells the BPF packet filter that an interface leads to the LAN, if the
// interface has a virtual router MAC address. This must happen before the interface can send
// anything, or the filter would mistake packets routed through it for bridged frames. SetOutlets
// does the same, but only seconds later.
func (f *Fence) addVirtualMACOutlet(index int, mac net.HardwareAddr) error {
	if !OfMAC(mac).IsValid() {
		return nil
	}
	if err := f.maps[outletsMap].Put(uint32(index), outletValue{MAC: [6]byte(mac)}); err != nil {
		return fmt.Errorf("register the interface of %s with the fence: %w", mac, err)
	}
	return nil
}

// SetOutlets sets the interfaces that lead to the LAN. The VIPs passed to Guard, which this host
// must not send from without a lease, are blocked only on these interfaces.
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

// Outlets returns a function that reports whether an interface leads to other hosts, according to
// the last SetOutlets call, possibly by a previous run of the daemon. If no interfaces were set,
// the function returns true for every interface.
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
		return nil, fmt.Errorf("read the fence's egress interfaces: %w", err)
	}
	return have, nil
}
