package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/vipctl"
)

// placeKey and helloTimes mirror struct link_key and struct link_entry in maps.bpf.h.
type (
	linkKey   struct{ Ifindex, VLAN uint32 }
	linkEntry struct{ AddedAt, HelloAt uint64 }
)

// helloTimeout is how long, in nanoseconds, an interface must receive none of the nodes' periodic
// hello broadcasts before it counts as not connected to the cluster's LANs.
const helloTimeout = uint64(10 * time.Second)

// SetOtherLinks sets the interfaces and VLANs that, as far as this host knows, are not connected to
// any LAN of the cluster. On those, an IPv6 link-local address equal to one of the cluster's VIPs
// is a different address (RFC 4291, section 2.5.6), and the fence ignores it.
//
// Two interfaces can be connected to the same LAN without the host knowing. An entry therefore
// takes effect only after its interface or VLAN has gone ten seconds without a hello, the frame
// that the nodes of every cluster broadcast periodically. An entry with the value true leads to no
// other host, and takes effect immediately.
func (f *Fence) SetOtherLinks(places map[vipctl.InterfaceVLAN]bool) error {
	have, err := readSmallMap[linkKey, linkEntry](f.maps[otherLinksMap])
	if err != nil {
		return fmt.Errorf("read the fence's link-local exemptions: %w", err)
	}
	wanted := make(map[linkKey]linkEntry, len(places))
	for p, hostOnly := range places {
		key := linkKey{uint32(p.Index), uint32(p.VLAN)}
		times, exists := have[key]
		// Restart the wait for other nodes' hello broadcasts only if the entry is new or hostOnly
		// (the link leads to no other host) has changed. Leave other entries as they are, because
		// the BPF program stores the arrival time of the last hello in them.
		if !exists || hostOnly != (times.AddedAt == 0) {
			times.AddedAt = 0
			if !hostOnly {
				times.AddedAt = uint64(Now())
			}
		}
		wanted[key] = times
	}
	return syncMap(f.maps[otherLinksMap], have, wanted)
}

// HelloSeen reports whether an interface that was believed not to be on any of the cluster's LANs
// (see SetOtherLinks) has received a node's periodic broadcast in the last ten seconds. If so, it is
// on such a LAN after all. device is the interface index. HelloSeen returns true if the BPF map
// cannot be read.
func (f *Fence) HelloSeen(device int) bool {
	var c linkEntry
	err := f.maps[otherLinksMap].Lookup(linkKey{Ifindex: uint32(device)}, &c)
	if err != nil {
		return !errors.Is(err, ebpf.ErrKeyNotExist)
	}
	return c.HelloAt != 0 && uint64(Now()) <= c.HelloAt+helloTimeout
}
