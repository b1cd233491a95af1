package config

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestWiderPrefixes(t *testing.T) {
	for name, tt := range map[string]struct {
		group string
		host  []string
		want  int
	}{
		"same length":      {"addresses: [10.0.0.200/24]", []string{"10.0.0.1/24"}, 0},
		"wider":            {"addresses: [10.0.0.200/16, 10.0.0.201/16]", []string{"10.0.0.1/24"}, 1},
		"wider, IPv6":      {"addresses: [2001:db8::200/48]", []string{"2001:db8::1/64"}, 1},
		"already held":     {"addresses: [10.0.0.200/16, 10.0.0.201/16]", []string{"10.0.0.1/24", "10.0.0.201/16"}, 1},
		"host has both":    {"addresses: [10.0.0.200/16]", []string{"10.0.0.1/24", "10.0.9.1/16"}, 0},
		"outside the host": {"addresses: [10.0.5.200/16]", []string{"10.0.0.1/24"}, 0},
		"noprefixroute":    {"addresses: [{address: 10.0.0.200/16, noprefixroute: true}]", []string{"10.0.0.1/24"}, 0},
		"with the route": {
			"addresses: [10.0.0.200/16], routes: [{to: 10.0.0.0/16, interface: eth0}]", []string{"10.0.0.1/24"}, 0,
		},
	} {
		text := "election: vrrp\nnode: n1\nvips: {web: {interface: eth0, vrrp: {id: 51}, " + tt.group + "}}\n"
		cfg := must.Get(Parse(name, []byte(text)))(t)
		eth0 := Link{Name: "eth0"}
		for _, a := range tt.host {
			eth0.Addresses = append(eth0.Addresses, LinkAddress{Prefix: netip.MustParsePrefix(a), Permanent: true})
		}
		if got := WiderPrefixes(cfg.Document, []Link{eth0}); len(got) != tt.want {
			t.Errorf("%s: WiderPrefixes() = %v, want %d warnings", name, got, tt.want)
		}
	}
}
