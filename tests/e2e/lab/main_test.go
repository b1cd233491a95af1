package lab

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"
)

// printTimeEnv is the environment variable that makes the test binary print the time in a loop.
// Each line has the wall clock in seconds and the boot time in nanoseconds.
const printTimeEnv = "QUORATE_LAB_PRINT_TIME"

func TestMain(m *testing.M) {
	for os.Getenv(printTimeEnv) != "" {
		fmt.Println(time.Now().Unix(), int64(Now()))
		time.Sleep(20 * time.Millisecond)
	}
	if err := RaisePriority(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// The tests mostly wait for timers. They build nothing, so the directory is unused.
	os.Exit(RunTests(m, min(3*runtime.NumCPU(), 6), new(string)))
}
