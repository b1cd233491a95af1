package keepalived

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A placedValue is a value in one of the files, which must not be lost silently.
type placedValue struct {
	filePos
	value     string
	elsewhere bool // whether the line is for another host
	router    bool // whether it is a VRRP setting
	instance  filePos
}

// A confGenerator writes random keepalived.conf files for two nodes. It never uses a value twice,
// so that each can be traced to the output.
type confGenerator struct {
	*rand.Rand
	files  [2]strings.Builder
	lines  [2]int
	next   int
	values []placedValue

	router     bool
	instanceAt filePos // where the last instance begins
}

func (g *confGenerator) line(node int, format string, args ...any) {
	g.lines[node]++
	fmt.Fprintf(&g.files[node], format+"\n", args...)
}

// value writes a line with a value, and records the value for the final check.
func (g *confGenerator) value(node int, format, value string) {
	g.line(node, format, value)
	elsewhere := strings.HasPrefix(format, "@") && !strings.HasPrefix(format, fmt.Sprintf("@n%d ", node+1))
	g.values = append(g.values, placedValue{
		filePos:   filePos{File: fmt.Sprintf("n%d.conf", node+1), Line: g.lines[node]},
		value:     value,
		elsewhere: elsewhere,
		router:    g.router,
		instance:  g.instanceAt,
	})
}

func (g *confGenerator) pick(of ...string) string { return of[g.IntN(len(of))] }

// number returns a number that was not used before.
func (g *confGenerator) number() int {
	g.next++
	return g.next
}

// address returns a new address, which occasionally is in the wrong address family.
func (g *confGenerator) address(ipv6 bool) string {
	n := g.number()
	if ipv6 != (g.IntN(12) == 0) {
		return fmt.Sprintf("2001:db8::%x:1", n)
	}
	return fmt.Sprintf("10.%d.%d.7", 1+n/250, n%250)
}

// instance writes a random instance for a node, with common settings and some mistakes.
func (g *confGenerator) instance(node int, name string, vrid int, shared []string) {
	ipv6 := g.IntN(4) == 0
	g.line(node, "vrrp_instance %s {", name)
	g.instanceAt = filePos{File: fmt.Sprintf("n%d.conf", node+1), Line: g.lines[node]}
	if g.IntN(10) > 0 {
		g.line(node, "interface %s", g.pick("eth0", "eth0", "eth0", "ens3", "eth1", "lo"))
	}
	if g.IntN(12) > 0 {
		g.line(node, "virtual_router_id %d", vrid)
	}
	for _, only := range []string{"", "@n1 ", "@n9 "} {
		if g.IntN(3) > 0 {
			g.value(node, only+"priority %s", fmt.Sprint(100+g.number()%154))
			last := &g.values[len(g.values)-1]
			last.value = fmt.Sprintf("n%d: %s", node+1, last.value) // the new file has it in this form
		}
	}
	for _, extra := range []string{"version 3", "use_vmac", "nopreempt", "state MASTER", "lvs_id 3",
		"notify_master /bin/true", "track_interface { eth1 }"} {
		if g.IntN(5) == 0 {
			g.line(node, "%s", extra)
		}
	}
	g.router = true
	if g.IntN(3) == 0 {
		g.line(node, "authentication {")
		g.line(node, "auth_type %s", g.pick("PASS", "PASS", "AH"))
		g.value(node, "auth_pass %s", fmt.Sprintf("pw%d%s", g.number(), g.pick("", "", "-that-is-long")))
		g.line(node, "}")
	}
	if g.IntN(3) == 0 {
		g.line(node, "unicast_peer {")
		for range 1 + g.IntN(3) {
			g.value(node, "%s"+g.pick("", "", "/24"), g.address(ipv6))
		}
		g.line(node, "}")
	}
	g.router = false
	for _, block := range []string{"virtual_ipaddress", "virtual_ipaddress_excluded"} {
		if block != "virtual_ipaddress" && g.IntN(3) > 0 || g.IntN(12) == 0 {
			continue
		}
		g.line(node, "%s {", block)
		for _, a := range shared {
			if block == "virtual_ipaddress" {
				g.value(node, "%s", a)
			}
		}
		for range g.IntN(3) {
			g.value(node, g.pick("", "", "@n1 ", "@n9 ")+"%s"+g.pick("", "/32", " dev eth0", " dev eth1", " dev lo"),
				g.address(ipv6))
		}
		g.line(node, "}")
	}
	g.line(node, "}")
}

// TestNoValueIsLostSilently checks that each address, priority, peer and password in the files of
// two nodes either appears in the output or is reported as missing.
func TestNoValueIsLostSilently(t *testing.T) {
	files := tier.Size(300, 1500)
	imported := 0
	for seed := range uint64(files) {
		g := &confGenerator{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i := range 1 + g.IntN(3) {
			shared := []string{g.address(false)}
			for node := range 2 {
				if g.IntN(5) > 0 {
					g.instance(node, g.pick(fmt.Sprintf("V%d", i), fmt.Sprintf("V%d", i), fmt.Sprintf("W%d", node)),
						51+i*g.IntN(2), shared)
				}
			}
		}
		if g.IntN(3) == 0 {
			g.line(g.IntN(2), "vrrp_sync_group G { group { V0\nV1 } }")
		}
		fsys := fstest.MapFS{
			"n1.conf": {Data: []byte(g.files[0].String())},
			"n2.conf": {Data: []byte(g.files[1].String())},
		}
		sources := []Source{{Node: "n1", Path: "n1.conf"}, {Node: "n2", Path: "n2.conf"}}
		opt := Options{
			Election: config.ElectRaft,
			Cluster:  "prod",
			Peers:    peers("10.250.0.1", "10.250.0.2", "10.250.0.3"),
		}
		if seed%4 == 0 {
			opt.Election = config.ElectVRRP
		}
		res, err := Import(fsys, sources, opt)
		if err != nil {
			continue // the files had no usable address, and the error says so
		}
		imported++
		checkValidConfig(t, fmt.Sprintf("seed %d", seed), res.YAML)
		for _, v := range g.values {
			if isLostSilently(res, v) {
				t.Fatalf("seed %d: %s is missing from the output, want it imported or reported\n"+
					"--- n1\n%s--- n2\n%s--- output and findings\n%s%v",
					seed, v.value, &g.files[0], &g.files[1], res.YAML, res.Report.Findings)
			}
		}
	}
	if imported < files*3/4 {
		t.Errorf("%d of %d random inputs were imported without error, want at least three quarters", imported, files)
	}
}

// isLostSilently reports whether a value is missing from the generated file without a finding that
// says so.
func isLostSilently(res *Result, v placedValue) bool {
	value := v.value[:min(len(v.value), 8)]
	if !strings.HasPrefix(value, "pw") {
		value = v.value
	}
	if v.elsewhere || strings.Contains(string(res.YAML), value) {
		return false
	}
	return !slices.ContainsFunc(res.Report.Findings, func(f Finding) bool {
		whole := f.filePos == v.instance && strings.Contains(f.Text, "omitted, ") ||
			v.router && strings.Contains(f.Text, "no vrrp")
		return f.filePos == v.filePos || whole || strings.Contains(f.Subject+f.Text, value)
	})
}
