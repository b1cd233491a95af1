package smoke

import (
	"bytes"
	"os"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// If any reachable code looks up methods by reflection, as templates do, the linker keeps every
// exported method. That adds megabytes to the memory that the daemon locks.
func TestLinkerPrunesMethods(t *testing.T) {
	// Even a stripped binary has the names of its functions, for stack traces.
	const used, unused = "cobra.(*Command).ExecuteC", "cobra.(*Command).DebugFlags"
	path := must.Get(testbin.Build(t.TempDir()))(t)
	binary := must.Get(os.ReadFile(path))(t)
	if !bytes.Contains(binary, []byte(used)) {
		t.Fatalf("the binary lacks the name %s, so this test cannot tell which methods it has", used)
	}
	if bytes.Contains(binary, []byte(unused)) {
		t.Errorf("the binary has the unused method %s, want it pruned. To find the cause, run "+
			"`go build -o /dev/null -ldflags=-dumpdep ./cmd/quorate 2>&1 | grep ReflectMethod`", unused)
	}
}
