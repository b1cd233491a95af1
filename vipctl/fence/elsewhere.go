package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/vipctl"
)

// place and calm have the form of the structs in fence.bpf.c.
type (
	placeKey   struct{ Dev, VLAN uint32 }
	helloTimes struct{ Since, Greeted uint64 }
)

// quiet is how long no node may have said hello on a device before it counts as one of another link (QUIET in
// fence.bpf.c).
const helloTimeout = uint64(10 * time.Second)

// SetElsewhere sets the places that lead to no LAN of the cluster, as far as this host knows. There an IPv6 link-local
// address of the cluster is somebody else's (RFC 4291, section 2.5.6), and the fence leaves it alone.
//
// Two devices can lead to one LAN without the host knowing it. So a place counts only when no node of a cluster has said
// hello there for ten seconds. If its value is true, it leads to no other host, and counts at once.
func (f *Fence) SetElsewhere(places map[vipctl.Place]bool) error {
	have, err := readSmallMap[placeKey, helloTimes](f.maps[otherLinksMap])
	if err != nil {
		return fmt.Errorf("read which devices lead to other links: %w", err)
	}
	wanted := make(map[placeKey]helloTimes, len(places))
	for p, hostOnly := range places {
		key := placeKey{uint32(p.Index), uint32(p.VLAN)}
		times, exists := have[key]
		if !exists || hostOnly != (times.Since == 0) { // else it stays, and the fence has written there when it last heard a hello
			if times.Since = 0; !hostOnly {
				times.Since = uint64(clock.Read().Boot)
			}
		}
		wanted[key] = times
	}
	return syncMap(f.maps[otherLinksMap], have, wanted)
}

// Greeted reports whether a node has lately said hello on a device that SetElsewhere has named. Then the device leads to a
// LAN of the cluster after all. It returns true if that cannot be known.
func (f *Fence) Greeted(device int) bool {
	var c helloTimes
	err := f.maps[otherLinksMap].Lookup(placeKey{Dev: uint32(device)}, &c)
	if err != nil {
		return !errors.Is(err, ebpf.ErrKeyNotExist)
	}
	return c.Greeted != 0 && uint64(clock.Read().Boot) <= c.Greeted+helloTimeout
}
