package bubble

import (
	"flag"
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/tests/sim/misses"
)

var allowMisses = flag.Bool("allow-misses", false, "tolerate misses in a few runs, as make seeds does")

// The rate of misses applies to the whole package, because most tests make only a few runs.
var numRuns, numMisses atomic.Int64

func TestMain(m *testing.M) {
	code := m.Run()
	if err := misses.CheckRate(int(numMisses.Load()), int(numRuns.Load())); err != nil {
		fmt.Println("FAIL:", err)
		code = 1
	}
	os.Exit(code)
}

// missf reports that something took longer than its bound. Without -allow-misses, that ends the test.
func (c *testCluster) missf(format string, args ...any) {
	c.t.Helper()
	if !*allowMisses {
		c.fail(format, args...)
	}
	numMisses.Add(1)
	misses.Record(c.t, fmt.Sprintf("seed %d: %s", c.seed, fmt.Sprintf(format, args...)))
}
