package admin

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

func TestRouterWarnings(t *testing.T) {
	added := netip.MustParsePrefix("10.0.0.201/24")
	addVIP := func(g *fsm.Group) { g.Addresses = append(g.Addresses, added) }
	for name, tt := range map[string]struct {
		change func(*fsm.Group)
		want   string // the start of the only warning
	}{
		"added VIP": {addVIP, "web: the adverts change (address list)."},
		"added VIP that is not advertised": {func(g *fsm.Group) {
			addVIP(g)
			g.Specs = map[netip.Addr]fsm.AddressSpec{added.Addr(): {Unadvertised: true}}
		}, ""},
		"priority":      {func(g *fsm.Group) { g.VRRP.Priority = 50 }, ""},
		"name and id":   {func(g *fsm.Group) { g.Name, g.VRRP.ID = "www", 52 }, "www: the adverts change (id)."},
		"interface":     {func(g *fsm.Group) { g.VRRP.Interface = "eth1" }, "web: the adverts change (interface)."},
		"interval":      {func(g *fsm.Group) { g.VRRP.Interval *= 2 }, "web: the adverts change (interval)."},
		"password":      {func(g *fsm.Group) { g.VRRP.Password = "x" }, "web: the adverts change (password)."},
		"version 3":     {func(g *fsm.Group) { g.VRRP.Version = 3 }, "web: the adverts change (version)."},
		"both versions": {func(g *fsm.Group) { g.VRRP.Version, g.VRRP.AlsoV2 = 3, true }, ""},
		"unicast": {func(g *fsm.Group) {
			g.VRRP.Unicast = []fsm.UnicastPeer{{Addr: netip.MustParseAddr("10.0.0.9")}}
		}, "web: the adverts change (unicast)."},
		"no vrrp": {func(g *fsm.Group) { g.VRRP = fsm.VRRP{} }, "web: the adverts stop."},
	} {
		before := fsm.Group{
			Name:      "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
			VRRP:      fsm.VRRP{ID: 51, Version: 2, Priority: 254, Interval: time.Second},
		}
		after := before
		tt.change(&after)
		got := routerWarnings(&fsm.Document{Groups: []fsm.Group{before}}, &fsm.Document{Groups: []fsm.Group{after}})
		if sentence, _, _ := strings.Cut(strings.Join(got, "\n"), " If "); sentence != tt.want {
			t.Errorf("%s: warnings = %q, want %q as the first sentence", name, got, tt.want)
		}
	}
}
