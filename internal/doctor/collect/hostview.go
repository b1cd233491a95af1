package collect

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/kernel"
)

// A hostView holds the host's addresses and rules for one call to DescribeInterfaces. The daemon makes
// that call every few seconds, so the view comes from the Kernel's caches.
type hostView struct {
	kernel   *kernel.Kernel
	local    map[netip.Addr]bool    // all addresses of this host
	prefixes map[int][]netip.Prefix // the same with their prefix lengths, by interface index
	// The source prefixes of all routing rules that select by source address.
	ruleSources        []netip.Prefix
	reversePathFilters func() reversePathFilters // reads the firewall at most once
}

func readHostView(k *kernel.Kernel) (*hostView, error) {
	snapshot, err := k.CachedSnapshot()
	if err != nil {
		return nil, err
	}
	h := &hostView{kernel: k, local: map[netip.Addr]bool{}, prefixes: map[int][]netip.Prefix{}}
	h.reversePathFilters = sync.OnceValue(findReversePathFilters)
	for index, p := range snapshot.All {
		h.local[p.Addr()] = true
		h.prefixes[index] = append(h.prefixes[index], p)
	}
	h.ruleSources, err = k.RuleSources()
	return h, err
}

// subnetsOn returns the addresses on l that are not single-host prefixes.
func (h *hostView) subnetsOn(l netlink.Link) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(h.prefixes[l.Attrs().Index]), netip.Prefix.IsSingleIP)
}

// anyContains reports whether one of the prefixes contains addr.
func anyContains(prefixes []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
}
