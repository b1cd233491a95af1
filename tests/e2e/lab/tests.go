package lab

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// NewForTest cleans up after killed test runs, and returns a lab that is closed when the test ends.
// The lab's directory is kept if the test fails. NewForTest skips the test unless it runs as root.
// The test fails when it ends if two nodes of a Cluster have ever served a VIP at once.
//
// The directory is in memory while the test runs. The daemons measure their disks, and their timeouts
// and findings depend on the result, so the machine's own disk must not take part in a test.
func NewForTest(t testing.TB) *Lab {
	t.Helper()
	prepareMachine(t)
	dir := must.Get(newMemoryDir())(t)
	t.Cleanup(func() {
		if t.Failed() {
			must.Do(t, persistMemoryDir(dir))
		} else {
			must.Do(t, removeMemoryDir(dir))
		}
	})
	return newForTest(t, dir)
}

// NewForTestOnDisk is like NewForTest for a test whose files are too large for memory.
func NewForTestOnDisk(t testing.TB) *Lab {
	t.Helper()
	prepareMachine(t)
	dir := must.Get(os.MkdirTemp("", "quorate-lab-"))(t)
	t.Cleanup(func() {
		if !t.Failed() {
			must.Do(t, os.RemoveAll(dir))
		}
	})
	return newForTest(t, dir)
}

func prepareMachine(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("this test creates network namespaces and needs root")
	}
	must.Get(CleanUpStale())(t)
}

func newForTest(t testing.TB, dir string) *Lab {
	t.Helper()
	l := must.Get(New(Options{Dir: dir, OnRetry: func(err error) { eventually.RecordRetry(t, "%v", err) }}))(t)
	t.Cleanup(func() {
		l.checkClusters(t)
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("logs and configurations: %s", dir)
		}
	})
	return l
}

// RunTests runs the tests of a package and returns the exit code. It is meant for tests that mostly
// wait for timers, so parallel may exceed the number of CPUs. Unless -parallel is given, RunTests
// runs that many tests at once. It sets *dir to a temporary directory for building the program
// under test, and removes the directory afterwards.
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
	// On a busy machine each thread gets little CPU time. With few threads, all tests would wait
	// for one that has been preempted.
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
