package nftable

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/util/netipx"
)

// An addrRange is a range of addresses that includes both bounds.
type addrRange struct{ first, last netip.Addr }

// RangeKeys returns the keys of as many sets of ranges as are needed to match the prefixes. The
// prefixes must be of one IP family, and may overlap.
func RangeKeys(prefixes []netip.Prefix) (all []Keys) {
	for chunk := range slices.Chunk(mergePrefixes(prefixes), MaxInlineKeys/2) {
		keys := Keys{}
		for _, r := range chunk {
			keys[string(boundKey(r.first.AsSlice(), false))] = true
			// A range that includes the highest address has no end.
			if end := r.last.Next(); end.IsValid() {
				keys[string(boundKey(end.AsSlice(), true))] = true
			}
		}
		all = append(all, keys)
	}
	return all
}

// mergePrefixes returns sorted ranges that neither overlap nor touch.
func mergePrefixes(prefixes []netip.Prefix) (merged []addrRange) {
	ranges := make([]addrRange, len(prefixes))
	for i, p := range prefixes {
		ranges[i] = addrRange{p.Masked().Addr(), netipx.LastAddr(p)}
	}
	slices.SortFunc(ranges, func(a, b addrRange) int { return a.first.Compare(b.first) })
	for _, r := range ranges {
		n := len(merged) - 1
		switch {
		case n < 0 || merged[n].last.Less(r.first.Prev()):
			merged = append(merged, r)
		case merged[n].last.Less(r.last):
			merged[n].last = r.last
		}
	}
	return merged
}

// boundKey returns the key for the first address of a range, or for the first one after its end.
func boundKey(addr []byte, isEnd bool) []byte {
	if isEnd {
		return slices.Concat(addr, []byte{0})
	}
	return slices.Concat(addr, []byte{1})
}

// parseBoundKey is the inverse of boundKey.
func parseBoundKey(key string) (addr []byte, isEnd bool) {
	n := len(key) - 1
	return []byte(key[:n]), key[n] == 0
}
