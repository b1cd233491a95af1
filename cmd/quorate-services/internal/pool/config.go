package pool

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Config holds the active pools and advertisements: the last valid version of each object.
// The controller stores it as JSON, which other releases read.
type Config struct {
	Pools          []IPAddressPool   `json:"pools,omitempty"`
	Advertisements []L2Advertisement `json:"advertisements,omitempty"`
	Retired        []retiredPool     `json:"retired,omitempty"`
	// Ignored follows from the objects in the API server, so it is not stored.
	Ignored IgnoredList `json:"-"`
}

// A retiredPool is an earlier version of a pool that has since been shrunk or deleted, together
// with its advertisements. It is kept as long as it has a VIP that is in no current pool.
type retiredPool struct {
	Pool           IPAddressPool     `json:"pool"`
	Advertisements []L2Advertisement `json:"advertisements,omitempty"`
}

// Reasons of the events on pools and advertisements.
const (
	ReasonNotApplied  = "NotDone"
	ReasonOutsidePool = "AddressOutsidePool"
)

// NotApplied returns the warning for a MetalLB object that is rejected because of err.
func NotApplied(kind string, obj metav1.Object, hasValidVersion bool, err error) object.Warning {
	outcome := "This " + kind + " is ignored"
	if hasValidVersion {
		outcome = "The last valid version of this " + kind + " remains active"
	}
	return object.Warning{Ref: object.Ref(GroupVersion.String(), kind, obj), Reason: ReasonNotApplied,
		Note: fmt.Sprintf("%s: %v", outcome, err)}
}

func sameObject(a, b metav1.ObjectMeta) bool { return a.Namespace == b.Namespace && a.Name == b.Name }

// Update returns the configuration that results from the objects now in the API server, and a
// warning for each object that is not fully applied. vips lists the VIPs in use.
func (c Config) Update(
	pools []IPAddressPool, ads []L2Advertisement, vips []netip.Addr,
) (next Config, warnings []object.Warning) {
	next.Pools, next.Ignored, warnings = acceptPools(c.Pools, pools)
	for _, a := range ads {
		last, found := slicesx.Find(c.Advertisements, func(o L2Advertisement) bool {
			return sameObject(o.ObjectMeta, a.ObjectMeta)
		})
		if err := a.applyToPools(nil, nil, nil); err != nil {
			warnings = append(warnings, NotApplied("L2Advertisement", &a, found, err))
			if !found {
				continue
			}
			a = last
		} else if found {
			var replaced []object.Warning
			a, replaced = next.keepReplacedPools(last, a)
			warnings = append(warnings, replaced...)
		}
		next.Advertisements = append(next.Advertisements, a)
	}
	slices.SortFunc(next.Advertisements, func(a, b L2Advertisement) int {
		return object.OlderFirst(a.ObjectMeta, b.ObjectMeta)
	})
	return next, append(warnings, next.retirePools(c, vips)...)
}

// acceptPools returns the version of each pool that is active, sorted by name. A pool that is
// invalid, or that overlaps another pool after an edit, keeps its version in previous, or is ignored if
// it has none.
func acceptPools(
	previous, pools []IPAddressPool,
) (accepted []IPAddressPool, ignored IgnoredList, warnings []object.Warning) {
	pools = slices.SortedFunc(slices.Values(pools), func(a, b IPAddressPool) int {
		return object.OlderFirst(a.ObjectMeta, b.ObjectMeta)
	})
	// Start from the new version of every pool, and revert one offender at a time. Edits that are
	// only valid together, such as moving a range between two pools, are thereby accepted.
	type candidate struct {
		spec   IPAddressPool
		parsed *Pool
		last   *IPAddressPool // the previous version, if any
		edited bool           // the addresses differ from those of the previous version
	}
	var all []*candidate
	revert := func(c *candidate, err error) {
		warnings = append(warnings, NotApplied("IPAddressPool", &c.spec, c.last != nil, err))
		c.parsed = nil
		c.edited = false
		if c.last == nil {
			ignored = append(ignored, Ignored{c.spec, err.Error()})
			return
		}
		c.spec = *c.last
		c.parsed, _ = c.spec.toPool(nil)
	}
	for _, p := range pools {
		c := &candidate{spec: p, edited: true}
		isSamePool := func(o IPAddressPool) bool { return sameObject(o.ObjectMeta, p.ObjectMeta) }
		if last, found := slicesx.Find(previous, isSamePool); found {
			c.last = &last
			c.edited = !reflect.DeepEqual(last.Spec.Addresses, p.Spec.Addresses)
		}
		var err error
		if c.parsed, err = p.toPool(nil); err != nil {
			revert(c, err)
		}
		all = append(all, c)
	}
	for reverted := true; reverted; {
		reverted = false
		for _, c := range slices.Backward(all) { // of two edited pools, the newer one yields
			if !c.edited {
				continue
			}
			if other, found := slicesx.Find(all, func(o *candidate) bool {
				return o != c && o.parsed != nil && o.parsed.overlaps(c.parsed)
			}); found {
				revert(c, fmt.Errorf("its addresses overlap those of pool %s/%s",
					other.spec.Namespace, other.spec.Name))
				reverted = true
			}
		}
	}
	for _, c := range all {
		if c.parsed != nil {
			accepted = append(accepted, c.spec)
		}
	}
	slices.SortFunc(accepted, func(a, b IPAddressPool) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return accepted, ignored, warnings
}

// retirePools keeps those pools of prev that have VIPs which are in no current pool. It returns a
// warning for each such pool that still exists.
func (c *Config) retirePools(prev Config, vips []netip.Addr) (warnings []object.Warning) {
	orphans := slices.Clone(vips)
	for _, p := range c.Pools {
		parsed, _ := p.toPool(nil)
		orphans = slices.DeleteFunc(orphans, parsed.Contains)
	}
	candidates := slicesx.Map(prev.Pools, func(p IPAddressPool) retiredPool {
		return retiredPool{p, prev.advertisementsFor(p)}
	})
	for _, r := range append(candidates, prev.Retired...) {
		parsed, _ := r.Pool.toPool(nil)
		stranded := slicesx.Filter(orphans, parsed.Contains)
		if len(stranded) == 0 {
			continue
		}
		orphans = slices.DeleteFunc(orphans, parsed.Contains)
		current, exists := slicesx.Find(c.Pools, func(p IPAddressPool) bool {
			return sameObject(p.ObjectMeta, r.Pool.ObjectMeta)
		})
		if exists {
			r.Pool.Labels = current.Labels
			ref := object.Ref(GroupVersion.String(), "IPAddressPool", &current)
			note := fmt.Sprintf("Addresses that were removed from this pool are still in use by Services, "+
				"which keep them: %v", stranded)
			warnings = append(warnings, object.Warning{Ref: ref, Reason: ReasonOutsidePool, Note: note})
		}
		// Advertisements are often deleted along with their pool, which must not withdraw the VIPs.
		if ads := c.advertisementsFor(r.Pool); exists || len(ads) > 0 {
			r.Advertisements = ads
		}
		c.Retired = append(c.Retired, r)
	}
	return warnings
}

func (c *Config) advertisementsFor(p IPAddressPool) []L2Advertisement {
	return slicesx.Filter(c.Advertisements, func(a L2Advertisement) bool { return a.selects(p) })
}

// Resolve converts the configuration to pools: first one for each element of c.Pools, then the
// retired ones. nodes is keyed by member name.
func (c *Config) Resolve(namespaces []*corev1.Namespace, nodes map[string]*corev1.Node) List {
	// The objects were validated when they were accepted, so the errors are ignored here.
	convert := func(specs []IPAddressPool, ads []L2Advertisement) []*Pool {
		out := slicesx.Map(specs, func(p IPAddressPool) *Pool {
			parsed, _ := p.toPool(namespaces)
			return parsed
		})
		for _, a := range ads {
			_ = a.applyToPools(specs, out, nodes)
		}
		return out
	}
	out := convert(c.Pools, c.Advertisements)
	for _, r := range c.Retired {
		p := convert([]IPAddressPool{r.Pool}, r.Advertisements)[0]
		p.Retired = true
		out = append(out, p)
	}
	return out
}
