package host

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/vipctl/kernel"
)

// An ownAddressHistory tells an interface that has lost the host's own IPv4 address from one that is meant
// to carry only VIPs. It has at most one entry for each interface of the host.
type ownAddressHistory struct {
	last map[string][]netip.Addr // by interface: the addresses that it had when it last had any
}

// update records the addresses in v, and returns the value of core.ReconcileResult.LostAddress. vips are
// the configured VIPs.
func (h *ownAddressHistory) update(v *kernel.Snapshot, vips []netip.Addr) (lost []string, _ error) {
	current, err := v.OwnIPv4()
	if err != nil {
		return nil, err
	}
	kept := maps.Clone(current)
	for link, had := range h.last {
		// An address that keepalived held looks like the host's own until it is configured as a VIP.
		wasOwn := func(a netip.Addr) bool { return !slices.Contains(vips, a) }
		if len(current[link]) > 0 || !slices.ContainsFunc(had, wasOwn) {
			continue
		}
		movedToMaster, err := v.MasterHasOwnIPv4(link)
		if errors.Is(err, kernel.ErrNoLink) {
			continue
		}
		if err != nil {
			return nil, err
		}
		kept[link] = had
		if !movedToMaster {
			lost = append(lost, link)
		}
	}
	h.last = kept
	slices.Sort(lost)
	return lost, nil
}
