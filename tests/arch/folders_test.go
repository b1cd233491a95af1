package arch

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A folderGraph records the imports between the top-level folders of internal. For each folder and
// each other folder that it imports, the graph describes one such import.
type folderGraph map[string]map[string]string

// topFolder returns the top-level folder of internal that contains the package pkg.
func topFolder(pkg string) (folder string, ok bool) {
	rest, ok := strings.CutPrefix(pkg, "internal/")
	folder, _, _ = strings.Cut(rest, "/")
	return folder, ok
}

// newFolderGraph returns the graph of the sources, apart from tests.
func newFolderGraph(module string, sources []sourceFile) folderGraph {
	g := folderGraph{}
	for _, s := range sources {
		from, ok := topFolder(s.pkg)
		if !ok || s.isTest() {
			continue
		}
		if g[from] == nil {
			g[from] = map[string]string{}
		}
		for _, imp := range s.ast.Imports {
			pkg, inModule := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), module+"/")
			if to, ok := topFolder(pkg); inModule && ok && to != from {
				g[from][to] = s.pkg + " imports " + pkg
			}
		}
	}
	return g
}

// findCycle returns the imports that form a cycle, or nil if the graph has none.
func (g folderGraph) findCycle() []string {
	acyclic := map[string]bool{} // folders that lead to no cycle
	// The folders in chain lead to folder, and imports[i] leaves chain[i].
	var visit func(folder string, chain, imports []string) []string
	visit = func(folder string, chain, imports []string) []string {
		if i := slices.Index(chain, folder); i >= 0 {
			return imports[i:]
		}
		if acyclic[folder] {
			return nil
		}
		for _, next := range slices.Sorted(maps.Keys(g[folder])) {
			if cycle := visit(next, append(chain, folder), append(imports, g[folder][next])); cycle != nil {
				return cycle
			}
		}
		acyclic[folder] = true
		return nil
	}
	for _, folder := range slices.Sorted(maps.Keys(g)) {
		if cycle := visit(folder, nil, nil); cycle != nil {
			return cycle
		}
	}
	return nil
}

// TestFoldersHaveNoCycle checks that the top-level folders of internal can be read from the bottom
// up. The compiler rejects only cycles between packages, which subpackages easily avoid.
func TestFoldersHaveNoCycle(t *testing.T) {
	sources := projectSources(t)
	if cycle := newFolderGraph(module, sources).findCycle(); cycle != nil {
		t.Errorf("the folders of internal form a cycle, want none: move the shared code to a lower folder\n\t%s",
			strings.Join(cycle, "\n\t"))
	}
}

func TestFindCycle(t *testing.T) {
	tests := []struct {
		name    string
		imports map[string]string // the package that each file imports
		want    []string
	}{
		{
			name: "two routes to one folder",
			imports: map[string]string{
				"internal/a/1.go": "m/internal/b",
				"internal/a/2.go": "m/internal/c",
				"internal/b/1.go": "m/internal/c",
			},
		},
		{
			name:    "within a folder",
			imports: map[string]string{"internal/a/1.go": "m/internal/a/x", "internal/a/y/1.go": "m/internal/a"},
		},
		{
			name:    "through a test",
			imports: map[string]string{"internal/a/1.go": "m/internal/b", "internal/b/1_test.go": "m/internal/a"},
		},
		{
			name:    "through another module",
			imports: map[string]string{"internal/a/1.go": "m/internal/b", "internal/b/1.go": "other/internal/a"},
		},
		{
			name:    "through a subpackage",
			imports: map[string]string{"internal/a/1.go": "m/internal/b/x", "internal/b/1.go": "m/internal/a"},
			want:    []string{"internal/a imports internal/b/x", "internal/b imports internal/a"},
		},
		{
			name: "three folders, reached from a fourth",
			imports: map[string]string{
				"internal/a/1.go":   "m/internal/b",
				"internal/b/1.go":   "m/internal/c",
				"internal/c/x/1.go": "m/internal/d",
				"internal/d/1.go":   "m/internal/b/y",
			},
			want: []string{
				"internal/b imports internal/c", "internal/c/x imports internal/d", "internal/d imports internal/b/y",
			},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tree := fstest.MapFS{}
			for file, pkg := range tt.imports {
				tree[file] = &fstest.MapFile{Data: []byte("package p\nimport _ \"" + pkg + "\"\n")}
			}
			sources := must.Get(loadSources(tree))(t)
			if got := newFolderGraph("m", sources).findCycle(); !slices.Equal(got, tt.want) {
				t.Errorf("findCycle() with the imports %v = %q, want %q", tt.imports, got, tt.want)
			}
		})
	}
}
