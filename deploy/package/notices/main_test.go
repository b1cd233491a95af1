package main

import (
	"bytes"
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// TestEveryLinkedModule compares the notices with the build information of the binary.
func TestEveryLinkedModule(t *testing.T) {
	info := must.Get(buildinfo.ReadFile(must.Get(testbin.Build(t.TempDir()))(t)))(t)
	if len(info.Deps) == 0 {
		t.Fatal("the build information of quorate lists no modules, want some")
	}
	text := must.Get(generate("../../..", runtime.GOARCH, []string{"cmd/quorate"}))(t)
	names := []string{"quorate", "The Go standard library, " + info.GoVersion}
	for _, m := range info.Deps {
		if m.Replace != nil && m.Replace.Version != "(devel)" {
			m = m.Replace
		}
		names = append(names, m.Path+"@"+m.Version)
	}
	for _, name := range names {
		_, section, _ := strings.Cut(string(text), "\n==== "+name+" ====\n")
		section, _, _ = strings.Cut(section, "\n==== ")
		if !strings.Contains(strings.ToLower(section), "copyright") {
			t.Errorf("the notices of %s are %q, want the text of a licence", name, section)
		}
	}
}

// newTree creates a source tree with two programs in separate modules, and returns its root. The
// modules that they import are in local directories, so nothing is downloaded.
func newTree(t *testing.T) string {
	t.Helper()
	files := map[string]string{
		"LICENSE": "text of quorate",
		"go.mod": `module github.com/quorate/quorate
			go 1.27
			require example.com/lib v1.0.0
			require example.com/arm v1.1.0
			replace example.com/lib => ./lib
			replace example.com/arm => ./arm`,
		"daemon/main.go":     `package main; import (_ "example.com/lib/fork/linked"; _ "net/http"); func main() {}`,
		"daemon/main_arm.go": `package main; import _ "example.com/arm"`,
		"controller/go.mod": `module github.com/quorate/quorate/controller
			go 1.27
			require example.com/lib v1.0.0
			replace example.com/lib => ../lib`,
		"controller/main.go": `package main; import _ "example.com/lib/other"; func main() {}`,

		"arm/go.mod":  "module example.com/arm",
		"arm/arm.go":  "package arm",
		"arm/COPYING": "text of arm",

		"lib/go.mod":                 "module example.com/lib",
		"lib/LICENSE.md":             "text of lib",
		"lib/NOTICE":                 "text of the notice",
		"lib/PATENTS":                "text of the patent grant",
		"lib/fork/LICENSE-MIT":       "text of the fork",
		"lib/fork/linked/LICENSE":    "text of lib",
		"lib/fork/linked/license.go": "package linked // text of a source file",
		"lib/other/LICENSE":          "text of the other package",
		"lib/other/other.go":         "package other",
	}
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Do(t, os.WriteFile(path, []byte(text+"\n"), 0o644))
	}
	return root
}

func TestSelectedFiles(t *testing.T) {
	root := newTree(t)
	for _, tt := range []struct{ arch, programs, want string }{
		{"amd64", "daemon", "quorate, lib, the notice, the patent grant, the fork"},
		{"arm", "daemon", "quorate, arm, lib, the notice, the patent grant, the fork"},
		{"amd64", "daemon controller", "quorate, lib, the notice, the patent grant, the fork, the other package"},
	} {
		text := must.Get(generate(root, tt.arch, strings.Fields(tt.programs)))(t)
		var found []string
		for _, m := range regexp.MustCompile(`(?m)text of (.*)$`).FindAllSubmatch(text, -1) {
			found = append(found, string(m[1]))
		}
		if got := strings.Join(found, ", "); got != tt.want {
			t.Errorf("the notices of %s for %s have the texts of %q, want %q", tt.programs, tt.arch, got, tt.want)
		}
	}
}

// TestReproducible generates the notices in two directories, one of which has vendored its modules.
func TestReproducible(t *testing.T) {
	vendored := newTree(t)
	if out, err := exec.Command("go", "-C", vendored, "mod", "vendor").CombinedOutput(); err != nil {
		t.Fatalf("go mod vendor: %v\n%s", err, out)
	}
	want := string(must.Get(generate(newTree(t), "arm", []string{"daemon"}))(t))
	got := string(must.Get(generate(vendored, "arm", []string{"daemon"}))(t))
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("the notices of a second copy of the sources differ (-want +got):\n%s", d)
	}
	if goRoot := must.Get(standardLibrary(vendored))(t).root; strings.Contains(got, goRoot+"/") {
		t.Errorf("the notices name a file in %s, want no path of this machine", goRoot)
	}
}

// Neither a NOTICE nor the licence of a subdirectory can replace the licence of the module.
func TestMissingLicence(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"missing": os.Remove,
		"empty":   func(path string) error { return os.Truncate(path, 0) },
	} {
		root := newTree(t)
		must.Do(t, damage(filepath.Join(root, "lib/LICENSE.md")))
		const want = "example.com/lib@v1.0.0 has no LICENSE"
		if _, err := generate(root, "amd64", []string{"daemon"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("generate with a module whose licence is %s: error %v, want %q", name, err, want)
		}
	}
}

func TestGoRootWithoutLicence(t *testing.T) {
	std := newComponent("Go", t.TempDir())
	sys := newComponent("golang.org/x/sys@v0.1.0", filepath.Join(newTree(t), "lib"))
	replaceMissingGoLicence(std, map[string]*component{sys.name: sys})
	var out bytes.Buffer
	if err := std.write(&out); err != nil || !strings.Contains(out.String(), "text of lib") {
		t.Errorf("the notices of a GOROOT without LICENSE are %q (error %v), want those of %s", &out, err, sys.name)
	}
}
