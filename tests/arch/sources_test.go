package arch

import (
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

var loadProject = sync.OnceValues(func() ([]sourceFile, error) { return loadSources(os.DirFS("../..")) })

// projectSources returns the Go files of the project. All tests share their syntax trees.
func projectSources(t *testing.T) []sourceFile {
	t.Helper()
	return slices.Clone(must.Get(loadProject())(t))
}
