package fence

import (
	"errors"
	"fmt"
	"net"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/util/linktopo"
)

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
// anything, or the filter would mistake packets routed through it for bridged frames. Keep does
// the same, but only after the kernel's notification.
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
//
// Keep adds outlets too, and updates their MAC addresses. Its changes since the previous SetOutlets
// call take precedence, because list may have been made before them.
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
	for index, mac := range f.recentOutlets {
		v := wanted[index]
		v.MAC = mac
		wanted[index] = v
	}
	clear(f.recentOutlets)
	have, err := f.readOutlets()
	if err != nil {
		return err
	}
	return syncMap(f.maps[outletsMap], have, wanted)
}

// updateOutlet brings the outlets up to date after an interface was created, or changed its MAC
// address or its master. Until then the fence mistakes the host's own frames on that interface for
// local or bridged traffic, and lets them pass.
//
// It adds only interfaces whose type shows that they lead to other hosts, and never removes one.
// SetOutlets does the rest.
func (f *Fence) updateOutlet(index int) error {
	l, err := netlink.LinkByIndex(index) // a notification may be out of date
	if err != nil {
		return fmt.Errorf("look up interface %d: %w", index, err)
	}
	links := []netlink.Link{l}
	// A bridge leads to other hosts as soon as one of its ports does.
	if master := l.Attrs().MasterIndex; master != 0 {
		if m, err := netlink.LinkByIndex(master); err == nil {
			links = append(links, m)
		}
	}
	internal := linktopo.HostInternal(links)
	f.mu.Lock()
	defer f.mu.Unlock()
	var errs []error
	for _, l := range links {
		a := l.Attrs()
		errs = append(errs, f.putOutlet(a, a.Index != loopbackIndex && !internal[a.Index]))
	}
	return errors.Join(errs...)
}

// putOutlet stores the MAC address of an interface if it is an outlet already or add is true. The
// caller must hold f.mu.
func (f *Fence) putOutlet(a *netlink.LinkAttrs, add bool) error {
	index := uint32(a.Index)
	var v outletValue
	err := f.maps[outletsMap].Lookup(index, &v)
	if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("read the fence's egress interfaces: %w", err)
	}
	exists, mac := err == nil, macOf(a)
	if exists && v.MAC == mac || !exists && !add {
		return nil
	}
	v.MAC = mac
	if err := f.maps[outletsMap].Put(index, v); err != nil {
		return fmt.Errorf("add %s to the fence's egress interfaces: %w", a.Name, err)
	}
	f.recentOutlets[index] = mac
	return nil
}

// macOf returns the MAC address of an interface, or all zeros if it has none.
func macOf(a *netlink.LinkAttrs) (mac [6]byte) {
	copy(mac[:], a.HardwareAddr)
	return mac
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
