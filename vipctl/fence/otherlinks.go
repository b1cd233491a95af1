package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/vipctl"
)

// linkKey and linkEntry mirror struct link_key and struct link_entry in maps.bpf.h.
type (
	linkKey   struct{ Ifindex, VLAN uint32 }
	linkEntry struct{ AddedAt, HelloAt uint64 }
)

// helloTimeout is how long, in nanoseconds, an interface must receive no hello before it counts as
// not connected to the cluster's LANs.
const helloTimeout = uint64(10 * time.Second)

// SetNonClusterLinks sets the interfaces and VLANs that, as far as this host knows, are not
// connected to any LAN of the cluster. On those, an IPv6 link-local address equal to one of the
// cluster's VIPs is a different address (RFC 4291, section 2.5.6), and the fence ignores it.
//
// Two interfaces can be connected to the same LAN without the host knowing. An entry therefore
// takes effect only after its interface or VLAN has gone ten seconds without a hello, the frame
// that the nodes of every cluster broadcast periodically. An entry with the value true leads to no
// other host, and takes effect immediately.
func (f *Fence) SetNonClusterLinks(links map[vipctl.InterfaceVLAN]bool) error {
	have, err := readSmallMap[linkKey, linkEntry](f.maps[otherLinksMap])
	if err != nil {
		return fmt.Errorf("read the fence's link-local exemptions: %w", err)
	}
	wanted := make(map[linkKey]linkEntry, len(links))
	for link, hostOnly := range links {
		key := linkKey{uint32(link.Index), uint32(link.VLAN)}
		entry, exists := have[key]
		// Restart the wait for hellos only if the entry is new or hostOnly has changed. Leave other
		// entries as they are, because the program stores the arrival time of the last hello in
		// them.
		if !exists || hostOnly != (entry.AddedAt == 0) {
			entry.AddedAt = 0
			if !hostOnly {
				entry.AddedAt = uint64(Now())
			}
		}
		wanted[key] = entry
	}
	return syncMap(f.maps[otherLinksMap], have, wanted)
}

// HelloSeen reports whether an interface that was believed not to be on any of the cluster's LANs
// (see SetNonClusterLinks) has received a hello in the last ten seconds. If so, it is on such a LAN
// after all. device is the interface index. HelloSeen returns true if the BPF map cannot be read.
func (f *Fence) HelloSeen(device int) bool {
	var entry linkEntry
	err := f.maps[otherLinksMap].Lookup(linkKey{Ifindex: uint32(device)}, &entry)
	if err != nil {
		return !errors.Is(err, ebpf.ErrKeyNotExist)
	}
	return entry.HelloAt != 0 && uint64(Now()) <= entry.HelloAt+helloTimeout
}
