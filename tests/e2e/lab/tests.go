package lab

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// For makes a lab that goes with a test, after removing what killed runs left. Its directory stays if the test fails.
func NewForTest(t testing.TB) *Lab {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("SKIPPED: this test makes network namespaces and needs root")
	}
	if _, err := CleanUpStale(); err != nil {
		t.Fatal(err)
	}
	l, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("logs and configurations: %s", l.dir)
		} else if err := os.RemoveAll(l.dir); err != nil {
			t.Error(err)
		}
	})
	return l
}

// RunTests runs a package's tests that wait for timers most of the time: unless the command line says how many, this many at once, which
// is more than there are processors, and half as many again where the kernel has room for their neighbours. dir is where they may
// build the program under test, until they are done. It returns the exit code.
func RunTests(m interface{ Run() int }, parallel int, dir *string) int {
	flag.Parse()
	code, err := runTests(m, parallel, dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

func runTests(m interface{ Run() int }, parallel int, dir *string) (code int, err error) {
	if eventually.HasLargeNeighborTable() {
		parallel += parallel / 2
	}
	// On a busy machine each thread gets little. With few of them, all tests wait for one that has lost its processor.
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), parallel))
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set(strconv.Itoa(parallel)); err != nil {
			return 0, err
		}
	}
	if *dir, err = os.MkdirTemp("", "quorate-build-"); err != nil {
		return 0, err
	}
	code = m.Run()
	return code, os.RemoveAll(*dir)
}
