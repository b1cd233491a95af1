package keepalived

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/keepalived/grammar"
)

// singleFile returns a file system with one file, which belongs to node n1.
func singleFile(text string) (fstest.MapFS, []Source) {
	return fstest.MapFS{"n1.conf": {Data: []byte(text)}}, []Source{{Node: "n1", Path: "n1.conf"}}
}

const oneInstance = "vrrp_instance V { interface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 10.0.0.200/24 } }\n"

func peers(addresses ...string) (out []Peer) {
	for _, a := range addresses {
		name, address, ok := strings.Cut(a, "=")
		if !ok {
			name = ""
			address = a
		}
		out = append(out, Peer{Node: name, Address: netip.AddrPortFrom(netip.MustParseAddr(address), 7950)})
	}
	return out
}

// TestRejectsHugeAndBinaryFiles covers invalid files that are unsuitable as samples, because they
// are very large or binary.
func TestRejectsHugeAndBinaryFiles(t *testing.T) {
	for name, tc := range map[string]struct{ text, want string }{
		"a megabyte of nesting": {strings.Repeat("{", 1<<20),
			"n1.conf:1: the line has 1048576 bytes, but keepalived reads fewer than"},
		"the same in lines": {"x\n" + strings.Repeat("{\n", 1<<17), "found no VIPs to import"},
		"nesting with keywords": {strings.Repeat("vrrp_instance {\n", 1<<16),
			"n1.conf:17: blocks are nested more than 16 deep"},
		"nesting of parentheses": {"~SEQ" + strings.Repeat("(", 1000) + "\n", "n1.conf:1: invalid loop: ~SEQ("},
		"binary":                 {"vrrp\n\x00\x01\x02", "n1.conf: is not a text file: it contains a NUL byte"},
		"too long":               {strings.Repeat("# a comment\n", 400_000), "larger than 4194304 bytes"},
		"too many lines": {"~SEQ(A, 1, 1000) ~SEQ(B, 1, 1000) x\n",
			"n1.conf:1: the configuration expands beyond the limit of 200000 lines"},
		"repetition in a list":             {"$M= \\\n $M \\\n $M\n$M\n", "nested deeper than the limit of 32 levels"},
		"a name that doubles":              {"$A=$A $A\n$A\n", "nested deeper than the limit of 32 levels"},
		"unfinished multi-line definition": {"$M= \\\n a \\", "found no VIPs to import"},
		"no instances":                     {"global_defs { }", "found no VIPs to import"},
		"many unknown": {strings.Repeat("x\n", 1) + manyUnknown(),
			"more errors; fix the errors above first"},
	} {
		t.Run(name, func(t *testing.T) {
			fsys, sources := singleFile(tc.text)
			res, err := Import(fsys, sources, Options{Election: config.ElectRaft, Cluster: "prod"})
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Fatalf("Import() error = %v, want one containing %q", err, tc.want)
			}
			if res.YAML != nil {
				t.Errorf("Import() failed but returned the output %q, want none", res.YAML)
			}
			if n := len(err.Error()); n > 64<<10 {
				t.Errorf("Import() error has %d bytes, want at most 64 KiB", n)
			}
			if !strings.Contains(err.Error(), "; ") {
				t.Errorf("Import() error = %v, want a hint after \"; \"", err)
			}
		})
	}
}

func manyUnknown() string {
	var b strings.Builder
	b.WriteString("vrrp_instance V {\n")
	for i := range 60 {
		fmt.Fprintf(&b, "unknown%d { }\n", i)
	}
	return b.String() + "}\n"
}

// TestNodeNamePrecedence checks where a node's name comes from. In order of precedence:
// Source.Node, the name of the file's directory, the router_id, and for a single file the hostname.
func TestNodeNamePrecedence(t *testing.T) {
	fsys := fstest.MapFS{
		"etc/keepalived/keepalived.conf": {Data: []byte("global_defs { router_id lb-1.example.org }\n" + oneInstance)},
		"plain.conf":                     {Data: []byte(oneInstance)},
		"hosts/n1/keepalived.conf":       {Data: []byte(oneInstance)},
		"hosts/n2/keepalived.conf":       {Data: []byte(oneInstance)},
	}
	for name, tc := range map[string]struct {
		sources []Source
		want    string // a line of the output, or a substring of the error
	}{
		"explicit": {[]Source{{Node: "web1", Path: "plain.conf"}}, "node: web1\n"},
		"directory": {
			[]Source{{Path: "hosts/n1/keepalived.conf"}, {Path: "hosts/n2/keepalived.conf"}},
			"node: n1\n",
		},
		"router_id": {[]Source{{Path: "etc/keepalived/keepalived.conf"}}, "node: lb-1.example.org\n"},
		"host":      {[]Source{{Path: "plain.conf"}}, "node: here\n"},
		"duplicate": {
			[]Source{{Path: "hosts/n1/keepalived.conf"}, {Node: "n1", Path: "plain.conf"}},
			"duplicate node n1, first defined by hosts/n1/keepalived.conf; pass the file as NAME=plain.conf",
		},
		"no name among several files": {
			[]Source{{Path: "hosts/n1/keepalived.conf"}, {Path: "plain.conf"}},
			"plain.conf: cannot derive a node name from the file's directory or router_id",
		},
		"invalid name": {
			[]Source{{Node: "a b", Path: "plain.conf"}},
			"plain.conf: cannot derive a node name from the file's directory or router_id",
		},
		"missing file":            {[]Source{{Node: "n1", Path: "none.conf"}}, "none.conf: cannot be read: file does not exist"},
		"a directory":             {[]Source{{Node: "n1", Path: "hosts"}}, "hosts: cannot be read"},
		"same file for two nodes": {[]Source{{Node: "n1", Path: "plain.conf"}, {Node: "n3", Path: "plain.conf"}}, "node: n1\n"},
	} {
		t.Run(name, func(t *testing.T) {
			res, err := Import(fsys, tc.sources, Options{Election: config.ElectVRRP, Host: "here"})
			if got := fmt.Sprintf("%s%v", res.YAML, err); !strings.Contains(got, tc.want) {
				t.Errorf("Import() output or error = %s, want it to contain %q", got, tc.want)
			}
		})
	}
	_, err := Import(fsys, []Source{{Node: "n1", Path: "plain.conf"}}, Options{Election: config.ElectVRRP, Node: "n9"})
	if err == nil || !strings.Contains(err.Error(), "no file belongs to node n9; use one of these node names: n1") {
		t.Errorf("Import(for unknown node n9) error = %v, want one that lists the valid node n1", err)
	}
}

func TestImportWithoutSources(t *testing.T) {
	res, err := Import(fstest.MapFS{}, nil, Options{})
	if res == nil || res.YAML != nil || err == nil || !strings.Contains(err.Error(), "no keepalived.conf to import") {
		t.Errorf("Import(no sources) = %v, %v; want an empty result and a \"no keepalived.conf to import\" error",
			res, err)
	}
}

// TestPeers checks that a peer address without a name goes to the node with that unicast_src_ip, or
// else to the next node in order.
func TestPeers(t *testing.T) {
	from := func(src string) []byte {
		return []byte(strings.Replace(oneInstance, "virtual_ip", "unicast_src_ip "+src+"\nvirtual_ip", 1))
	}
	fsys := fstest.MapFS{"n1.conf": {Data: from("10.0.0.1")}, "n2.conf": {Data: from("10.0.0.2")}}
	sources := []Source{{Node: "n1", Path: "n1.conf"}, {Node: "n2", Path: "n2.conf"}}
	for name, tc := range map[string]struct {
		peers []Peer
		want  string // a line of the output, or a substring of the error
	}{
		"by source": {peers("10.0.0.9", "10.0.0.2", "10.0.0.1"), "\naddress: 10.0.0.1:7950\n"},
		"in order":  {peers("10.1.0.1", "10.1.0.2", "10.1.0.3"), "\naddress: 10.1.0.1:7950\n"},
		"by name":   {peers("10.1.0.3", "n2=10.1.0.2", "n1=10.1.0.1"), "\naddress: 10.1.0.1:7950\n"},
		"witness": {peers("n1=10.0.0.1", "n2=10.0.0.2", "w=10.0.0.3"),
			"peers: ['10.0.0.1:7950', '10.0.0.2:7950', '10.0.0.3:7950']"},
		"node without an address": {peers("n1=10.0.0.1", "a=10.0.0.2", "b=10.0.0.3"),
			"--peers has no address for node n2; add n2=ADDRESS"},
		"two": {peers("10.0.0.1", "10.0.0.2"),
			"two nodes cannot keep quorum: if either fails, the other is not a majority and must release its VIPs"},
		"none": {nil, "with --peers n1=ADDRESS,n2=ADDRESS,ADDRESS"},
	} {
		t.Run(name, func(t *testing.T) {
			res, err := Import(fsys, sources, Options{Election: config.ElectRaft, Cluster: "prod", Peers: tc.peers})
			if got := fmt.Sprintf("%s%v", res.YAML, err); !strings.Contains(got, tc.want) {
				t.Errorf("Import() output or error = %s, want it to contain %q", got, tc.want)
			}
		})
	}
}

// forEachKeyword calls test for each keyword of the grammar, with a file in which WORD marks its place.
func forEachKeyword(t *testing.T, test func(text, word string, k grammar.Keyword)) {
	t.Helper()
	const (
		file = "vrrp_instance V {\nWORD\n"
		end  = "interface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 10.0.0.200/24 } }\n"
	)
	within := map[string]string{
		"vrrp_instance":   file + end,
		"global_defs":     "global_defs {\nWORD\n}\n" + oneInstance,
		"vrrp_sync_group": "vrrp_sync_group G {\nWORD\ngroup { V }\n}\n" + oneInstance,
		"vrrp_script": "vrrp_script c {\nscript /bin/true\nWORD\n}\nvrrp_instance V {\ntrack_script { c }\n" +
			end,
		"vrrp_track_process": "vrrp_track_process c {\nprocess x\nWORD\n}\nvrrp_instance V {\ntrack_process { c }\n" +
			end,
		"track_file":     "track_file c {\nfile /x\nweight 0\nWORD\n}\nvrrp_instance V {\ntrack_file { c }\n" + end,
		"authentication": "vrrp_instance V {\nauthentication {\nWORD\n}\n" + end,
	}
	n := 0
	testKeyword := func(text, word string, k grammar.Keyword) {
		test(text, word, k)
		n++
	}
	for word, k := range grammar.Root {
		testKeyword("WORD\n"+oneInstance, word, k)
		for inner, ik := range k.Sub {
			testKeyword(within[cmp.Or(definitionKeywords[word], word)], inner, ik)
		}
	}
	for word, k := range grammar.Auth {
		testKeyword(within["authentication"], word, k)
	}
	if n < 200 {
		t.Errorf("tested %d keywords of the grammar, want at least 200", n)
	}
}

// TestEveryKeyword imports a file with and without each keyword of the grammar. If neither the
// output nor the report differs, the keyword is being dropped silently, which is right only if the
// grammar says that quorate does not need it.
func TestEveryKeyword(t *testing.T) {
	values := map[string]string{
		"state":                    "MASTER",
		"vrrp_version":             "3",
		"version":                  "3",
		"auth_type":                "AH",
		"notify_fifo":              "/run/x",
		"vrrp_notify_fifo":         "/run/x",
		"vrrp_strict":              "",
		"strict_mode":              "",
		"vrrp_min_garp":            "",
		"nopreempt":                "",
		"use_vmac":                 "",
		"file":                     "/y",
		"set_supplementary_groups": "",
		"track_interface":          "eth9",
	}
	// These keywords matter only together with other settings: a password or peers, version 3, a
	// script, a missing interface or node name, or an earlier nopreempt (see silent.txtar).
	contextOnly := strings.Fields(`auth_pass unicast_src_ip mcast_src_ip native_ipv6 v3_checksum_as_v2 router_id
		default_interface script_user enable_script_security set_supplementary_groups preempt`)
	// The importer decides from the rest of the file how to report these, so the grammar has no text for them.
	reportedLater := strings.Fields("vrrp_startup_delay vrrp_delay_after_boot unicast_fault_no_peer")
	forEachKeyword(t, func(text, word string, k grammar.Keyword) {
		value, ok := values[word]
		switch {
		case k.Shape == grammar.Section:
			return
		case k.Shape != grammar.Value:
			value = " { " + cmp.Or(value, "10.0.0.7") + " }"
		case !ok && grammar.MaxArguments(word, k) > 0:
			value = "7"
		}
		for _, mode := range []config.Election{config.ElectRaft, config.ElectVRRP} {
			result := func(line string) string {
				fsys, sources := singleFile(strings.Replace(text, "WORD", line, 1))
				res, err := Import(fsys, sources, Options{
					Election: mode,
					Cluster:  "prod",
					Peers:    peers("10.0.0.1", "10.0.0.2", "10.0.0.3"),
				})
				if err != nil {
					t.Fatalf("Import(file with the line %q) = %v, want no error", line, err)
				}
				checkValidConfig(t, line, res.YAML)
				var report strings.Builder
				if _, err := res.Report.WriteTo(&report); err != nil {
					t.Fatal(err)
				}
				return string(res.YAML) + report.String()
			}
			textForMode := k.StandaloneLoss
			if mode == config.ElectRaft {
				textForMode = k.ClusterChange
			}
			isUnneeded := !k.Translated && k.Class == "" && textForMode == "" && !slices.Contains(reportedLater, word)
			hasEffect := result(word+" "+value) != result("")
			if hasEffect == isUnneeded && !slices.Contains(contextOnly, word) {
				t.Errorf("with election: %v, the line \"%s %s\" changes the output or the report = %t, want %t",
					mode, word, value, hasEffect, !isUnneeded)
			}
		}
	})
}

// FuzzImport checks that the import of arbitrary text terminates, that every error is one line with
// a hint, and that any output is a valid configuration.
func FuzzImport(f *testing.F) {
	for _, s := range sampleTexts(f) {
		f.Add(s, true)
	}
	f.Add(oneInstance, false)
	f.Fuzz(func(t *testing.T, text string, standalone bool) {
		fsys, sources := singleFile(text)
		opt := Options{
			Election: config.ElectRaft,
			Cluster:  "prod",
			Peers:    peers("10.9.9.1", "10.9.9.2", "10.9.9.3"),
			Lenient:  true,
		}
		if standalone {
			opt.Election = config.ElectVRRP
		}
		res, err := Import(fsys, sources, opt)
		if err == nil {
			checkValidConfig(t, text, res.YAML)
			// Node n2 has the same file, but reads the lines for @n2.
			both := append(sources, Source{Node: "n2", Path: "n1.conf"})
			if res, err := Import(fsys, both, opt); err == nil {
				checkValidConfig(t, text, res.YAML)
			}
			return
		}
		joined, ok := err.(interface{ Unwrap() []error })
		if !ok {
			t.Fatalf("Import() error has type %T, want one that wraps a list of errors", err)
		}
		for _, err := range joined.Unwrap() {
			if !strings.Contains(err.Error(), "; ") || strings.Contains(err.Error(), "\n") {
				t.Errorf("Import() error = %q, want a single line with a hint after \"; \"", err)
			}
		}
	})
}
