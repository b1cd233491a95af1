// Package pool describes which addresses a Service may get, and where they are announced.
//
// A [Pool] comes from the flag --pool, or from MetalLB's IPAddressPools and L2Advertisements, of
// which a [Config] keeps the last valid versions. The package performs no I/O, and does not track
// which addresses are assigned.
package pool

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An addrRange is an inclusive range of addresses of one IP family.
type addrRange struct{ first, last netip.Addr }

// A Pool is a set of addresses that can be assigned to Services.
type Pool struct {
	Namespace, Name string // the namespace is empty for a pool from a flag
	ranges          []addrRange
	// If set, the pool is used only for Services that request it by name or request one of its
	// addresses.
	ExplicitOnly  bool
	avoidBuggyIPs bool // skip IPv4 addresses that end in .0 or .255
	// Selects the Services that may use the pool; nil allows all.
	allowsService func(*corev1.Service) bool
	// Among the pools that a Service may use, lower values come first.
	priority int
	Scopes   []*Scope // where the pool's VIPs are announced
	// Defined by a flag instead of MetalLB, so it needs no L2Advertisement.
	FromFlag bool
	// The pool was deleted or shrunk. It assigns no addresses, but its scopes still apply to the
	// VIPs that came from it.
	Retired bool
}

// List is a list of pools in order of preference.
type List []*Pool

// Set adds a pool from a flag value such as 10.0.0.192/28,2001:db8::/120 or
// public=203.0.113.10-203.0.113.20.
func (l *List) Set(text string) error {
	name, list, named := strings.Cut(text, "=")
	if !named {
		name = ""
		list = text
	}
	spans, err := parseRanges(strings.Split(list, ","), true)
	*l = append(*l, &Pool{Name: name, ranges: spans, ExplicitOnly: named, priority: math.MaxInt, FromFlag: true})
	return err
}

// parseRanges parses prefixes, ranges and single addresses. If hostsOnly is set, it omits the first
// address of a prefix and, for IPv4, also the last.
func parseRanges(items []string, hostsOnly bool) (out []addrRange, err error) {
	for _, item := range items {
		s, err := parseRange(strings.TrimSpace(item), hostsOnly)
		if err != nil {
			return nil, fmt.Errorf("invalid address range %q "+
				"(use a prefix or a range, such as 10.0.0.192/28 or 10.0.0.10-10.0.0.20): %w", item, err)
		}
		out = append(out, s)
	}
	return out, nil
}

func parseRange(item string, hostsOnly bool) (addrRange, error) {
	if n, err := netip.ParsePrefix(item); err == nil {
		first := n.Masked().Addr()
		last := netipx.LastAddr(n)
		if hostsOnly && first.BitLen()-n.Bits() > 1 { // skip the network and broadcast addresses
			first = first.Next()
			if last.Is4() {
				last = last.Prev()
			}
		}
		return addrRange{first, last}, nil
	}
	from, to, ranged := strings.Cut(item, "-")
	if !ranged {
		to = from
	}
	a, err := netip.ParseAddr(strings.TrimSpace(from))
	if err != nil {
		return addrRange{}, err
	}
	b, err := netip.ParseAddr(strings.TrimSpace(to))
	if err == nil && (a.BitLen() != b.BitLen() || b.Less(a)) {
		err = fmt.Errorf("the last address %s must be in the same IP family as %s, and not lower", b, a)
	}
	return addrRange{a, b}, err
}

// Allows reports whether a Service may use the pool.
func (p *Pool) Allows(s *corev1.Service) bool { return p.allowsService == nil || p.allowsService(s) }

// IsUsable reports whether the pool's setting avoidBuggyIPs permits the address a.
func (p *Pool) IsUsable(a netip.Addr) bool {
	end := a.AsSlice()[a.BitLen()/8-1]
	buggy := !a.Is6() && (end == 0 || end == 255)
	return !p.avoidBuggyIPs || !buggy
}

// Contains reports whether a is a usable address in one of the pool's ranges.
func (p *Pool) Contains(a netip.Addr) bool { return p.IsUsable(a) && p.Spans(a) }

// Spans reports whether a is in one of the pool's ranges.
func (p *Pool) Spans(a netip.Addr) bool {
	// No check of the IP family is needed: every IPv4 address sorts before every IPv6 address, so
	// no address falls into a range of the other family.
	return slices.ContainsFunc(p.ranges, func(s addrRange) bool {
		return !a.Less(s.first) && !s.last.Less(a)
	})
}

// FirstFree returns the first usable address of the given IP family for which available returns
// true, or the zero Addr if there is none.
func (p *Pool) FirstFree(v4 bool, available func(netip.Addr) bool) netip.Addr {
	for a := range p.UsableAddrs(v4) {
		if available(a) {
			return a
		}
	}
	return netip.Addr{}
}

// UsableAddrs yields the usable addresses of the given IP family, in the order in which they are
// assigned. An IPv6 pool can be too large to visit them all.
func (p *Pool) UsableAddrs(v4 bool) iter.Seq[netip.Addr] {
	return func(yield func(netip.Addr) bool) {
		for _, s := range p.ranges {
			for a := s.first; s.first.Is4() == v4 && a.IsValid() && !s.last.Less(a); a = a.Next() {
				if p.IsUsable(a) && !yield(a) {
					return
				}
			}
		}
	}
}

// ForService returns the pools that a Service may use, in order of priority. If the Service names a
// pool, only pools with that name are returned. Otherwise, pools that are restricted to certain
// Services come before general ones.
func (l List) ForService(s *corev1.Service) (out []*Pool) {
	for _, one := range l {
		if name := service.RequestedPool(s); one.Retired || name != "" && name != one.Name {
			continue
		}
		if one.Allows(s) {
			out = append(out, one)
		}
	}
	slices.SortStableFunc(out, func(a, b *Pool) int { return cmp.Compare(a.priority, b.priority) })
	return out
}

// FindContaining returns the first pool that the Service may use and that contains a, or nil.
func (l List) FindContaining(s *corev1.Service, a netip.Addr) *Pool {
	first, _ := slicesx.Find(l.ForService(s), func(p *Pool) bool { return p.Contains(a) })
	return first
}

// Merged returns copies of the pools that are not retired. Pools with the same name become one.
func (l List) Merged() List {
	var merged []*Pool
	for _, p := range l {
		same, found := slicesx.Find(merged, func(o *Pool) bool {
			return o.Namespace == p.Namespace && o.Name == p.Name
		})
		switch {
		case p.Retired:
		case found:
			same.ranges = slices.Concat(same.ranges, p.ranges)
		default:
			merged = append(merged, new(*p))
		}
	}
	return merged
}

// overlaps reports whether two pools have an address in common.
func (p *Pool) overlaps(o *Pool) bool {
	return slices.ContainsFunc(p.ranges, func(a addrRange) bool {
		return slices.ContainsFunc(o.ranges, func(b addrRange) bool {
			return !a.last.Less(b.first) && !b.last.Less(a.first)
		})
	})
}

// Size returns the number of usable addresses of the given IP family, at most math.MaxInt64.
func (p *Pool) Size(v4 bool) int64 {
	ranges := slices.SortedFunc(slices.Values(p.ranges), func(a, b addrRange) int { return a.first.Compare(b.first) })
	total := new(big.Int)
	var counted netip.Addr // the highest address so far, because ranges can overlap
	for _, r := range ranges {
		if r.first.Is4() != v4 || !counted.Less(r.last) {
			continue
		}
		if !counted.Less(r.first) {
			r.first = counted.Next()
		}
		counted = r.last
		first := new(big.Int).SetBytes(r.first.AsSlice())
		last := new(big.Int).SetBytes(r.last.AsSlice())
		total.Add(total, last).Sub(total, first).Add(total, big.NewInt(1))
		if v4 && p.avoidBuggyIPs {
			total.Sub(total, big.NewInt(countBuggyBelow(last.Int64()+1)-countBuggyBelow(first.Int64())))
		}
	}
	if !total.IsInt64() {
		return math.MaxInt64
	}
	return total.Int64()
}

// countBuggyBelow returns how many IPv4 addresses below n end in .0 or .255.
func countBuggyBelow(n int64) int64 { return (n+255)/256 + n/256 }
