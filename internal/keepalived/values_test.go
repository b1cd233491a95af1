package keepalived

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
)

// A placed is a value in one of the files, which must not be lost silently.
type placed struct {
	filePos
	value     string
	elsewhere bool // whether the line is for another host
	router    bool // whether it is about how the instance speaks VRRP
	instance  filePos
}

// A writer writes random keepalived.conf files for two nodes. It never uses a value twice, so that
// each can be found again.
type writer struct {
	*rand.Rand
	files  [2]strings.Builder
	lines  [2]int
	next   int
	values []placed

	router     bool
	instanceAt filePos // where the last instance begins
}

func (w *writer) line(node int, format string, args ...any) {
	w.lines[node]++
	fmt.Fprintf(&w.files[node], format+"\n", args...)
}

// value writes a line with a value, and notes it for the check at the end.
func (w *writer) value(node int, format, value string) {
	w.line(node, format, value)
	elsewhere := strings.HasPrefix(format, "@") && !strings.HasPrefix(format, fmt.Sprintf("@n%d ", node+1))
	w.values = append(w.values, placed{
		filePos{File: fmt.Sprintf("n%d.conf", node+1), Line: w.lines[node]},
		value,
		elsewhere,
		w.router,
		w.instanceAt,
	})
}

func (w *writer) one(of ...string) string { return of[w.IntN(len(of))] }

// number returns a number that was not used before.
func (w *writer) number() int { w.next++; return w.next }

// address returns a new address. Seldom it is of the other family.
func (w *writer) address(six bool) string {
	n := w.number()
	if six != (w.IntN(12) == 0) {
		return fmt.Sprintf("2001:db8::%x:1", n)
	}
	return fmt.Sprintf("10.%d.%d.7", 1+n/250, n%250)
}

// instance writes a random instance for a node. It has much that people usually write, and also
// some mistakes.
func (w *writer) instance(node int, name string, vrid int, shared []string) {
	six := w.IntN(4) == 0
	w.line(node, "vrrp_instance %s {", name)
	w.instanceAt = filePos{File: fmt.Sprintf("n%d.conf", node+1), Line: w.lines[node]}
	if w.IntN(10) > 0 {
		w.line(node, "interface %s", w.one("eth0", "eth0", "eth0", "ens3", "eth1", "lo"))
	}
	if w.IntN(12) > 0 {
		w.line(node, "virtual_router_id %d", vrid)
	}
	for _, only := range []string{"", "@n1 ", "@n9 "} {
		if w.IntN(3) > 0 {
			w.value(node, only+"priority %s", fmt.Sprint(100+w.number()%154))
			last := &w.values[len(w.values)-1]
			last.value = fmt.Sprintf("n%d: %s", node+1, last.value) // the new file has it in this form
		}
	}
	for _, extra := range []string{"version 3", "use_vmac", "nopreempt", "state MASTER", "lvs_id 3",
		"notify_master /bin/true", "track_interface { eth1 }"} {
		if w.IntN(5) == 0 {
			w.line(node, "%s", extra)
		}
	}
	w.router = true
	if w.IntN(3) == 0 {
		w.line(node, "authentication {")
		w.line(node, "auth_type %s", w.one("PASS", "PASS", "AH"))
		w.value(node, "auth_pass %s", fmt.Sprintf("pw%d%s", w.number(), w.one("", "", "-that-is-long")))
		w.line(node, "}")
	}
	if w.IntN(3) == 0 {
		w.line(node, "unicast_peer {")
		for range 1 + w.IntN(3) {
			w.value(node, "%s"+w.one("", "", "/24"), w.address(six))
		}
		w.line(node, "}")
	}
	w.router = false
	for _, block := range []string{"virtual_ipaddress", "virtual_ipaddress_excluded"} {
		if block != "virtual_ipaddress" && w.IntN(3) > 0 || w.IntN(12) == 0 {
			continue
		}
		w.line(node, "%s {", block)
		for _, a := range shared {
			if block == "virtual_ipaddress" {
				w.value(node, "%s", a)
			}
		}
		for range w.IntN(3) {
			w.value(node, w.one("", "", "@n1 ", "@n9 ")+"%s"+w.one("", "/32", " dev eth0", " dev eth1", " dev lo"),
				w.address(six))
		}
		w.line(node, "}")
	}
	w.line(node, "}")
}

// TestNoValueIsLostSilently checks that each address, priority, peer and password in the files of
// two nodes either appears in the output or is reported as missing.
func TestNoValueIsLostSilently(t *testing.T) {
	const files = 1500
	written := 0
	for seed := range uint64(files) {
		w := &writer{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i := range 1 + w.IntN(3) {
			shared := []string{w.address(false)}
			for node := range 2 {
				if w.IntN(5) > 0 {
					w.instance(node, w.one(fmt.Sprintf("V%d", i), fmt.Sprintf("V%d", i), fmt.Sprintf("W%d", node)),
						51+i*w.IntN(2), shared)
				}
			}
		}
		if w.IntN(3) == 0 {
			w.line(w.IntN(2), "vrrp_sync_group G { group { V0\nV1 } }")
		}
		fsys := fstest.MapFS{
			"n1.conf": {Data: []byte(w.files[0].String())},
			"n2.conf": {Data: []byte(w.files[1].String())},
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
		written++
		accepted(t, fmt.Sprintf("seed %d", seed), res.YAML)
		for _, v := range w.values {
			if missing(res, v) {
				t.Fatalf("seed %d: %s is neither in the file nor said to be missing\n--- n1\n%s--- n2\n%s---\n%s%v",
					seed, v.value,
					&w.files[0], &w.files[1], res.YAML, res.Report.Findings)
			}
		}
	}
	if written < files*3/4 {
		t.Errorf("only %d of %d files came to a configuration", written, files)
	}
}

// missing reports whether a value was lost silently: it is not in the new file, and the report
// does not say so.
func missing(res *Result, v placed) bool {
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
