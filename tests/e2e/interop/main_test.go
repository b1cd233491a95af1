package interop

import (
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// buildDir holds the program under test for the whole test run.
var buildDir string

var build = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

func TestMain(m *testing.M) {
	os.Exit(lab.RunTests(m, 8, &buildDir))
}

// requireProgram returns the path of a program, and skips the test if it is not installed.
func requireProgram(t *testing.T, program, debian string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skipf("%s is not installed (apt-get install %s)", program, debian)
	}
	return path
}

func addHost(t *testing.T, l *lab.Lab, name string, n int) *lab.Host {
	t.Helper()
	return must.Get(l.AddHost(name, n))(t)
}

// pause waits for d, while the captures keep recording.
func pause(d time.Duration) { <-time.After(d) }

var until = eventually.True
