package host

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// If an operation fails for the whole batch, it must be applied to every address for which it can
// succeed, and the error must name the others. One fence entry that cannot be closed must not leave
// the rest open.
func TestApplyWithFallback(t *testing.T) {
	a := netip.MustParseAddr("10.0.0.1")
	b := netip.MustParseAddr("10.0.0.2")
	c := netip.MustParseAddr("10.0.0.3")
	for _, tt := range []struct {
		name    string
		refused []netip.Addr
		done    []netip.Addr
	}{
		{"none is refused", nil, []netip.Addr{a, b, c}},
		{"the first is refused", []netip.Addr{a}, []netip.Addr{b, c}},
		{"one in the middle is refused", []netip.Addr{b}, []netip.Addr{a, c}},
		{"two are refused", []netip.Addr{a, c}, []netip.Addr{b}},
		{"all are refused", []netip.Addr{a, b, c}, nil},
	} {
		var done []netip.Addr
		err := applyWithFallback([]netip.Addr{a, b, c}, func(addrs []netip.Addr) error {
			for _, addr := range addrs { // like the fence, it stops at the first address that it cannot write
				if slices.Contains(tt.refused, addr) {
					return errors.New("cannot write " + addr.String())
				}
				if !slices.Contains(done, addr) {
					done = append(done, addr)
				}
			}
			return nil
		})
		slices.SortFunc(done, netip.Addr.Compare)
		if !slices.Equal(done, tt.done) {
			t.Errorf("%s: done for %v, want %v", tt.name, done, tt.done)
		}
		for _, addr := range tt.refused {
			if err == nil || !strings.Contains(err.Error(), addr.String()) {
				t.Errorf("%s: the error is %v, want it to name %v", tt.name, err, addr)
			}
		}
		if len(tt.refused) == 0 && err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}
