package config

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
)

// renderPolicy formats the placement, health checks and hooks of a cluster configuration for the
// golden files.
func renderPolicy(d fsm.Document) string {
	var b strings.Builder
	for _, k := range d.Checks {
		fmt.Fprintf(&b, "check %s every %s timeout %s rise %d fall %d weight %d:",
			k.Name, k.Interval, k.Timeout, k.Rise, k.Fall, k.Weight)
		if h := k.HTTP; h != nil {
			fmt.Fprintf(&b, " http %s host %q status %d-%d match %q ca %q insecure=%v",
				h.URL, h.Host, h.StatusMin, h.StatusMax, h.Match, h.CA, h.Insecure)
		}
		if c := k.Command; c != nil {
			fmt.Fprintf(&b, " command %q user %q", c.Argv, c.User)
		}
		if f := k.File; f != nil {
			fmt.Fprintf(&b, " file %s match %q", f.Path, f.Match)
		}
		targets := []struct{ kind, target string }{
			{"tcp", k.TCP}, {"icmp", k.ICMP}, {"process", k.Process}, {"systemd", k.Systemd},
		}
		for _, s := range targets {
			if s.target != "" {
				fmt.Fprintf(&b, " %s %s", s.kind, s.target)
			}
		}
		b.WriteString("\n")
	}
	b.WriteString(renderHooks("hooks", d.Hooks))
	for _, g := range d.Groups {
		line := ""
		for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
			line += fmt.Sprintf(" priority of %s %d", name, g.Priority[name])
		}
		if g.Weight != 1 {
			line += fmt.Sprintf(" weight %d", g.Weight)
		}
		for _, l := range []struct {
			key   string
			names []string
		}{{"apart", g.Apart}, {"together", g.Together}, {"checks", g.Checks}} {
			if len(l.names) > 0 {
				line += fmt.Sprintf(" %s %v", l.key, l.names)
			}
		}
		for _, t := range g.TrackInterfaces {
			line += fmt.Sprintf(" track %s %d", t.Interface, t.Weight)
		}
		if g.WhenAllFail != fsm.AllFailKeep {
			line += " when all fail " + g.WhenAllFail.String()
		}
		if g.OnQuorumLoss != fsm.QuorumLossRelease {
			line += " on quorum loss " + g.OnQuorumLoss.String()
		}
		if line != "" {
			fmt.Fprintf(&b, "%s:%s\n", g.Name, line)
		}
		b.WriteString(renderHooks(g.Name+" hooks", g.Hooks))
		b.WriteString(renderResources(g))
	}
	return b.String()
}

func renderResources(g fsm.Group) string {
	var b strings.Builder
	for _, p := range g.Addresses {
		if s, special := g.Specs[p.Addr()]; special {
			fmt.Fprintf(&b, "%s: %s on %q scope %s label %q noprefixroute=%v unadvertised=%v\n",
				g.Name, p, s.Interface, s.Scope, s.Label, s.NoPrefixRoute, s.Unadvertised)
		}
	}
	for _, r := range g.Routes {
		fmt.Fprintf(&b, "%s: route to %s via %s on %q source %s table %d metric %d onlink=%v\n",
			g.Name, r.To, r.Via, r.Interface, r.Source, r.Table, r.Metric, r.OnLink)
	}
	for _, r := range g.Rules {
		fmt.Fprintf(&b, "%s: rule from %s to %s in %q mark %d table %d priority %d\n",
			g.Name, r.From, r.To, r.Interface, r.Mark, r.Table, r.Priority)
	}
	if g.KeepConnections {
		fmt.Fprintf(&b, "%s: keeps connections\n", g.Name)
	}
	return b.String()
}

func renderHooks(what string, h fsm.Hooks) string {
	if !h.Any() && h.Timeout == 0 {
		return ""
	}
	if len(h.BeforeActive) > 0 {
		what += fmt.Sprintf(" (before_active %q)", h.BeforeActive)
	}
	return fmt.Sprintf("%s: active %q backup %q fault %q timeout %s\n", what, h.Active, h.Backup, h.Fault, h.Timeout)
}

var documentCmpOpts = []cmp.Option{
	cmpopts.IgnoreFields(fsm.Document{}, "Revision", "MaxHold"),
	cmp.Comparer(func(a, b netip.Prefix) bool { return a == b }),
	cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
	cmpopts.EquateEmpty(),
}

// roundTrip checks that rendering a cluster configuration and parsing the result preserves it.
func roundTrip(t *testing.T, doc fsm.Document) {
	t.Helper()
	text := RenderDocument(doc)
	got, err := ParseDocument("d.yaml", text)
	if err != nil {
		t.Fatalf("ParseDocument(RenderDocument(doc)) = %v, want no error; rendered text:\n%s", err, text)
	}
	if d := cmp.Diff(doc, got, documentCmpOpts...); d != "" {
		t.Fatalf("configuration differs after rendering and parsing (-original +parsed):\n%s\nrendered text:\n%s",
			d, text)
	}
	must.Do(t, got.Check())
}

// TestRenderGolden checks that the cluster configuration of each accepted file survives a round
// trip through rendering and parsing, and that `quorate apply` parses the same configuration from
// the original file.
func TestRenderGolden(t *testing.T) {
	tested := 0
	for name, b := range samples.Read(t, "testdata").Files(t, "*.yaml") {
		if !strings.HasPrefix(name, "ok-") && !strings.HasPrefix(name, "warn-") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			cfg, err := testHost().Parse(name, b)
			must.Do(t, err)
			doc, err := ParseDocument(name, b)
			if cfg.Election == ElectVRRP {
				if err == nil || !strings.Contains(err.Error(), "have no cluster configuration") {
					t.Fatalf("ParseDocument(file with election: vrrp) error = %v, want one containing \"have no cluster configuration\"",
						err)
				}
				return
			}
			must.Do(t, err)
			if d := cmp.Diff(cfg.Document, doc, documentCmpOpts[1:]...); d != "" {
				t.Errorf("Parse and ParseDocument return different cluster configurations (-Parse +ParseDocument):\n%s",
					d)
			}
			roundTrip(t, doc)
			tested++
		})
	}
	if tested < 15 {
		t.Errorf("round-tripped %d sample configurations, want at least 15", tested)
	}
}

// TestRender checks that a complete configuration, including the node-local keys, survives a round
// trip.
func TestRender(t *testing.T) {
	all := must.Get(os.ReadFile(allKeys))(t)
	files := maps.Collect(samples.Read(t, "testdata").Files(t, "*.yaml"))
	files[allKeys] = all
	opts := append([]cmp.Option{cmpopts.IgnoreUnexported(Config{}), cmpopts.IgnoreFields(Config{}, "Warnings", "Taken"),
		cmpopts.EquateComparable(netip.AddrPort{})}, documentCmpOpts[1:]...)
	for f, b := range files {
		want, err := testHost().Parse(f, b)
		if err != nil {
			continue
		}
		text := Render(*want)
		got, err := testHost().Parse(f, text)
		if err != nil {
			t.Errorf("%s: Parse(Render(cfg)) = %v, want no error; rendered text:\n%s", f, err, text)
			continue
		}
		if d := cmp.Diff(want, got, opts...); d != "" {
			t.Errorf("%s: configuration differs after rendering and parsing (-original +parsed):\n%s\nrendered text:\n%s",
				f, d, text)
		}
	}
}

// TestRenderForRouters checks that one rendered file works for all standalone VRRP routers of a
// group.
func TestRenderForRouters(t *testing.T) {
	const want = `election: vrrp
vips:
  web:
    addresses: [10.0.0.200/24]
    vrrp:
      id: 51
      priority: {n1: 150, n2: 100}
`
	text := Render(Config{Election: ElectVRRP, Document: fsm.Document{Groups: []fsm.Group{{
		Name:      "web",
		Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
		Preempt:   fsm.Preempt{Yes: true},
		Priority:  map[string]uint8{"n1": 150, "n2": 100},
		VRRP:      fsm.VRRP{ID: 51},
	}}}})
	if d := cmp.Diff(want, string(text)); d != "" {
		t.Errorf("Render(standalone VRRP configuration) differs (-want +got):\n%s", d)
	}
	cfg, err := testHost().Parse("n1.yaml", text)
	if err != nil || cfg.Document.Groups[0].VRRP.Priority != 150 {
		t.Errorf("Parse(rendered file) on n1 = %+v, %v; want VRRP priority 150", cfg, err)
	}
}

// TestRenderRandom checks that randomly generated cluster configurations survive a round trip.
func TestRenderRandom(t *testing.T) {
	for seed := range uint64(250) {
		roundTrip(t, randomDocument(rand.New(rand.NewPCG(seed, 5))))
	}
}

const oneGroup = "vips: {web: {addresses: [10.0.0.200/24]}}\n"

func TestParseDocument(t *testing.T) {
	tests := []struct {
		name, text string
		hold       time.Duration // the expected MaxHold of an accepted file
		want       string        // the expected error
	}{
		{name: "vips alone", text: oneGroup, hold: 5 * time.Second},
		{
			name: "checks and hooks",
			text: "checks: {a: {process: a}}\nhooks: {fault: [/x]}\nvips: {web: {addresses: [10.0.0.200/24], checks: [a]}}\n",
			hold: 5 * time.Second,
		},
		{
			name: "node-local keys are ignored",
			text: "cluster: other\nnode: n9\naddress: 10.0.0.9:1\npeers: []\nkey_file: relative\n" + oneGroup,
			hold: 5 * time.Second,
		},
		{name: "a longer lease", text: "lease: 20s\nfence: lifetime\n" + oneGroup, hold: 21500 * time.Millisecond},
		{
			name: "advert interval is left to the nodes",
			text: "vips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 1, interval: 10ms}}}\n",
			hold: 5 * time.Second,
		},
		{
			name: "a lease out of bounds",
			text: "lease: 1ms\n" + oneGroup,
			want: "d.yaml:1:8: lease: must be 50ms to 30s",
		},
		{name: "an unknown key", text: "vip: {}\n", want: "d.yaml:1:1: vip: unknown key; did you mean vips?"},
		{name: "empty file", text: "# nothing\n", want: "d.yaml: the file is empty; add vips with at least one group"},
		{
			name: "no groups",
			text: "checks: {}\n",
			want: "d.yaml:1:1: vips: required; define at least one group; apply replaces all existing groups, " +
				"and vips: {} removes them",
		},
		{name: "not a mapping", text: "[]\n", want: "d.yaml:1:1: must be a mapping"},
		{
			name: "too long",
			text: oneGroup + strings.Repeat("# more\n", yamlfile.MaxFile/7),
			want: "the file is larger than 1048576 bytes",
		},
		{
			name: "standalone VRRP router",
			text: "election: vrrp\nvips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 1}}}\n",
			want: "d.yaml:1:11: election: standalone VRRP routers have no cluster configuration, got vrrp; " +
				"edit vips in the configuration file of each router",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			doc, err := ParseDocument("d.yaml", []byte(tt.text))
			if tt.want != "" {
				if err == nil || !strings.HasPrefix(err.Error(), tt.want) &&
					!strings.Contains(err.Error(), ": "+tt.want) {
					t.Fatalf("ParseDocument() error = %v, want %q", err, tt.want)
				}
				checkErrors(t, err, "d.yaml")
				return
			}
			must.Do(t, err)
			if err := doc.Check(); err != nil || doc.MaxHold != tt.hold || doc.Revision != 0 {
				t.Errorf("ParseDocument() = MaxHold %s, revision %d, Check() error %v; want %s, 0, nil",
					doc.MaxHold, doc.Revision, err, tt.hold)
			}
		})
	}
}

// TestRenderOmitsDefaults checks that Render does not write defaults.
func TestRenderOmitsDefaults(t *testing.T) {
	const text = `vips:
  web:
    addresses: [10.0.0.200/24, '2001:db8::200/64']
    placement: priority
    priority: {n1: 150, n2: 100}
    preempt: 30s
    checks: [nginx]
    track_interfaces: [eth1, {name: eth2, weight: -20}]
    hooks:
      active: [/usr/local/bin/up]
    vrrp:
      id: 51
checks:
  nginx:
    http: http://127.0.0.1/healthz
  replies:
    http:
      url: https://127.0.0.1/
      status: [200, 399]
      insecure: true
    weight: -20
`
	doc := must.Get(ParseDocument("d.yaml", []byte(text)))(t)
	if d := cmp.Diff(text, string(RenderDocument(doc))); d != "" {
		t.Errorf("RenderDocument() differs from the parsed text, which has no defaults (-want +got):\n%s", d)
	}
	// Zero means the default (fsm.Group).
	g := &doc.Groups[0]
	g.Weight = 0
	g.WhenAllFail = 0
	g.OnQuorumLoss = 0
	if d := cmp.Diff(text, string(RenderDocument(doc))); d != "" {
		t.Errorf("RenderDocument() with zeros in place of the defaults differs (-want +got):\n%s", d)
	}
}

func TestCheckDocument(t *testing.T) {
	links := []Link{link("lo", "127.0.0.1/8"), link("eth0", "10.0.0.1/24")}
	doc := must.Get(ParseDocument("d.yaml",
		[]byte("vips:\n  web: {addresses: [10.0.0.200/24, 10.9.0.200/24], track_interfaces: [eth1]}\n")))(t)
	want := []string{
		"vips.web.track_interfaces[eth1]: no such interface on this host, got eth1; use one of eth0, or remove it: " +
			"a missing interface counts as down",
		"vips.web.addresses[10.9.0.200]: is not in any subnet of this host (10.0.0.0/24 on eth0), " +
			"got 10.9.0.200/24; set interface to the one that faces the clients (eth0), or correct the address",
	}
	show := func(all []Problem) []string {
		var out []string
		for _, p := range all {
			out = append(out, p.String())
		}
		return out
	}
	if d := cmp.Diff(want, show(CheckDocument(&Config{}, doc, links))); d != "" {
		t.Errorf("CheckDocument() problems differ (-want +got):\n%s", d)
	}

}
