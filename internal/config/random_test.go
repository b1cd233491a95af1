package config

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomSlice[T any](r *rand.Rand, maxLen int, gen func(i int) T) []T {
	var out []T
	for i := range r.IntN(maxLen + 1) {
		out = append(out, gen(i))
	}
	return out
}

// ambiguousName returns a name that some YAML parsers read as another type. Consecutive values of i
// yield different names.
func ambiguousName(i int) string {
	names := []string{"web", "null", "true", "no", "0x1f", "12", "1e3", "y", "NaN", "_", "2001-12-14", "0b1", "Inf",
		"off"}
	return names[i%len(names)]
}

func randomText(r *rand.Rand) string {
	return pick(r, "plain", "", " led", "trailed ", "a: b", "# no comment", "'", `"`, `\`, "two\nlines", "\ttab", "ü☃",
		"null", "12", "true", "- x", "{a}", "[b", "*x", "&y", "%z", "@", "`", "!t", "|", ">", "?", "é́", "\u0085",
		"\u2028", "\x1b[31m", "~", "=", "<<", ",", strings.Repeat("long ", 200))
}

func randomArgv(r *rand.Rand) []string {
	if r.IntN(2) == 0 {
		return nil
	}
	return append([]string{"/usr/bin/" + pick(r, "true", "a b", "x:y", "#z", "ü")},
		randomSlice(r, 3, func(int) string { return randomText(r) })...)
}

func randomHooks(r *rand.Rand) fsm.Hooks {
	return fsm.Hooks{Active: randomArgv(r), Backup: randomArgv(r), Fault: randomArgv(r), Stop: randomArgv(r)}
}

func randomCheck(r *rand.Rand, name string) fsm.Check {
	k := fsm.Check{Name: name}
	match := pick(r, "", "^ok$", `\bup: \d+`, "[#'\"]", "a|b", " x ")
	switch r.IntN(8) {
	case 0:
		k.HTTP = &fsm.HTTPCheck{
			URL:       "http://127.0.0.1:8080/" + pick(r, "", "a?b=c#d", "{x}"),
			Host:      pick(r, "", "www.example.org", "a:81"),
			StatusMin: pick(r, 100, 200),
			StatusMax: pick(r, 200, 299, 599),
			Match:     match,
		}
	case 1:
		k.HTTP = &fsm.HTTPCheck{
			URL:       "https://[::1]/",
			StatusMin: 200,
			StatusMax: 299,
			Match:     match,
			CA:        pick(r, "", "/etc/ca.pem"),
		}
		k.HTTP.Insecure = k.HTTP.CA == "" && r.IntN(2) == 0
	case 2:
		k.TCP = pick(r, "127.0.0.1:1", "[::1]:65535", "db.example.org:5432", "[fe80::1%eth0]:80")
	case 3:
		k.ICMP = pick(r, "10.0.0.8", "fe80::8%eth0", "n1", "1.example.")
	case 4:
		k.Command = &fsm.CommandCheck{
			Argv: append([]string{"/bin/x"}, randomText(r)),
			User: pick(r, "", "nobody", "65534", "null"),
		}
	case 5:
		k.Process = pick(r, "nginx", "null", "12", "a: b", "(sd-pam)", " x ")
	case 6:
		k.File = &fsm.FileCheck{Path: "/run/" + pick(r, "x", "a b", "#", "ü"), Match: match}
	default:
		k.Systemd = pick(r, "nginx.service", "a@b.socket", `dev-x\x2dy.device`)
	}
	return k
}

func randomGroup(r *rand.Rand, name string, i int, checks []fsm.Check) fsm.Group {
	g := fsm.Group{
		Name:      name,
		Interface: pick(r, "", "eth0", "br-1", "null", "12", "vlan.7", "~"),
		Addresses: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(i), 9}), 24)},
		Placement: pick(r, fsm.PlacementLeader, fsm.PlacementPriority, fsm.PlacementSpread),
		Hooks:     randomHooks(r),
	}
	if r.IntN(2) == 0 {
		g.Addresses = append(g.Addresses,
			netip.PrefixFrom(netip.AddrFrom16([16]byte{0x20, 1, 0x0d, 0xb8, 14: byte(i), 15: 9}), 64))
	}
	if g.Placement != fsm.PlacementLeader {
		g.Preempt = pick(r, fsm.Preempt{}, fsm.Preempt{Yes: true}, fsm.Preempt{Yes: true, Delay: time.Hour},
			fsm.Preempt{Yes: true, Delay: 61 * time.Second})
	}
	for range r.IntN(4) {
		if g.Priority == nil {
			g.Priority = map[string]uint8{}
		}
		g.Priority[pick(r, "n1", "n2", "null", "true", "1e3", "12", "1.5", "a.b")] = pick(r, uint8(0), 100, 254)
	}
	for _, k := range checks {
		if r.IntN(2) == 0 {
			g.Checks = append(g.Checks, k.Name)
		}
	}
	g.TrackInterfaces = randomSlice(r, 3, func(i int) fsm.TrackedInterface {
		return fsm.TrackedInterface{Interface: fmt.Sprint(pick(r, "eth", "1", "~"), i)}
	})
	randomResources(r, &g)
	if r.IntN(2) == 0 {
		g.VRRP = randomVRRP(r, i, len(g.Addresses) == 2)
		g.VMAC = r.IntN(2) == 0
		if !g.VMAC {
			g.VRRP.Interface = pick(r, "", "eth3", "null")
		}
	}
	return g
}

func randomResources(r *rand.Rand, g *fsm.Group) {
	iface := g.Interface
	for _, p := range g.Addresses {
		s := fsm.AddressSpec{Interface: pick(r, "", "eth7", "null")} // randomizeSection sets other fields
		if s.Interface != "" {
			iface = s.Interface
		}
		if p.Addr().Is4() && iface != "" {
			s.Scope = pick(r, 0, fsm.ScopeSite, fsm.ScopeLink, fsm.ScopeHost)
			s.Label = pick(r, "", iface, iface+":x")
		}
		if s != (fsm.AddressSpec{}) && r.IntN(2) == 0 {
			if g.Specs == nil {
				g.Specs = map[netip.Addr]fsm.AddressSpec{}
			}
			g.Specs[p.Addr()] = s
		}
		iface = g.Interface
	}
	own := g.Addresses[0].Addr()
	third := own.As4()[2] // differs between groups
	g.Routes = randomSlice(r, 3, func(i int) fsm.Route {
		route := fsm.Route{
			To:        netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, third, byte(i)}), 32),
			Interface: pick(r, "eth0", "null"),
			Table:     pick(r, 0, uint32(1), 4294967295),
			Metric:    pick(r, 0, uint32(1), 4294967295),
			Source:    pick(r, netip.Addr{}, own),
		}
		if r.IntN(2) == 0 {
			route.Via = netip.AddrFrom4([4]byte{10, 0, third, 254})
			route.OnLink = r.IntN(2) == 0
			route.Interface = pick(r, route.Interface, "")
			route.OnLink = route.OnLink && route.Interface != ""
		}
		return route
	})
	g.Rules = randomSlice(r, 3, func(i int) fsm.Rule {
		return fsm.Rule{
			From:      netip.PrefixFrom(own, 32),
			To:        pick(r, netip.Prefix{}, netip.MustParsePrefix("198.51.100.0/24")),
			Interface: pick(r, "", "lo", "~"),
			Mark:      pick(r, 0, uint32(8)),
			Table:     pick(r, uint32(254), 100),
			Priority:  uint32(i),
		}
	})
}

func randomVRRP(r *rand.Rand, i int, v6 bool) fsm.VRRP {
	v := fsm.VRRP{
		ID:       uint8(1 + i),
		Version:  3,
		AlsoV2:   r.IntN(2) == 0,
		Priority: pick(r, uint8(1), 100, 254),
		Interval: pick(r, time.Second, 10*time.Millisecond, 40950*time.Millisecond),
		Checksum: pick(r, fsm.ChecksumAuto, fsm.ChecksumPseudoHeader, fsm.ChecksumPlain),
	}
	if !v6 && r.IntN(2) == 0 {
		v.Version = 2
		v.AlsoV2 = false
		v.Checksum = fsm.ChecksumAuto
		v.Interval = pick(r, time.Second, 255*time.Second)
	}
	if v.Version == 2 || v.AlsoV2 {
		v.Password = pick(r, "", "secret", "1234", "null", "a: b #", `'"\`, " x ")
	}
	if r.IntN(2) == 0 {
		v.Unicast = []fsm.UnicastPeer{
			{Addr: netip.MustParseAddr("10.0.0.2"), MinTTL: 1, MaxTTL: 255},
			{Addr: netip.MustParseAddr("10.0.0.3"), MinTTL: 255, MaxTTL: 255},
		}
		if v6 {
			v.Unicast = append(v.Unicast, fsm.UnicastPeer{
				Addr:   netip.MustParseAddr("fe80::2"),
				MinTTL: 254,
				MaxTTL: 254,
			})
		}
	}
	return v
}

// ruled lists the keys whose values depend on other keys or must have a special form. The functions
// above generate their values.
var ruled = []string{
	"addresses", "address", "interface", "scope", "label", "advertise", "placement", "preempt", "vmac",
	"apart", "together", "checks", "name",
	"to", "via", "source", "onlink", "from", "mark", "table", "metric",
	"id", "version", "checksum", "password", "min_ttl", "max_ttl",
	"http", "tcp", "icmp", "command", "process", "file", "systemd",
	"url", "host", "match", "ca", "insecure", "argv", "user", "path",
	"before_active", "active", "backup", "fault", "stop",
	"priority", "status", "selects_role", "owner_only", "start_period",
}

// randomizeSection gives each key that is not in ruled a random value that the key table allows. A
// new key is therefore tested without a change to this file.
func randomizeSection(r *rand.Rand, s *section, v reflect.Value) {
	for i := range s.keys {
		k := &s.keys[i]
		if k.nested != nil {
			randomizeNested(r, k, v)
			continue
		}
		if slices.Contains(ruled, k.name) || s == vrrpKeys && k.name == "interval" {
			continue
		}
		var value any
		switch k.kind {
		case kindEnum:
			value = pick(r, k.choices...)
		case kindBool:
			value = r.IntN(2) == 0
		case kindInteger, kindUint32:
			value = pick(r, k.minValue, k.minValue+r.Int64N(k.maxValue-k.minValue+1), k.maxValue)
		case kindDuration:
			value = pick(r, k.minDuration, k.minDuration+1234567*time.Microsecond, max(k.maxDuration, time.Minute))
			if k.allowZero && r.IntN(4) == 0 {
				value = time.Duration(0)
			}
		case kindText:
			value = randomText(r)
		case kindPath:
			value = "/" + randomText(r)
		default:
			panic("cannot generate a random " + k.kind.name + " for the key " + k.name + ": add a case for its kind")
		}
		if _, problem, _ := k.validate(value); problem != "" {
			panic("the random value for the key " + k.name + " " + problem +
				": add the key to ruled, and generate its values")
		}
		k.set(v, reflect.ValueOf(value))
	}
}

// randomizeNested calls randomizeSection for each struct that is nested under k.
func randomizeNested(r *rand.Rand, k *key, section reflect.Value) {
	in := reflect.New(k.get(section).Type()).Elem()
	in.Set(k.get(section))
	switch {
	case in.Kind() == reflect.Slice:
		for i := range in.Len() {
			randomizeSection(r, k.nested, in.Index(i))
		}
	case in.Kind() == reflect.Pointer && !in.IsNil():
		randomizeSection(r, k.nested, in.Elem())
	case in.Kind() == reflect.Struct && (k.alwaysDefaults || !in.IsZero()):
		randomizeSection(r, k.nested, in)
	}
	k.set(section, in)
}

// randomDocument returns a random valid cluster configuration.
func randomDocument(r *rand.Rand) fsm.Document {
	first := r.IntN(100)
	doc := fsm.Document{
		MaxHold: minMaxHold,
		Hooks:   randomHooks(r),
		Checks:  randomSlice(r, 4, func(i int) fsm.Check { return randomCheck(r, ambiguousName(first+i)) }),
	}
	for i := range 1 + r.IntN(6) {
		doc.Groups = append(doc.Groups, randomGroup(r, ambiguousName(first+i), i, doc.Checks))
	}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		for _, other := range doc.Groups {
			switch same := other.Placement == g.Placement && other.Preempt == g.Preempt; {
			case other.Name == g.Name || r.IntN(3) > 0:
			case i%2 == 0 && same: // groups with an even index get affinities
				g.Together = append(g.Together, other.Name)
			}
		}
	}
	root := map[string]int{}
	for i, h := range doc.AffinityRoots() {
		root[doc.Groups[i].Name] = h
	}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		for _, other := range doc.Groups {
			if root[other.Name] != root[g.Name] && r.IntN(3) == 0 {
				g.Apart = append(g.Apart, other.Name)
			}
		}
	}
	cfg := Config{Document: doc}
	for _, name := range []string{"vips", "checks", "hooks"} {
		randomizeNested(r, topKeys.find(name), reflect.ValueOf(&cfg).Elem())
	}
	for i := range cfg.Document.Groups {
		g := &cfg.Document.Groups[i]
		if g.UsesBGP() || g.VMAC || g.KeepConnections {
			g.KeepFor = 0
		}
		if g.KeepFor < g.KeepOnFailover || g.OnQuorumLoss == fsm.QuorumLossHold {
			g.KeepOnFailover = 0
		}
		if g.UsesBGP() { // single addresses, and no VRRP
			g.VRRP = fsm.VRRP{}
			g.VMAC = false
			for i, p := range g.Addresses {
				g.Addresses[i] = netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
			}
		}
	}
	return cfg.Document
}
