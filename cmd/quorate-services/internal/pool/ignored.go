package pool

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Ignored is a pool that was rejected and has no earlier valid version. A renamed pool is in this state
// until the old one is deleted, because the two overlap.
type Ignored struct {
	IPAddressPool
	reason string
}

// String names the pool, and gives the reason why it is ignored.
func (p Ignored) String() string {
	return fmt.Sprintf("IPAddressPool %s, which is ignored: %s", p.Name, p.reason)
}

// An IgnoredList holds the ignored pools.
type IgnoredList []Ignored

// Named returns the first ignored pool with the given name.
func (l IgnoredList) Named(name string) (Ignored, bool) {
	return slicesx.Find(l, func(p Ignored) bool { return p.Name == name })
}

// Spanning returns the first ignored pool whose spec.addresses include a.
func (l IgnoredList) Spanning(a netip.Addr) (Ignored, bool) {
	return slicesx.Find(l, func(p Ignored) bool {
		parsed, _ := p.toPool(nil)
		return parsed.Spans(a)
	})
}

// mayReplace reports whether the ignored pool may be meant as the successor of an active one. That is
// so if the two overlap, and cannot be ruled out if the ignored pool's addresses are invalid.
func (p Ignored) mayReplace(active IPAddressPool) bool {
	successor, _ := p.toPool(nil)
	parsed, _ := active.toPool(nil)
	return len(successor.ranges) == 0 || parsed.overlaps(successor)
}

// keepReplacedPools handles an edit of an advertisement, from last to next, that replaces active pools
// with ignored ones. Its author expects those to announce the VIPs, which would go down instead. The
// result is next with the replaced pools still selected, and a warning for each of them.
func (c *Config) keepReplacedPools(last, next L2Advertisement) (kept L2Advertisement, warnings []object.Warning) {
	kept = next
	for _, active := range c.Pools {
		if !last.selects(active) || next.selects(active) {
			continue
		}
		isSuccessor := func(p Ignored) bool { return next.selects(p.IPAddressPool) && p.mayReplace(active) }
		if successor, found := slicesx.Find(c.Ignored, isSuccessor); found {
			kept.Spec.IPAddressPools = append(slices.Clip(kept.Spec.IPAddressPools), active.Name)
			warnings = append(warnings, object.Warning{
				Ref:    object.Ref(GroupVersion.String(), "L2Advertisement", &next),
				Reason: ReasonNotApplied,
				Note:   fmt.Sprintf("This L2Advertisement still announces pool %s, because it selects %s", active.Name, successor),
			})
		}
	}
	return kept, warnings
}
