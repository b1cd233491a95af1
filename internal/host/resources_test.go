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
		failing []netip.Addr
		done    []netip.Addr
	}{
		{"no address fails", nil, []netip.Addr{a, b, c}},
		{"the first address fails", []netip.Addr{a}, []netip.Addr{b, c}},
		{"the second address fails", []netip.Addr{b}, []netip.Addr{a, c}},
		{"two addresses fail", []netip.Addr{a, c}, []netip.Addr{b}},
		{"all addresses fail", []netip.Addr{a, b, c}, nil},
	} {
		var done []netip.Addr
		err := applyWithFallback([]netip.Addr{a, b, c}, func(addrs []netip.Addr) error {
			for _, addr := range addrs { // like the fence, it stops at the first address that it cannot write
				if slices.Contains(tt.failing, addr) {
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
			t.Errorf("%s: applyWithFallback applied the operation to %v, want %v", tt.name, done, tt.done)
		}
		for _, addr := range tt.failing {
			if err == nil || !strings.Contains(err.Error(), addr.String()) {
				t.Errorf("%s: applyWithFallback = %v, want an error that names %v", tt.name, err, addr)
			}
		}
		if len(tt.failing) == 0 && err != nil {
			t.Errorf("%s: applyWithFallback = %v, want no error", tt.name, err)
		}
	}
}
