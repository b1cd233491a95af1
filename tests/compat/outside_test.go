package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestExamplesCompileOutside compiles the examples of the public packages in a module of their own,
// which cannot import anything from internal.
func TestExamplesCompileOutside(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	root := must.Get(filepath.Abs("../.."))(t)
	dir := t.TempDir()
	write := func(name, content string) {
		path := filepath.Join(dir, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Do(t, os.WriteFile(path, []byte(content), 0o644))
	}
	release, _, _ := strings.Cut(runtime.Version(), " ") // experiments follow after a space
	goLine := "go " + strings.TrimPrefix(release, "go") + "\n"
	write("go.mod", "module example.com/outside\n"+goLine)
	write("go.work", goLine+fmt.Sprintf("use .\nuse %q\n", root))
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
