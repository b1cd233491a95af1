package config

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// link returns an interface with the given addresses. An address with the suffix " left" has a
// lifetime, like one that a daemon left behind; all others are permanent.
func link(name string, addrs ...string) Link {
	l := Link{Name: name, Loopback: name == "lo"}
	for _, a := range addrs {
		prefix, temporary := strings.CutSuffix(a, " left")
		l.Addresses = append(l.Addresses, LinkAddress{Prefix: netip.MustParsePrefix(prefix), Permanent: !temporary})
	}
	return l
}

func macvlan(l Link, parent string) Link {
	l.MacvlanParent = parent
	return l
}

func TestInterfacesFor(t *testing.T) {
	links := []Link{
		link("lo", "127.0.0.1/8", "10.7.0.1/16"),
		link("eth0", "10.0.0.1/8", "192.0.2.1/32"),
		link("eth1", "10.1.0.1/16", "2001:db8::1/64"),
		link("eth2", "10.1.0.2/16", "10.9.9.9/24 left"),
	}
	tests := []struct{ addr, want string }{
		{"10.2.0.200", "eth0"},
		{"10.1.0.200", "eth1 eth2"}, // the longest prefix is on two interfaces
		{"2001:db8::200", "eth1"},
		{"10.7.0.9", "eth0"},    // the loopback interface's subnet does not count
		{"10.9.9.9", "eth0"},    // nor does the subnet that the leftover VIP added
		{"192.0.2.1", ""},       // nor does a single-address subnet
		{"198.51.100.1", ""},    // in no subnet
		{"2001:db8:1::200", ""}, // in no subnet
	}
	for _, tt := range tests {
		if got := strings.Join(InterfacesFor(netip.MustParseAddr(tt.addr), links), " "); got != tt.want {
			t.Errorf("InterfacesFor(%s) = %q, want %q", tt.addr, got, tt.want)
		}
	}
}

func TestCheckHost(t *testing.T) {
	base := []Link{link("lo", "127.0.0.1/8", "::1/128"), link("eth0", "10.0.0.1/24", "fe80::1/64"),
		link("eth1", "10.1.0.1/24", "2001:db8::1/64")}
	with := func(l ...Link) []Link { return append(append([]Link{}, base...), l...) }
	tests := []struct {
		name, top, vips string
		links           []Link
		want            string // a substring of the errors, one per line; empty for success
	}{
		{name: "valid", vips: "web: {addresses: [10.0.0.200/24, 2001:db8::200/64], vrrp: {id: 51}}", links: base},
		{name: "permanent VIP", vips: "web: {addresses: [{address: 10.0.0.200/24, permanent: true}]}", links: base},
		{
			name:  "permanent VIP without the BPF fence",
			top:   "fence: lifetime\n",
			vips:  "web: {addresses: [{address: 10.0.0.200/24, permanent: true}]}",
			links: base,
			want:  "cannot be permanent on a node with fence: lifetime",
		},
		{name: "explicit interface", vips: "web: {addresses: [172.16.0.200/24], interface: eth1}", links: base},
		{
			name:  "VIP left by a previous run",
			vips:  "web: {addresses: [10.0.0.200/24]}",
			links: with(link("eth2", "10.0.0.200/24 left")),
		},
		{
			name:  "VIP of a running daemon on another interface",
			vips:  "web: {addresses: [10.0.0.200/24]}\n  db: {addresses: [10.0.0.201/24], interface: eth1}",
			links: with(link("eth1", "10.0.0.201/24 left")),
		},
		{
			name:  "DHCP address in the same subnet on another interface",
			vips:  "web: {addresses: [10.0.0.200/24]}",
			links: with(link("eth1", "10.0.0.9/24 left")),
			want:  "matches the subnets of eth0 and eth1",
		},
		{
			name:  "outside every network",
			vips:  "web: {addresses: [172.16.0.200/24]}",
			links: base,
			want: "q.yaml:6:21: vips.web.addresses[172.16.0.200]: is not in any subnet of this host (10.0.0.0/24 on " +
				"eth0, fe80::/64 on eth0, 10.1.0.0/24 on eth1, 2001:db8::/64 on eth1), got 172.16.0.200/24; " +
				"set interface to the one that faces the clients (eth0, eth1), or correct the address",
		},
		{
			name:  "no such interface",
			vips:  "web: {addresses: [10.0.0.200/24], interface: eth9}",
			links: base,
			want: "q.yaml:6:48: vips.web.interface: no such interface on this host, got eth9; use one of eth0, " +
				"eth1, or omit the key if the interface names differ between nodes",
		},
		{
			name:  "node address of another host",
			top:   "address: 10.0.0.2:7950\n",
			vips:  "web: {addresses: [10.0.0.200/24]}",
			links: base,
			want: "q.yaml:4:10: address: is not an address of this host, got 10.0.0.2; " +
				"set address to this host's entry in peers; its addresses are 10.0.0.1, fe80::1, 10.1.0.1, 2001:db8::1",
		},
		{
			name:  "address of the host itself",
			vips:  "web: {addresses: [10.1.0.1/24]}",
			links: base,
			want: "q.yaml:6:21: vips.web.addresses[10.1.0.1]: is statically configured on this host, " +
				"on interface eth1, got 10.1.0.1/24; give the group an address that is not configured on any host, " +
				"or remove it with: ip address del 10.1.0.1/24 dev eth1",
		},
		{
			name: "same VRRP id on the same resolved interface",
			vips: "web: {addresses: [10.0.0.200/24], vrrp: {id: 51}}\n" +
				"  db: {addresses: [10.9.0.200/24], interface: eth0, vrrp: {id: 51}}",
			links: base,
			want: "q.yaml:7:64: vips.db.vrrp.id: VRRP id 51 is already used on interface eth0 by group web; " +
				"give each group its own id, or merge the two groups",
		},
		{
			name:  "a virtual MAC address above a macvlan",
			vips:  "web: {addresses: [10.7.0.200/24, 10.7.0.201/24], vrrp: {id: 51}, vmac: true}",
			links: with(macvlan(link("mv0", "10.7.0.1/24"), "eth1")),
			want: "vips.web.vmac: needs a macvlan interface on top of mv0, " +
				"which is itself a macvlan and cannot have one; remove vmac, or set interface: " +
				"eth1 (the parent interface, which needs a host address for VRRP)",
		},
		{
			name:  "a virtual MAC address in a container",
			vips:  "web: {addresses: [10.7.0.200/24], vrrp: {id: 51}, vmac: true}",
			links: with(macvlan(link("mv0", "10.7.0.1/24"), "?")),
			want:  "cannot have one; remove vmac",
		},
		{
			name:  "a macvlan without a virtual MAC address",
			vips:  "web: {addresses: [10.7.0.200/24]}",
			links: with(macvlan(link("mv0", "10.7.0.1/24"), "eth1")),
		},
		{
			name:  "one VRRP id on two interfaces in one family",
			vips:  "web: {addresses: [10.0.0.200/24, 10.1.0.200/24], vrrp: {id: 51}}",
			links: base,
			want:  "is on interface eth1, but other VIPs of the group are on eth0",
		},
		{
			name:  "tracked interfaces",
			vips:  "web: {addresses: [10.0.0.200/24], track_interfaces: [eth1, {name: eth0, weight: -5}]}",
			links: base,
		},
		{
			name: "missing tracked interfaces",
			vips: "web: {addresses: [10.0.0.200/24], interface: eth9, track_interfaces: [eth1, {name: eth8, " +
				"weight: -5}, eth7]}",
			links: base,
			want: "q.yaml:6:48: vips.web.interface: no such interface on this host, got eth9; use one of eth0, " +
				"eth1, or omit the key if the interface names differ between nodes\n" +
				"q.yaml:6:86: vips.web.track_interfaces[eth8]: no such interface on this host, got eth8; " +
				"use one of eth0, eth1, or remove it: a missing interface counts as down\n" +
				"q.yaml:6:105: vips.web.track_interfaces[eth7]: no such interface on this host, got eth7; " +
				"use one of eth0, eth1, or remove it: a missing interface counts as down",
		},
		{
			name: "alternative interface name",
			vips: "web: {addresses: [172.16.0.200/24], interface: enp9s0, track_interfaces: [enp9s0], vrrp: {id: 51}}\n" +
				"  db: {addresses: [172.16.0.201/24], interface: eth2, vrrp: {id: 51}}",
			links: with(Link{Name: "eth2", AltNames: []string{"enp9s0"}}),
			want:  "VRRP id 51 is already used on interface eth2 by group web",
		},
		{name: "two interfaces without VRRP", vips: "web: {addresses: [10.0.0.200/24, 10.1.0.200/24]}", links: base},
		{
			name:  "a witness needs no interface",
			top:   "role: witness\n",
			vips:  "web: {addresses: [172.16.0.200/24], interface: eth9}",
			links: base,
		},
		{
			name:  "priority 0 on this host",
			vips:  "web: {addresses: [172.16.0.200/24], interface: eth9, priority: {n1: 0}}",
			links: base,
		},
		{
			name:  "priority 0 on a host that has the VIP statically",
			vips:  "web: {addresses: [10.1.0.1/24], priority: {n1: 0}}",
			links: base,
			want:  "is statically configured on this host, on interface",
		},
		{
			name:  "no network at all",
			vips:  "web: {addresses: [172.16.0.200/24]}",
			links: []Link{link("lo", "10.0.0.1/32")},
			want:  "is not in any subnet of this host (none)",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			text := "cluster: prod\npeers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\nkey_file: /k\n" +
				cmp.Or(tt.top, "node: n1\n") + "vips:\n  " + tt.vips + "\n"
			cfg, err := testHost().Parse("q.yaml", []byte(text))
			must.Do(t, err)
			err = CheckHost(cfg, tt.links)
			if tt.want == "" {
				if err != nil {
					t.Fatalf("CheckHost() = %v, want nil", err)
				}
				return
			}
			if err == nil || !strings.Contains(errorLines(err), tt.want) {
				t.Fatalf("CheckHost() =\n%v\nwant an error containing\n%s", err, tt.want)
			}
		})
	}
}

// TestCheckNode checks the conditions that prevent the daemon from starting: a statically
// configured VIP, or a node address that the host does not have. A problem that affects only one
// group must not prevent the start.
func TestCheckNode(t *testing.T) {
	parse := func(address, more string) *Config {
		t.Helper()
		text := "cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\n" +
			"peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\nkey_file: /k\n" + more +
			"vips:\n  web: {addresses: [" + address + "]}\n  db: {addresses: [10.9.0.200/24], interface: card1}\n"
		return must.Get(testHost().Parse("q.yaml", []byte(text)))(t)
	}
	links := []Link{link("lo", "127.0.0.1/8"), link("eth0", "10.0.0.1/24", "10.0.0.7/24")}
	realServer := []Link{link("lo", "10.0.0.9/32"), link("eth0", "10.0.0.1/24")}
	answersARP := []Link{realServer[0], realServer[1]}
	answersARP[0].AnswersARP = true
	const speaksFor = "speaks_for: [web]\n"
	tests := map[string]struct {
		vip, file string
		links     []Link
		want      string
	}{
		"missing interface": {"10.0.0.200/24", "", links, ""},
		"statically configured VIP": {"10.0.0.7/24", speaksFor, links,
			"is statically configured on this host, on interface"},
		"VIP on loopback": {"10.0.0.9/24", "", answersARP,
			"add web to speaks_for if this host is a real server"},
		"real server":                    {"10.0.0.9/24", speaksFor, realServer, ""},
		"real server without speaks_for": {"10.0.0.9/24", "", realServer, ""},
		"real server that answers ARP":   {"10.0.0.9/24", speaksFor, answersARP, "arp_ignore=1"},
		"missing node address":           {"10.0.0.200/24", "", links[:1], "is not an address of this host"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			cfg := parse(tt.vip, tt.file)
			if err := CheckNode(cfg, tt.links); tt.want == "" && err != nil ||
				tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("CheckNode() = %v, want an error containing %q (empty means success)", err, tt.want)
			}
			groupErrs := CheckGroups(cfg, tt.links).Error()
			if !strings.Contains(groupErrs, "card1") || tt.want != "" && strings.Contains(groupErrs, tt.want) {
				t.Errorf("CheckGroups() = %s, want it to report the missing interface card1 and not to repeat CheckNode's error",
					groupErrs)
			}
		})
	}
}

func TestCheckHostLoopbackCluster(t *testing.T) {
	cfg := must.Get(testHost().Parse("q.yaml",
		[]byte("cluster: c\naddress: 127.0.0.2:7950\npeers: [127.0.0.1:7950, 127.0.0.2:7950, 127.0.0.3:7950]\n"+
			"key_file: /k\nvips: {web: {addresses: [10.0.0.200/24], interface: eth0}}\n")))(t)
	if err := CheckHost(cfg, []Link{link("lo", "127.0.0.1/8"), link("eth0")}); err != nil {
		t.Errorf("CheckHost(cluster on loopback addresses) = %v, want nil", err)
	}
}

// TestWorstFailover checks the example in docs/maintainers/lease.md, section 4.
func TestWorstFailover(t *testing.T) {
	if got, want := WorstFailover(250*time.Millisecond, 5*time.Millisecond), 857550*time.Microsecond; got != want {
		t.Errorf("WorstFailover(250ms, 5ms) = %s, want %s", got, want)
	}
}

func TestFenceKindString(t *testing.T) {
	for k, want := range map[FenceKind]string{BPF: "bpf", Lifetime: "lifetime", 0: "fence(0)"} {
		if k.String() != want {
			t.Errorf("FenceKind(%d).String() = %q, want %q", k, k.String(), want)
		}
	}
	if r := fsm.Witness.String(); r != "witness" {
		t.Errorf("fsm.Witness.String() = %q, want \"witness\", the spelling in the file", r)
	}
}

// TestRouteConflictsWithHost checks that CheckDocument reports routes and rules that the kernel
// would reject given the host's own. Otherwise the problem would only surface when the host becomes
// the owner.
func TestRouteConflictsWithHost(t *testing.T) {
	p := netip.MustParsePrefix
	eth0 := link("eth0", "10.0.0.1/24")
	eth0.RoutesKnown = true
	eth0.Routes = []fsm.Route{
		{To: p("10.0.0.0/24"), Table: 254},
		{To: p("10.8.0.0/16"), Table: 254}, // the prefix route of another group's VIP
		{To: p("10.7.0.0/16"), Table: 254},
		{To: p("0.0.0.0/0"), Via: netip.MustParseAddr("10.0.0.254"), Table: 254},
		{To: p("2001:db8::/32"), Via: netip.MustParseAddr("fe80::1"), Table: 254, Metric: 1024},
	}
	lo := link("lo", "127.0.0.1/8")
	lo.Rules = []fsm.Rule{{From: p("10.0.0.200/32"), Table: 7, Priority: 100}}
	for _, tt := range []struct{ group, want string }{
		{"routes: [{to: default, via: 10.0.0.254}]", "conflicts with an existing route on this host,"},
		{"routes: [{to: 10.0.0.0/24, interface: eth0, source: 10.0.0.200}]", ""},
		{"routes: [{to: 10.8.0.0/16, interface: eth0, source: 10.0.0.200}]", ""},
		{"routes: [{to: 10.7.0.0/16, interface: eth0}]", "conflicts with an existing route on this host,"},
		{"routes: [{to: default, via: 10.0.0.254, metric: 5}]", ""},
		{"routes: [{to: default, via: 10.0.0.254, table: 7}]", ""},
		{"routes: [{to: '2001:db8::/32', via: 'fe80::2', interface: eth0}]",
			"conflicts with an existing route on this host,"},
		{"routes: [{to: 192.0.2.0/24, via: 10.0.9.254, interface: eth0}]",
			"has a next hop outside this host's subnets on eth0"},
		{"routes: [{to: 192.0.2.0/24, via: 10.0.9.254, interface: eth0, onlink: true}]", ""},
		{"rules: [{from: 10.0.0.200/32, table: 7, priority: 100}]",
			"duplicates a rule that already exists on this host"},
		{"rules: [{from: 10.0.0.200/32, table: 7}]", ""},
	} {
		doc, locate, err := ParseDocumentWithPositions(t.Context(), "d.yaml",
			[]byte("vips:\n  web:\n    addresses: [10.0.0.200/16, '2001:db8::1/128']\n    interface: eth0\n    "+
				tt.group+"\n  db: {addresses: [10.8.0.200/16], interface: eth0}\n"))
		must.Do(t, err)
		got := ""
		for _, p := range CheckDocument(&Config{}, doc, []Link{lo, eth0}) {
			got += locate(p.Path) + ": " + p.String()
		}
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) ||
			got != "" && !strings.HasPrefix(got, "d.yaml:5:") {
			t.Errorf("CheckDocument(group with %s) = %q, want a problem at d.yaml:5 containing %q (empty means none)",
				tt.group, got, tt.want)
		}
	}
}
