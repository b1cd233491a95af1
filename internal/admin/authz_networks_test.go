package admin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
)

func TestCheckVIPNetworks(t *testing.T) {
	// Root has added one VIP with a route and two without, all outside the subnets of the hosts.
	existing := mustParse(t, `vips:
  routed: {addresses: [10.5.0.1/24], interface: eth0}
  single: {addresses: [192.0.2.1/32], interface: eth0}
  bare: {addresses: [{address: 198.51.100.1/24, noprefixroute: true}], interface: eth0}`)
	own := []string{"10.0.0.1/24", "2001:db8::1/64", "fe80::1/64"}
	hosts := map[string][]config.Link{
		"a standby": {linkWithAddresses("eth0", own...)},
		"the owner": {linkWithAddresses("eth0", append(own, "10.5.0.1/24", "192.0.2.1/32", "198.51.100.1/24")...)},
	}
	for group, allowed := range map[string]bool{
		// New VIPs in known networks.
		"addresses: [10.0.0.9/32]":                                 true,
		"addresses: [10.0.0.9/32], announce: bgp":                  true,
		"addresses: [10.5.0.9/32], interface: eth1":                true,
		"addresses: [{address: 10.0.0.9/24, noprefixroute: true}]": true,
		`addresses: ["2001:db8::9/128"]`:                           true,
		`addresses: ["fe80::9/64"], interface: eth0`:               true,
		`addresses: ["fe80::9/128"], interface: eth1`:              true,
		// New VIPs elsewhere.
		"addresses: [203.0.113.9/32], interface: eth0":                false,
		"addresses: [203.0.113.9/32], announce: bgp":                  false,
		"addresses: [{address: 203.0.113.9/24, noprefixroute: true}]": false,
		"addresses: [{address: 10.0.0.9/8, noprefixroute: true}]":     false,
		`addresses: ["2001:db8:1::9/128"], interface: eth0`:           false,
		"addresses: [169.254.7.7/32], interface: eth0":                false,
		// Existing VIPs in a group with another name.
		"addresses: [192.0.2.1/32], interface: eth1":                                    true,
		"addresses: [192.0.2.1/32], announce: bgp":                                      true,
		"addresses: [{address: 198.51.100.1/24, noprefixroute: true}], interface: eth1": true,
		"addresses: [198.51.100.1/32], interface: eth0":                                 true,
		// A VIP without a route opens no network.
		"addresses: [192.0.2.2/32], interface: eth0":                   false,
		"addresses: [192.0.2.1/24], interface: eth0":                   false,
		"addresses: [198.51.100.2/32], interface: eth0":                false,
		"addresses: [198.51.100.2/24], interface: eth0":                false,
		"addresses: [198.51.100.1/24], interface: eth0":                false,
		"addresses: [{address: 198.51.100.1/16, noprefixroute: true}]": false,
		"addresses: [{address: 198.51.100.1/30, noprefixroute: true}]": false,
	} {
		doc := mustParse(t, "vips: {web: {"+group+"}}")
		for host, links := range hosts {
			err := checkVIPNetworks(existing, doc, links, "operator")
			if (err == nil) != allowed {
				t.Errorf("applying {%s} on %s = %v, want allowed: %t", group, host, err, allowed)
			}
			if err != nil && !strings.HasSuffix(err.Error(), "apply it as root") {
				t.Errorf("applying {%s} on %s = %v, want the advice to apply it as root", group, host, err)
			}
		}
		if err := checkVIPNetworks(doc, doc, nil, "operator"); err != nil {
			t.Errorf("keeping {%s} on a host without its interface = %v, want no error", group, err)
		}
	}
}

func TestWitnessOpensOnlySharedNetworks(t *testing.T) {
	witness := []config.Link{linkWithAddresses("eth0", "10.0.0.3/24", "172.16.0.3/24", "fe80::3/64")}
	links := sharedWithMembers(witness, []api.NodeSubnets{
		{Node: "n1", Interfaces: map[string][]netip.Prefix{"ens3": {netip.MustParsePrefix("10.0.0.0/24")}}},
	})
	before := mustParse(t, "vips: {web: {addresses: [10.5.0.1/24]}}")
	for vip, allowed := range map[string]bool{
		"10.0.0.9/24":   true,
		"10.0.0.9/32":   true,
		"10.5.0.9/32":   true,
		"fe80::9/64":    true,
		"172.16.0.9/24": false,
		"172.16.0.9/32": false,
	} {
		after := mustParse(t, `vips: {new: {addresses: ["`+vip+`"], interface: eth0}}`)
		if err := checkVIPNetworks(before, after, links, "operator"); (err == nil) != allowed {
			t.Errorf("adding %s on a witness = %v, want allowed: %t", vip, err, allowed)
		}
	}
}
