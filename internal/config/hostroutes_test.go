package config

import (
	"net/netip"
	"strings"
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

func TestHiddenRoutes(t *testing.T) {
	route := func(to string, metric uint32) fsm.Route {
		return fsm.Route{To: netip.MustParsePrefix(to), Interface: "eth0", Metric: metric}
	}
	const default4, default6, subnet4, subnet6 = "0.0.0.0/0", "::/0", "10.0.0.0/24", "2001:db8::/64"
	otherTable := route(default4, 0)
	otherTable.Table = 7
	for _, tt := range []struct {
		name       string
		own, group fsm.Route
		excluded   bool
		wantHint   string // empty for no warning
	}{
		{"lower metric", route(default4, 0), route(default4, 1), false, "the host's route a metric above 1,"},
		{"IPv6 default metric", route(default6, 100), route(default6, 0), false, "a metric above 1024,"},
		{"IPv4 subnet", route(subnet4, 0), route(subnet4, 5), false, "remove metric from the group's route"},
		{"IPv6 subnet", route(subnet6, 256), route(subnet6, 0), false, "the group's route a metric below 256"},
		{"higher metric", route(default4, 100), route(default4, 1), false, ""},
		{"same metric", route(subnet4, 0), route(subnet4, 0), false, ""},
		{"other network", route(subnet4, 0), route(default4, 1), false, ""},
		{"other table", otherTable, route(default4, 1), false, ""},
		{"never the owner", route(default4, 0), route(default4, 1), true, ""},
	} {
		eth0 := link("eth0", "10.0.0.1/24", "2001:db8::1/64")
		eth0.Routes = []fsm.Route{tt.own}
		g := fsm.Group{Name: "web", Routes: []fsm.Route{tt.group}}
		if tt.excluded {
			g.Priority = map[string]uint8{"n1": 0}
		}
		got := HiddenRoutes(&Config{Node: "n1"}, fsm.Document{Groups: []fsm.Group{g}}, []Link{eth0})
		switch {
		case tt.wantHint == "" && len(got) > 0:
			t.Errorf("%s: HiddenRoutes() = %v, want no warning", tt.name, got)
		case tt.wantHint != "" && (len(got) != 1 || !strings.Contains(got[0].Hint, tt.wantHint)):
			t.Errorf("%s: HiddenRoutes() = %v, want one warning with the hint %q", tt.name, got, tt.wantHint)
		}
	}
}
