package arch

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/tests/testutil/must"
)

const module = "github.com/quorate/quorate"

// TestLayers prints the package table by layer, and fails for each violation of it in the source
// tree.
func TestLayers(t *testing.T) {
	root := os.DirFS("../..")
	mod := must.Get(fs.ReadFile(root, "go.mod"))(t)
	if !regexp.MustCompile(`(?m)^module ` + regexp.QuoteMeta(module) + `$`).Match(mod) {
		t.Fatalf("../../go.mod does not declare the module %s", module)
	}
	for l := layerCommand; l >= layerBase; l-- {
		t.Logf("layer %s", l)
		for _, p := range table {
			if p.layer == l {
				mark := ""
				if p.pure {
					mark = "  (pure)"
				}
				t.Logf("    %-22s %s%s", p.path, p.purpose, mark)
			}
		}
	}
	sources := must.Get(loadSources(root))(t)
	for _, v := range check(module, table, sources) {
		t.Error(v)
	}
}

// TestTable checks that the package table is consistent.
func TestTable(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range table {
		if seen[p.path] || p.purpose == "" || p.layer < layerBase || p.layer > layerTests {
			t.Errorf("table entry %s: duplicate %v, purpose %q, layer %d; want a unique path, a purpose and a valid layer",
				p.path, seen[p.path], p.purpose, p.layer)
		}
		seen[p.path] = true
		if (p.layer <= layerPure) != p.pure && p.layer != layerInternal {
			t.Errorf("table entry %s: pure = %v, want %v in layer %s", p.path, p.pure, !p.pure, p.layer)
		}
		for target, why := range p.externalImports {
			if why == "" || !p.pure || p.layer == layerBase {
				t.Errorf("table entry %s (pure %v, layer %s) allows the external import %s with reason %q; "+
					"want a reason, and a pure package above the base layer", p.path, p.pure, p.layer, target, why)
			}
		}
	}
	for _, p := range table {
		for _, e := range p.peerImports {
			if !seen[e] {
				t.Errorf("table entry %s: peerImports lists %s, which is not in the table", p.path, e)
			}
		}
	}
}

// TestUtilIsGeneric checks that internal/util holds no domain code: its packages import only each
// other.
func TestUtilIsGeneric(t *testing.T) {
	for _, s := range projectSources(t) {
		if s.isTest() || !strings.HasPrefix(s.pkg, "internal/util/") {
			continue
		}
		for _, imp := range s.ast.Imports {
			rel, inModule := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), module+"/")
			if inModule && !strings.HasPrefix(rel, "internal/util/") {
				t.Errorf("%s imports %s, want only imports from internal/util: move the code to its subject",
					s.pkg, rel)
			}
		}
	}
}

// TestConfigDoesNotImportWitness checks that reading a configuration does not depend on the witness
// protocol, directly or indirectly. The layers alone would allow that import.
func TestConfigDoesNotImportWitness(t *testing.T) {
	forbidImport(t, "internal/config", "internal/witness")
}

// TestDaemonDoesNotImportCLI checks that the daemon does not depend on the command line, directly or
// indirectly.
func TestDaemonDoesNotImportCLI(t *testing.T) {
	forbidImport(t, "internal/daemon", "internal/cli")
}

// forbidImport fails for each chain of imports from the package from to a package in folder.
func forbidImport(t *testing.T, from, folder string) {
	t.Helper()
	imports := map[string][]string{}
	for _, s := range projectSources(t) {
		if s.isTest() {
			continue
		}
		for _, imp := range s.ast.Imports {
			if rel, ok := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), module+"/"); ok {
				imports[s.pkg] = append(imports[s.pkg], rel)
			}
		}
	}
	visited := map[string]bool{}
	var visit func(pkg, chain string)
	visit = func(pkg, chain string) {
		if visited[pkg] {
			return
		}
		visited[pkg] = true
		if strings.HasPrefix(pkg+"/", folder+"/") {
			t.Errorf("import chain %s, want none from %s to %s", chain, from, folder)
			return
		}
		for _, next := range imports[pkg] {
			visit(next, chain+" -> "+next)
		}
	}
	visit(from, from)
}

// testTable is the package table of validTree.
var testTable = []packageSpec{
	{path: "base", layer: layerBase, pure: true},
	{
		path:            "think",
		layer:           layerPure,
		pure:            true,
		externalImports: map[string]string{"github.com/mdlayher/arp": "codec", "example.org/codec": "codec"},
	},
	{path: "think2", layer: layerPure, pure: true},
	{path: "think/do", layer: layerIO, peerImports: []string{"think/help"}},
	{path: "think/help", layer: layerIO},
	{path: "in/core", layer: layerInternal, pure: true},
	{path: "in", layer: layerInternal, peerImports: []string{"in/core"}},
	{path: "cmd", layer: layerCommand},
	{path: "tests/e2e/lab", layer: layerTests},
	{path: "tests/tools/run", layer: layerTests},
}

// validTree returns a source tree that conforms to testTable.
func validTree() fstest.MapFS {
	m := fstest.MapFS{}
	for _, p := range testTable {
		name := p.path[strings.LastIndex(p.path, "/")+1:]
		if p.path == "cmd" {
			name = "main"
		}
		m[p.path+"/doc.go"] = &fstest.MapFile{
			Data: []byte("// Package " + name + " is a test fixture.\npackage " + name + "\n"),
		}
	}
	return m
}

// TestEachRuleIsEnforced adds one file to a valid tree, and checks that exactly the expected
// violation is reported, if any.
func TestEachRuleIsEnforced(t *testing.T) {
	imp := func(path string) string { return "import _ \"m/" + path + "\"\n" }
	tests := []struct {
		name, file, src string
		want            string // substring of the only violation, or empty if there is none
	}{
		{"empty file", "think/a.go", "package think\n", ""},
		{"lower layer", "think/a.go", "package think\n" + imp("base"), ""},
		{"higher layer", "base/a.go", "package base\n" + imp("think"),
			"base (layer base) imports think (layer pure): a higher layer must not be imported"},
		{"pure imports IO layer", "think/a.go", "package think\n" + imp("think/do"), "a higher layer must not be imported"},
		{"cmd imports tests", "cmd/a.go", "package main\n" + imp("tests/e2e/lab"),
			"cmd (layer command) imports tests/e2e/lab (layer tests)"},
		{"test file imports any layer", "think/a_test.go", "package think\n" + imp("tests/e2e/lab") + imp("cmd"), ""},
		{"import within tests layer", "tests/tools/run/a.go", "package run\n" + imp("tests/e2e/lab"), ""},
		{"same layer", "think/a.go", "package think\n" + imp("think2"), "think and think2 are both in layer pure"},
		{"same layer, peer import", "in/a.go", "package in\n" + imp("in/core"), ""},
		{"same layer, reverse import", "in/core/a.go", "package core\n" + imp("in"), "both in layer internal"},
		{"same layer, helper", "think/do/a.go", "package do\n" + imp("think/help"), ""},
		{"pure internal package imports IO layer", "in/core/a.go", "package core\n" + imp("think/do"),
			"pure package in/core imports think/do, which is not pure"},
		{"new directory", "new/a.go", "// Package new is new.\npackage new\n", "new: not in the table"},
		{"new directory with only tests", "new/a_test.go", "package new\n", ""},
		{"testdata is ignored", "think/testdata/a.go", "package broken\nfunc (", ""},

		{"other module", "think/a.go", "package think\nimport _ \"example.org/x\"\n",
			"pure package think imports example.org/x"},
		{"other module, allowed", "think/a.go", "package think\nimport _ \"example.org/codec\"\n", ""},
		{"other module, allowed elsewhere", "base/a.go", "package base\nimport _ \"example.org/codec\"\n",
			"pure package base imports example.org/codec"},
		{"other module in IO layer", "think/do/a.go", "package do\nimport _ \"example.org/x\"\n", ""},
		{"codec's client", "think/a.go", "package think\nimport \"github.com/mdlayher/arp\"\nvar c arp.Client\n",
			"uses github.com/mdlayher/arp.Client"},
		{"codec's packet", "think/a.go", "package think\nimport \"github.com/mdlayher/arp\"\nvar p arp.Packet\n", ""},

		{"clock", "think/a.go", "package think\nimport \"time\"\nvar t = time.Now()\n", "uses time.Now"},
		{"clock as a value", "think/a.go", "package think\nimport \"time\"\nvar f = time.Since\n", "uses time.Since"},
		{"clock renamed", "think/a.go", "package think\nimport clock \"time\"\nfunc f() { clock.Sleep(1) }\n",
			"uses time.Sleep"},
		{"clock by dot", "think/a.go", "package think\nimport . \"time\"\nvar t = Now()\n", "by dot"},
		{"timer", "think/a.go", "package think\nimport \"time\"\nvar t *time.Timer\n", "uses time.Timer"},
		{"duration", "think/a.go", "package think\nimport \"time\"\nvar t = 3 * time.Second\n", ""},
		{"a variable called time", "think/a.go",
			"package think\nimport _ \"time\"\ntype c struct{ Now int }\nfunc f(time c) int { return time.Now }\n", ""},
		{"clock in IO layer", "think/do/a.go", "package do\nimport \"time\"\nvar t = time.Now()\n", ""},
		{"clock in pure internal package", "in/core/a.go", "package core\nimport \"time\"\nvar t = time.Until\n",
			"uses time.Until"},
		{"socket", "think/a.go", "package think\nimport \"net\"\nvar d = net.Dial\n", "uses net.Dial"},
		{"MAC address", "think/a.go", "package think\nimport \"net\"\nvar d net.HardwareAddr\n", ""},
		{"address", "think/a.go", "package think\nimport \"net/netip\"\nvar d netip.Addr\n", ""},
		{"goroutine", "think/a.go", "package think\nfunc f() { go f() }\n", "starts a goroutine"},
		{"channel", "think/a.go", "package think\ntype t chan int\n", "has a channel"},
		{"receive", "think/a.go", "package think\nfunc f(c t) { <-c }\n", "receives from a channel"},
		{"send", "think/a.go", "package think\nfunc f(c t) { c <- 1 }\n", "sends on a channel"},
		{"select", "think/a.go", "package think\nfunc f() { select {} }\n", "selects among channels"},
		{"print", "think/a.go", "package think\nimport \"fmt\"\nfunc f() { fmt.Println() }\n", "uses fmt.Println"},
		{"build constraint", "think/a_windows.go", "package think\nimport _ \"os\"\n", "imports os"},

		{"unfinished", "think/do/a.go", "package do\n\n// " + unfinishedMarker + ": later\n",
			"think/do/a.go:3: contains " + unfinishedMarker},
		{"unfinished test", "think/do/a_test.go", "package do\n// " + unfinishedMarker + "\n",
			"contains " + unfinishedMarker},
		{"no package comment", "think2/doc.go", "package think2\n", "think2: no package comment"},
		{"copyright comment only", "think2/doc.go", "// Copyright.\npackage think2\n", "think2: no package comment"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			found := violationsWith(t, tt.file, tt.src)
			switch {
			case tt.want == "" && len(found) == 0:
			case tt.want != "" && len(found) == 1 && strings.Contains(found[0], tt.want):
			default:
				t.Errorf("check() with %s = %q, want one violation containing %q (none if empty)",
					tt.file, found, tt.want)
			}
		})
	}
}

func TestImpureImports(t *testing.T) {
	for _, target := range []string{
		"os", "sync", "sync/atomic", "math/rand", "math/rand/v2", "crypto/rand", "log", "log/slog",
		"context", "runtime", "syscall", "unsafe", "io", "net/http", "os/exec", "C", "golang.org/x/sys/unix",
	} {
		found := violationsWith(t, "think/a.go", "package think\nimport _ \""+target+"\"\n")
		if len(found) != 1 || !strings.Contains(found[0], "imports "+target) {
			t.Errorf("check() of a pure package that imports %s = %q, want one violation naming that import", target, found)
		}
	}
}

// TestMissingFolder checks that a table entry without a directory is reported.
func TestMissingFolder(t *testing.T) {
	tree := validTree()
	delete(tree, "think2/doc.go")
	sources := must.Get(loadSources(tree))(t)
	found := check("m", testTable, sources)
	if len(found) != 1 || !strings.HasPrefix(found[0], "think2: in the table but not in the tree") {
		t.Errorf("check() without the directory think2 = %q, want one violation that reports it missing", found)
	}
}

func TestLoadRefuses(t *testing.T) {
	if _, err := loadSources(fstest.MapFS{}); err == nil {
		t.Error("loadSources(empty tree) succeeded, want an error so that a wrong root is noticed")
	}
	if _, err := loadSources(fstest.MapFS{"a/a.go": {Data: []byte("package a\nfunc (")}}); err == nil {
		t.Error("loadSources(file with a syntax error) succeeded, want an error")
	}
}

// violationsWith returns the violations in validTree after one file is added to it.
func violationsWith(t *testing.T, file, src string) []string {
	t.Helper()
	tree := validTree()
	tree[file] = &fstest.MapFile{Data: []byte(src)}
	sources := must.Get(loadSources(tree))(t)
	return check("m", testTable, sources)
}
