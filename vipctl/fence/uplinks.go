package fence

import (
	"errors"
	"fmt"
	"maps"
	"net"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/internal/util/netns"
)

// An Uplink is an interface through which frames leave this host toward the LAN of a group.
type Uplink struct {
	Index int
	MAC   net.HardwareAddr // empty if the interface has no MAC address
	// Proxies is true if the interface does proxy ARP or proxy Neighbor Discovery for other hosts.
	// The fence then allows proxy replies for a VIP that another host owns, provided that the owner
	// was last seen on an interface that is not an Uplink.
	Proxies bool
	// Private is true if the interface proxies for hosts on its own LAN that are isolated from each
	// other (private VLAN). The fence then allows proxy replies for a VIP that another host owns,
	// provided that the owner was last seen on this interface.
	Private bool
}

// An uplinkEntry mirrors struct uplink_entry in maps.bpf.h.
type uplinkEntry struct {
	MAC   [6]byte
	Flags uint8 // proxyFlag and pvlanFlag
	_     uint8
}

const (
	proxyFlag = 1 << iota
	pvlanFlag
)

// addVirtualMACUplink adds an interface to the uplinks if it has a virtual router MAC address. This
// must happen before the interface can send anything, or the fence would mistake packets routed
// through it for bridged frames. Unlike updateUplink, it does not depend on the type of the
// interface.
func (f *Fence) addVirtualMACUplink(index int, mac net.HardwareAddr) error {
	if !PseudoAddrForMAC(mac).IsValid() {
		return nil
	}
	if err := f.maps[uplinksMap].Put(uint32(index), uplinkEntry{MAC: [6]byte(mac)}); err != nil {
		return fmt.Errorf("register the interface of %s with the fence: %w", mac, err)
	}
	return nil
}

// SetUplinks sets the interfaces that are known to lead to the LAN. The VIPs passed to
// SetBlocklist, which this host must not send from without a lease, are blocked on all other
// interfaces too, except on those that the fence has found to lead only to local containers and
// VMs. The list overrides that finding, enables proxy replies, and gives the MAC addresses by which
// the fence recognizes this host's frames if nftables has not marked them.
//
// AttachAll, Attach and Monitor add uplinks too, and update their MAC addresses. Their changes
// since the previous SetUplinks call take precedence, because list may have been made before them.
func (f *Fence) SetUplinks(list []Uplink) error {
	changed, err := f.writeUplinks(list)
	if err != nil || !changed {
		return err
	}
	return f.ns.Do(f.updateInternalLinks)
}

// writeUplinks replaces the contents of the uplinks map, and reports whether they have changed.
func (f *Fence) writeUplinks(list []Uplink) (changed bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wanted := make(map[uint32]uplinkEntry, len(list))
	for _, uplink := range list {
		entry := uplinkEntry{}
		copy(entry.MAC[:], uplink.MAC)
		if uplink.Proxies {
			entry.Flags = proxyFlag
		}
		if uplink.Private {
			entry.Flags |= pvlanFlag
		}
		wanted[uint32(uplink.Index)] = entry
	}
	f.keepRecentUplinks(wanted)
	clear(f.recentUplinks)
	have, err := f.readUplinks()
	if err != nil {
		return false, err
	}
	return !maps.Equal(have, wanted), syncMap(f.maps[uplinksMap], have, wanted)
}

// keepRecentUplinks adds what updateUplink has written since the last SetUplinks call to wanted.
//
//quorate:rule keep-newer-uplinks
func (f *Fence) keepRecentUplinks(wanted map[uint32]uplinkEntry) {
	for index, mac := range f.recentUplinks {
		entry := wanted[index]
		entry.MAC = mac
		wanted[index] = entry
	}
}

// mayBeUplink reports whether updateUplink could change the entry of d. It is false for most veth
// and tap interfaces, which saves several netlink queries for each. Such an interface never makes
// its master an uplink either.
func (f *Fence) mayBeUplink(d device) bool {
	return !d.guest || d.pointToPoint || f.isListedUplink(d.index)
}

// isListedUplink reports whether an interface is in the uplinks map. It returns true if the lookup
// fails.
func (f *Fence) isListedUplink(index int) bool {
	var entry uplinkEntry
	err := f.maps[uplinksMap].Lookup(uint32(index), &entry)
	return !errors.Is(err, ebpf.ErrKeyNotExist)
}

// maxMasterDepth is the kernel's limit on nested interfaces (MAX_NEST_DEV).
const maxMasterDepth = 8

// updateUplink brings the uplinks up to date after an interface was created, or changed its MAC
// address or its master. Until then the fence recognizes the host's own frames on that interface
// only if nftables has marked them. Call it before attaching the programs to the interface.
//
// updateUplink adds only interfaces whose type shows that they lead to other hosts, and leaves the
// rest to SetUplinks. It reports no errors: either the interface is gone, or the next SetUplinks
// call fails in the same way.
//
//quorate:rule track-uplink-changes
func (f *Fence) updateUplink(index int) {
	// Include the masters, because a bridge leads to other hosts as soon as one of its ports does.
	var links []netlink.Link
	for index != 0 && len(links) <= maxMasterDepth {
		l, err := netlink.LinkByIndex(index)
		if err != nil {
			break
		}
		links = append(links, l)
		index = l.Attrs().MasterIndex
	}
	internal := linktopo.HostInternal(links)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range links {
		a := l.Attrs()
		key := uint32(a.Index)
		mac := macOf(a)
		var entry uplinkEntry
		isUplink := f.maps[uplinksMap].Lookup(key, &entry) == nil
		leadsOut := a.Index != netns.LoopbackIndex && !internal[a.Index]
		if leadsOut || isUplink && entry.MAC != mac {
			entry.MAC = mac
			_ = f.maps[uplinksMap].Put(key, entry)
			f.recentUplinks[key] = mac
		}
	}
}

// removeUplinkIfGone removes a deleted interface from the uplinks. It queries the kernel, because
// an interface that returns from another namespace can get its old index back.
func (f *Fence) removeUplinkIfGone(index int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := netlink.LinkByIndex(index); errors.As(err, &netlink.LinkNotFoundError{}) {
		_ = f.maps[uplinksMap].Delete(uint32(index)) // most interfaces are not in the map
		delete(f.recentUplinks, uint32(index))
	}
}

// macOf returns the MAC address of an interface, or all zeros if it has none.
func macOf(a *netlink.LinkAttrs) (mac [6]byte) {
	copy(mac[:], a.HardwareAddr)
	return mac
}

// UplinkFunc returns a function that reports whether an interface leads to other hosts (see
// SetUplinks). A previous run of the daemon may have written that list. If the list is empty, the
// function returns true for every interface.
func (f *Fence) UplinkFunc() (func(device int) bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	have, err := f.readUplinks()
	if err != nil {
		return nil, err
	}
	return func(device int) bool {
		_, ok := have[uint32(device)]
		return ok || len(have) == 0
	}, nil
}

func (f *Fence) readUplinks() (map[uint32]uplinkEntry, error) {
	have, err := readSmallMap[uint32, uplinkEntry](f.maps[uplinksMap])
	if err != nil {
		return nil, fmt.Errorf("read the fence's egress interfaces: %w", err)
	}
	return have, nil
}
