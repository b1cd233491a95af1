package collect

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/arpfilter"
)

func TestLatePriorityChains(t *testing.T) {
	const set = `meta priority set "0:6"`
	h := nstest.New(t)
	h.Run(t, func() error { return arpfilter.New("abc123").Set([]netip.Addr{unusedAddr}, nil) })
	for _, tt := range []struct {
		family, hook, rule string
		want               []string
	}{
		{"arp", "output priority 10", set, nil},
		{"inet", "postrouting priority 1000", set, nil},
		{"inet", "output priority 2147483647", set, nil},
		{"netdev", "ingress device lo priority 0", set, nil},
		{"netdev", "egress device lo priority 0", `meta priority "0:6" counter`, nil},
		{"netdev", "egress device lo priority 0", set, []string{"netdev qos out"}},
		{"netdev", "egress device lo priority 0", "jump classes; }; chain classes { " + set,
			[]string{"netdev qos classes"}},
		{"bridge", "postrouting priority 0", set, []string{"bridge qos out"}},
		{"arp", "output priority 2147483647", set, []string{"arp qos out"}},
		{"ip6", "postrouting priority 2147483647", set, []string{"ip6 qos out"}},
	} {
		table := "table " + tt.family + " qos"
		ruleset := table + " { chain out { type filter hook " + tt.hook + "; " + tt.rule + "; }; }"
		h.NFT(t, ruleset)
		h.Run(t, func() error {
			if got := latePriorityChains(); !slices.Equal(got, tt.want) {
				t.Errorf("latePriorityChains() with %q = %q, want %q", ruleset, got, tt.want)
			}
			return nil
		})
		h.NFT(t, "delete "+table)
	}
}
