package fsm

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func withVRRP(change func(*Group)) Document {
	g := Group{
		Name:      "web",
		Placement: PlacementLeader,
		Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
		VRRP: VRRP{
			ID:        51,
			Version:   3,
			Priority:  254,
			Interval:  time.Second,
			Checksum:  ChecksumAuto,
			Outranked: OutrankedYield,
		},
	}
	change(&g)
	return Document{MaxHold: time.Second, Groups: []Group{g}}
}

func TestCheckVRRP(t *testing.T) {
	v6 := netip.MustParsePrefix("2001:db8::200/64")
	peer := func(a string, lo, hi uint8) UnicastPeer { return UnicastPeer{netip.MustParseAddr(a), lo, hi} }
	for name, tt := range map[string]struct {
		change func(*Group)
		want   string // substring of the error; empty if the configuration is valid
	}{
		"valid":      {func(*Group) {}, ""},
		"no adverts": {func(g *Group) { g.VRRP = VRRP{} }, ""},
		"both families": {func(g *Group) {
			g.Addresses = append(g.Addresses, v6)
			g.VRRP.AlsoV2 = true
			g.VRRP.Password = "8 bytes!"
		}, ""},
		"version 2":        {func(g *Group) { g.VRRP.Version = 2; g.VRRP.Interval = 255 * time.Second }, ""},
		"longest interval": {func(g *Group) { g.VRRP.Interval = 40950 * time.Millisecond }, ""},
		"unicast": {func(g *Group) {
			g.VRRP.Unicast = []UnicastPeer{peer("10.0.0.2", 255, 255), peer("fe80::2", 1, 255)}
		}, ""},
		"virtual MAC": {func(g *Group) { g.VMAC = true }, ""},
		"version 4":   {func(g *Group) { g.VRRP.Version = 4 }, "vips.web.vrrp.version: is not a valid value"},
		"no version":  {func(g *Group) { g.VRRP.Version = 0 }, "vips.web.vrrp.version: is not a valid value"},
		"AlsoV2 with version 2": {func(g *Group) {
			g.VRRP.Version = 2
			g.VRRP.AlsoV2 = true
		}, "vips.web.vrrp.version: must be 3 if version 2 adverts are sent as well"},
		"IPv6 with version 2": {func(g *Group) { g.VRRP.Version = 2; g.Addresses = append(g.Addresses, v6) },
			"vips.web.vrrp.version: version 2 does not support the group's IPv6 addresses"},
		"priority 0":       {func(g *Group) { g.VRRP.Priority = 0 }, "vips.web.vrrp.priority: is not a valid value"},
		"no checksum":      {func(g *Group) { g.VRRP.Checksum = 0 }, "vips.web.vrrp.checksum: is not a valid value"},
		"unknown checksum": {func(g *Group) { g.VRRP.Checksum = 4 }, "vips.web.vrrp.checksum: is not a valid value"},
		"no policy":        {func(g *Group) { g.VRRP.Outranked = 0 }, "vips.web.vrrp.outranked: is not a valid value"},
		"long password": {func(g *Group) {
			g.VRRP.Version = 2
			g.VRRP.Password = "nine bytes"
		}, "at most 8"},
		"password with version 3": {func(g *Group) { g.VRRP.Password = "secret" },
			"vips.web.vrrp.password: version 3 has no authentication (RFC 9568,"},
		"interval not in centiseconds": {func(g *Group) { g.VRRP.Interval = 1005 * time.Millisecond },
			"vips.web.vrrp.interval: must be 10ms to 40.95s in whole 10ms"},
		"no interval": {func(g *Group) { g.VRRP.Interval = 0 },
			"vips.web.vrrp.interval: must be 10ms to 40.95s in whole 10ms"},
		"interval too long": {func(g *Group) { g.VRRP.Interval = 40960 * time.Millisecond },
			"vips.web.vrrp.interval: must be 10ms to 40.95s in whole 10ms"},
		"fractional interval with version 2": {func(g *Group) {
			g.VRRP.Version = 2
			g.VRRP.Interval = 1500 * time.Millisecond
		}, "vips.web.vrrp.interval: must be 1s to 4m15s in whole seconds with"},
		"peer without address": {func(g *Group) { g.VRRP.Unicast = []UnicastPeer{{MinTTL: 1, MaxTTL: 255}} },
			"vips.web.vrrp.unicast[0].address: must be a unicast address"},
		"multicast peer": {func(g *Group) { g.VRRP.Unicast = []UnicastPeer{peer("224.0.0.18", 1, 255)} },
			"vips.web.vrrp.unicast[0].address: must be a unicast address"},
		"peer twice": {func(g *Group) {
			g.VRRP.Unicast = []UnicastPeer{peer("10.0.0.2", 1, 2), peer("10.0.0.2", 1, 2)}
		}, "vips.web.vrrp.unicast[1].address: duplicate peer, first at"},
		"no TTL": {func(g *Group) { g.VRRP.Unicast = []UnicastPeer{peer("10.0.0.2", 0, 255)} },
			"vips.web.vrrp.unicast[0].min_ttl: must be at least 1"},
		"TTL range reversed": {func(g *Group) { g.VRRP.Unicast = []UnicastPeer{peer("10.0.0.2", 255, 254)} },
			"vips.web.vrrp.unicast[0].min_ttl: must not exceed max_ttl"},
		"peer of other family": {func(g *Group) { g.VRRP.Unicast = []UnicastPeer{peer("fe80::2", 255, 255)} },
			"vips.web.vrrp.unicast: has no peer in the address family of 10.0.0.200, so no router would receive its adverts"},
		"virtual MAC without ID": {func(g *Group) {
			g.VMAC = true
			g.VRRP = VRRP{}
		}, "vips.web.vmac: requires vrrp.id, from which the virtual MAC address is derived (RFC 9568, section 7.3)"},
	} {
		err := withVRRP(tt.change).Check()
		switch {
		case tt.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case tt.want != "" && (!errors.Is(err, ErrBadDocument) || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: Check() = %v, want ErrBadDocument that contains %q", name, err, tt.want)
		}
	}
}

// TestSameReachOfVirtualMAC checks that changing the virtual MAC interface requires a new epoch.
func TestSameReachOfVirtualMAC(t *testing.T) {
	g := withVRRP(func(*Group) {}).Groups[0]
	for name, tt := range map[string]struct {
		was, is func(*Group)
		want    bool
	}{
		"vmac enabled": {func(*Group) {}, func(g *Group) { g.VMAC = true }, false},
		"ID changed with vmac": {func(g *Group) { g.VMAC = true }, func(g *Group) {
			g.VMAC = true
			g.VRRP.ID = 52
		}, false},
		"ID changed without vmac": {func(*Group) {}, func(g *Group) { g.VRRP.ID = 52 }, true},
		"priority changed with vmac": {func(g *Group) { g.VMAC = true }, func(g *Group) {
			g.VMAC = true
			g.VRRP.Priority = 1
		}, true},
	} {
		was := g
		is := g
		tt.was(&was)
		tt.is(&is)
		if got := SameVIPConfig(was, is); got != tt.want {
			t.Errorf("%s: SameVIPConfig() = %v, want %v", name, got, tt.want)
		}
	}
}

func TestVRRPEnumStrings(t *testing.T) {
	for got, want := range map[string]string{
		ChecksumAuto.String():         "auto",
		ChecksumPseudoHeader.String(): "pseudo-header",
		ChecksumPlain.String():        "plain",
		Checksum(9).String():          "checksum(9)",
		OutrankedYield.String():       "yield",
		OutrankedHold.String():        "hold",
		OutrankedPolicy(0).String():   "outranked(0)",
	} {
		if got != want {
			t.Errorf("String() = %q, want %q", got, want)
		}
	}
}
