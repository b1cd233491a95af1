package scenarios

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// buildDir holds the binaries under test for the whole test run.
var buildDir string

// buildQuorate builds quorate once.
var buildQuorate = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

func TestMain(m *testing.M) {
	if err := lab.RaisePriority(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// Short leases expire when the machine is saturated, so run only three tests per CPU. Six tests
	// already use half of the kernel's neighbour table, which all namespaces share.
	os.Exit(lab.RunTests(m, min(3*runtime.NumCPU(), 6), &buildDir))
}
