package config

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
	"github.com/quorate/quorate/vrrpcompat"
)

var update = flag.Bool("update", false, "rewrite the expected texts in testdata")

// testHost returns the host for which the golden files were generated.
func testHost() Host {
	return Host{
		Name: func() (string, error) { return "n1", nil },
		Addresses: func() ([]netip.Addr, error) {
			return []netip.Addr{
				netip.MustParseAddr("127.0.0.1"),
				netip.MustParseAddr("192.0.2.7"),
				netip.MustParseAddr("10.0.0.1"),
			}, nil
		},
	}
}

// render formats a configuration for the golden files.
func render(c *Config) string {
	var b strings.Builder
	for _, w := range c.Warnings {
		fmt.Fprintln(&b, "warning:", w)
	}
	for _, t := range c.Taken {
		fmt.Fprintln(&b, "taken:", t)
	}
	if c.Election != ElectRaft {
		fmt.Fprintf(&b, "election %s\n", c.Election)
	}
	fmt.Fprintf(&b, "cluster %s node %s %s %s of %v\n", c.Cluster, c.Node, c.Role, c.Address, c.Peers)
	fmt.Fprintf(&b, "key %s tls %+v data %s socket %s\n", c.KeyFile, c.TLS, c.DataDir, c.Socket)
	fmt.Fprintf(&b, "lease %s renew %s fence %s log %s json=%v\n", c.Lease, c.Renew, c.Fence, c.Log.Level, c.Log.JSON)
	fmt.Fprintf(&b, "max hold %s\n", c.Document.MaxHold)
	if c.FIFO != "" {
		fmt.Fprintf(&b, "fifo %s\n", c.FIFO)
	}
	if c.HTTP != "" {
		fmt.Fprintf(&b, "http %s\n", c.HTTP)
	}
	for _, g := range c.Document.Groups {
		fmt.Fprintf(&b, "%s %v on %q %s announce %+v%s\n",
			g.Name, g.Addresses, g.Interface, g.Placement, g.Announce, renderVRRP(g))
	}
	b.WriteString(renderPolicy(c.Document))
	return b.String()
}

func renderVRRP(g fsm.Group) string {
	var b strings.Builder
	if v := g.VRRP; v.ID != 0 {
		fmt.Fprintf(&b, " vrrp %d version %d", v.ID, v.Version)
		if v.AlsoV2 {
			b.WriteString(" and 2")
		}
		fmt.Fprintf(&b, " priority %d interval %s checksum %s outranked %s",
			v.Priority, v.Interval, v.Checksum, v.Outranked)
		if v.Password != "" {
			fmt.Fprintf(&b, " password %q", v.Password)
		}
		for _, p := range v.Unicast {
			fmt.Fprintf(&b, " peer %s ttl %d-%d", p.Addr, p.MinTTL, p.MaxTTL)
		}
	}
	if g.VMAC {
		b.WriteString(" vmac")
	}
	if g.Preempt != (fsm.Preempt{}) {
		fmt.Fprintf(&b, " preempt after %s", g.Preempt.Delay)
	}
	return b.String()
}

// TestGolden parses each NAME.yaml in the testdata archives, and compares the errors, or the
// configuration and its warnings, with NAME.txt. Files named ok-*, warn-* and typed-* must be
// accepted, and all others must be rejected.
func TestGolden(t *testing.T) {
	data := samples.Read(t, "testdata")
	var all strings.Builder
	for f, text := range data.Files(t, "*.yaml") {
		name := strings.TrimSuffix(f, ".yaml")
		t.Run(name, func(t *testing.T) {
			cfg, err := testHost().Parse(f, text)
			wantOK := strings.HasPrefix(name, "ok-") || strings.HasPrefix(name, "warn-") ||
				strings.HasPrefix(name, "typed-")
			if wantOK != (err == nil) {
				t.Fatalf("Parse(%s) error = %v, want success = %t (only ok-, warn- and typed- samples are valid)",
					f, err, wantOK)
			}
			var got string
			if err != nil {
				checkErrors(t, err, f)
				got = err.Error() + "\n"
			} else {
				got = render(cfg)
				if (len(cfg.Warnings) > 0) != strings.HasPrefix(name, "warn-") {
					t.Errorf("Parse(%s) warnings = %q, want warnings if and only if the name starts with warn-",
						f, cfg.Warnings)
				}
			}
			all.WriteString(got)
			data.Compare(t, data.Archive(f), name+".txt", []byte(got), *update)
		})
	}
	// An argument of this length is impractical in a sample file.
	_, err := ParseDocument("long.yaml", []byte("hooks: {fault: [/x, "+strings.Repeat("x", 4097)+"]}\n"+oneGroup))
	fmt.Fprintln(&all, err)
	checkRuleHints(t, all.String())
}

// checkErrors checks the invariants of an error from Parse: it must wrap a list of *Error values,
// each about the given file and on one line.
func checkErrors(t *testing.T, err error, file string) {
	t.Helper()
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		t.Fatalf("the parse error has type %T, want one that wraps a list of errors", err)
	}
	for _, e := range joined.Unwrap() {
		var ce *Error
		if !errors.As(e, &ce) {
			t.Fatalf("a wrapped parse error has type %T, want *Error", e)
		}
		if ce.File != file || ce.Text == "" || strings.ContainsAny(e.Error(), "\n\r\x1b\x00") {
			t.Errorf("parse error = %q, want a single line that names the file %s and has a description", e, file)
		}
		if (ce.Line == 0) != (ce.Column == 0) {
			t.Errorf("parse error %q is at line %d, column %d; want both set or both zero", e, ce.Line, ce.Column)
		}
	}
}

// errorLines formats each error on one line, without the excerpts from the file.
func errorLines(err error) string {
	all := Errors(nil)
	if !errors.As(err, &all) {
		return err.Error()
	}
	var out []string
	for _, e := range all {
		out = append(out, e.Error())
	}
	return strings.Join(out, "\n")
}

func TestHostDefaults(t *testing.T) {
	const text = "cluster: prod\npeers: [10.0.0.1:7950]\nkey_file: /k\nvips: {web: {addresses: [10.0.0.200/24]}}\n"
	addrs := func(s ...string) func() ([]netip.Addr, error) {
		var out []netip.Addr
		for _, a := range s {
			out = append(out, netip.MustParseAddr(a))
		}
		return func() ([]netip.Addr, error) { return out, nil }
	}
	name := func(s string) func() (string, error) { return func() (string, error) { return s, nil } }
	errLookup := errors.New("no such thing")
	tests := []struct {
		name string
		host Host
		want string // a substring of the error; empty for success
	}{
		{"first private", Host{Name: name("a"), Addresses: addrs("192.0.2.1", "10.0.0.1", "10.0.0.9")}, ""},
		{"leftover VIP is not the node address", Host{Name: name("a"), Addresses: addrs("10.0.0.200", "10.0.0.1")}, ""},
		{"no private address", Host{Name: name("a"), Addresses: addrs("192.0.2.1")},
			"this host has no private address; add address:"},
		{"another private address", Host{Name: name("a"), Addresses: addrs("10.0.0.9")},
			"got 10.0.0.9:7950; set address to this node's entry in peers"},
		{"address lookup fails",
			Host{Name: name("a"), Addresses: func() ([]netip.Addr, error) { return nil, errLookup }}, "no such thing"},
		{"hostname lookup fails",
			Host{Name: func() (string, error) { return "", errLookup }, Addresses: addrs("10.0.0.1")},
			"node: is not set, and the hostname cannot be read: no such thing; add node: NAME"},
		{"hostname is not a valid node name", Host{Name: name("a b"), Addresses: addrs("10.0.0.1")}, "got a b; add node: NAME"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cfg, err := tt.host.Parse("q.yaml", []byte(text))
			if tt.want == "" {
				if err != nil || cfg.Address.String() != "10.0.0.1:7950" || cfg.Node != "a" {
					t.Fatalf("Parse() = %+v, %v; want node a with address 10.0.0.1:7950", cfg, err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Fatalf("Parse() error = %v, want one containing %q", err, tt.want)
			}
		})
	}
}

func TestLoad(t *testing.T) {
	dir := t.TempDir()
	if _, err := Load(filepath.Join(dir, "none.yaml")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Load(missing file) error = %v, want os.ErrNotExist", err)
	}
	if _, err := Load(dir); err == nil {
		t.Error("Load(directory) succeeded, want an error")
	}
	path := filepath.Join(dir, "q.yaml")
	text := "cluster: prod\naddress: 10.0.0.1:7950\nnode: n1\npeers: [10.0.0.1:7950]\nkey_file: /k\n" +
		"vips: {web: {addresses: [10.0.0.200/24]}}\n"
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	cfg, err := Load(path)
	if err != nil || cfg.Node != "n1" {
		t.Fatalf("Load(valid file) = %+v, %v; want the configuration of node n1", cfg, err)
	}
	must.Do(t, os.WriteFile(path, []byte(text+strings.Repeat("# more\n", yamlfile.MaxFile/7)), 0o600))
	if _, err := Load(path); err == nil || !strings.Contains(err.Error(), "larger than 1048576 bytes") {
		t.Errorf("Load(oversized file) error = %v, want one containing \"larger than 1048576 bytes\"", err)
	}
}

// TestMaxHold checks that the cluster's maximum lease bound covers the node's own lease and grace
// period. Otherwise no voter would grant the node a lease.
func TestMaxHold(t *testing.T) {
	for _, extra := range []string{"", "lease: 30s\n", "fence: lifetime\n", "fence: lifetime\nlease: 30s\n"} {
		text := "cluster: prod\npeers: [10.0.0.1:7950]\nkey_file: /k\n" + extra +
			"vips: {web: {addresses: [10.0.0.200/24]}}\n"
		cfg := must.Get(testHost().Parse("q.yaml", []byte(text)))(t)
		if hold := cfg.Lease + cfg.Grace(); cfg.Document.MaxHold < hold || cfg.Document.MaxHold < 5*time.Second {
			t.Errorf("with the settings %q, MaxHold = %s, want at least 5s and at least lease plus grace period (%s)",
				extra, cfg.Document.MaxHold, hold)
		}
	}
}

// FuzzParse checks that Parse never panics, that every error has a position and fits on one line,
// and that an accepted file satisfies the limits on which the rest of the program relies.
func FuzzParse(f *testing.F) {
	for _, file := range samples.Read(f, "testdata").Files(f, "*.yaml") {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		cfg, err := testHost().Parse("f.yaml", b)
		if (cfg == nil) != (err != nil) {
			t.Fatalf("Parse() = %v, %v; want either a configuration or an error", cfg, err)
		}
		if err != nil {
			checkErrors(t, err, "f.yaml")
			return
		}
		checkConfig(t, cfg)
	})
}

func checkConfig(t *testing.T, c *Config) {
	t.Helper()
	switch c.Election {
	case ElectRaft:
		checkClustered(t, c)
	case ElectVRRP:
		if c.Address.IsValid() || c.Peers != nil || c.KeyFile != "" || c.TLS != nil || c.DataDir != "" ||
			c.Lease != 0 || c.Renew != 0 || c.Fence != 0 {
			t.Errorf("accepted configuration with election: vrrp = %+v, want all cluster-only fields zero", c)
		}
	default:
		t.Errorf("accepted configuration has election %v, want raft or vrrp", c.Election)
	}
	if c.Node == "" {
		t.Errorf("accepted configuration = %+v, want a node name", c)
	}
	if err := c.Document.Check(); err != nil {
		t.Errorf("Document.Check() of an accepted configuration = %v, want nil", err)
	}
	for _, g := range c.Document.Groups {
		if g.Placement == 0 || g.Preempt.Yes && c.Election == ElectRaft && g.Placement == fsm.PlacementLeader {
			t.Errorf("accepted group = %+v, want a placement, and no preempt with placement: leader", g)
		}
		for _, p := range g.Addresses {
			if a := p.Addr(); a.IsMulticast() || a.IsLoopback() || a.IsUnspecified() || a.Is4In6() || a.Zone() != "" {
				t.Errorf("accepted VIP = %s, want a unicast address that is not loopback, IPv4-mapped or zoned", p)
			}
		}
		if c.Election == ElectVRRP && g.VRRP.ID == 0 {
			t.Errorf("accepted group %s has no VRRP id, want one with election: vrrp", g.Name)
		}
		if c.Election == ElectRaft && g.VRRP.Priority == 255 {
			t.Errorf("accepted group = %+v, want a VRRP priority below 255 with election: raft", g)
		}
		if v := g.VRRP; v.ID != 0 {
			if _, err := vrrpcompat.IntervalOf(vrrpcompat.Version(v.Version), v.Interval); err != nil {
				t.Errorf("accepted group %s has an invalid advert interval: %v", g.Name, err)
			}
		}
	}
}

func checkClustered(t *testing.T, c *Config) {
	t.Helper()
	roundTrip(t, c.Document)
	if c.Cluster == "" || c.KeyFile == "" || len(c.Peers) == 0 || len(c.Peers) > election.MaxNodes {
		t.Errorf("accepted configuration = %+v, want a cluster name, a key file and 1 to 128 peers", c)
	}
	own := 0
	for _, p := range c.Peers {
		if p == c.Address {
			own++
		}
	}
	if own != 1 {
		t.Errorf("accepted node address %s appears %d times in peers %v, want once", c.Address, own, c.Peers)
	}
	if c.Lease < 50*time.Millisecond || c.Lease > 30*time.Second || c.Renew < 5*time.Millisecond ||
		2*c.Renew > c.Lease {
		t.Errorf("accepted lease = %s and renew = %s, want a lease of 50ms to 30s, and renew from 5ms to half the lease",
			c.Lease, c.Renew)
	}
	if c.Fence == Lifetime && c.Lease < 3*time.Second {
		t.Errorf("accepted lease with fence: lifetime = %s, want at least 3s", c.Lease)
	}
}

// TestNodeAddressFoundInPeers checks that a host finds its address among the peers, even with a
// non-default port or a public address.
func TestNodeAddressFoundInPeers(t *testing.T) {
	for peer, hostAddrs := range map[string][]string{
		"10.0.0.2:7960":     {"192.168.1.5", "10.0.0.2"},
		"198.51.100.2:7950": {"198.51.100.2"},
		"10.0.0.2:7950":     {"10.0.0.2"},
	} {
		host := Host{
			Name: func() (string, error) { return "n2", nil },
			Addresses: func() (all []netip.Addr, err error) {
				for _, a := range hostAddrs {
					all = append(all, netip.MustParseAddr(a))
				}
				return all, nil
			},
		}
		text := "cluster: c\nkey_file: /k\npeers: [10.0.0.7:7950, " + peer + ", 10.0.0.9:7950]\n" +
			"vips:\n  web: {interface: eth0, addresses: [10.0.0.200/24]}\n"
		cfg, err := host.Parse("q.yaml", []byte(text))
		if err != nil || cfg.Address.String() != peer {
			t.Errorf("Parse() on a host with the addresses %v = %v, %v; want the node address %s",
				hostAddrs, cfg, err, peer)
		}
	}
}

// TestEmptyMappingAsValue checks that an empty mapping in place of a list does not cause a panic.
func TestEmptyMappingAsValue(t *testing.T) {
	for _, key := range []string{"addresses: {}", "routes: {}", "rules: {}", "track_interfaces: {}", "checks: {}",
		"vrrp: {id: 1, unicast: {}}"} {
		text := "vips: {web: {" + key + "}}"
		if _, err := ParseDocument("quorate.yaml", []byte(text)); err == nil {
			t.Errorf("ParseDocument(%s) succeeded, want an error for a group without addresses", text)
		}
	}
}
