package pool

import (
	"fmt"
	"net/netip"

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

// checkReplacedPools returns an error if the edit of an advertisement from last to next replaces an
// active pool with an ignored one. The edit would withdraw the VIPs of the active pool, although its
// author expects the other pool to announce them.
//
// An ignored pool that last already selects counts only if it overlaps the dropped pool. Otherwise a
// forgotten invalid pool would keep the operator from withdrawing any other.
func (c *Config) checkReplacedPools(last, next L2Advertisement) error {
	dropped := slicesx.Filter(c.Pools, func(p IPAddressPool) bool { return last.selects(p) && !next.selects(p) })
	for _, active := range dropped {
		parsed, _ := active.toPool(nil)
		for _, p := range c.Ignored {
			replacement, _ := p.toPool(nil)
			if next.selects(p.IPAddressPool) && (!last.selects(p.IPAddressPool) || parsed.overlaps(replacement)) {
				return fmt.Errorf("in place of pool %s, it selects %s", active.Name, p)
			}
		}
	}
	return nil
}
