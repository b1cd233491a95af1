package compat

import (
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestExamplesCompileOutside compiles the examples of the public packages in a module of their own,
// which cannot import anything from internal.
func TestExamplesCompileOutside(t *testing.T) {
	t.Parallel()
	root := must.Get(filepath.Abs("../.."))(t)
	dir := t.TempDir()
	write := func(name, content string) {
		path := filepath.Join(dir, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Do(t, os.WriteFile(path, []byte(content), 0o644))
	}
	release, _, _ := strings.Cut(runtime.Version(), " ") // experiments follow after a space
	write("go.mod", fmt.Sprintf("module example.com/outside\n\ngo %s\n", strings.TrimPrefix(version.Lang(release), "go")))
	write("go.work", fmt.Sprintf("go %s\n\nuse .\nuse %q\n", strings.TrimPrefix(release, "go"), root))
	for _, pkg := range []string{"election", "fsm", "vipctl", "vipctl/fence", "vrrpcompat"} {
		example := filepath.Join(pkg, "example_test.go")
		write(example, string(must.Get(os.ReadFile(filepath.Join(root, example)))(t)))
	}
	vet := exec.Command("go", "vet", "./...")
	vet.Dir = dir
	if out, err := vet.CombinedOutput(); err != nil {
		t.Errorf("the examples do not compile in another module: %v\n%s", err, out)
	}
}
