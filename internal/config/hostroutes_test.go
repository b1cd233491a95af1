package config

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// TestStaticRouteToSubnet checks that a route of the host to a local subnet conflicts with a
// group's route unless it is the subnet's prefix route, as it does in kernel.Kernel.AddRoutes.
func TestStaticRouteToSubnet(t *testing.T) {
	hostSubnet := netip.MustParsePrefix("10.0.0.0/24")
	vipSubnet := netip.MustParsePrefix("10.8.0.0/16")
	const lo, eth0, eth1 = 0, 1, 2
	for _, tt := range []struct {
		name         string
		listedOn     int
		own          fsm.Route
		wantConflict bool
	}{
		{"prefix route of the host", eth0, fsm.Route{Interface: "eth0", To: hostSubnet, Metric: 100}, false},
		{"prefix route of a VIP", eth0, fsm.Route{Interface: "eth0", To: vipSubnet}, false},
		{"prefix route on a virtual MAC interface", lo, fsm.Route{Interface: "virtual", To: vipSubnet}, false},
		{"next hop", eth0, fsm.Route{Interface: "eth0", To: hostSubnet, Via: netip.MustParseAddr("10.0.0.9")}, true},
		{"other table", eth0, fsm.Route{Interface: "eth0", To: hostSubnet, Table: 100}, true},
		{"other interface than the host's address", eth1, fsm.Route{Interface: "eth1", To: hostSubnet}, true},
		{"other interface than the VIP", eth1, fsm.Route{Interface: "eth1", To: vipSubnet}, true},
		{"blackhole", lo, fsm.Route{To: vipSubnet}, true},
	} {
		links := []Link{link("lo", "127.0.0.1/8"), link("eth0", "10.0.0.1/24"), link("eth1", "10.1.0.1/24")}
		links[tt.listedOn].Routes = []fsm.Route{tt.own}
		links[tt.listedOn].RoutesKnown = true
		r := fsm.Route{To: tt.own.To, Interface: "eth0", Table: tt.own.Table, Metric: tt.own.Metric}
		doc := fsm.Document{Groups: []fsm.Group{{
			Name:      "web",
			Interface: "eth0",
			Addresses: []netip.Prefix{netip.MustParsePrefix("10.8.0.200/16")},
			Routes:    []fsm.Route{r},
		}}}
		if got := CheckDocument(&Config{}, doc, links); (len(got) > 0) != tt.wantConflict {
			t.Errorf("%s: CheckDocument(route %v) = %v, want a conflict = %t", tt.name, r, got, tt.wantConflict)
		}
	}
}
