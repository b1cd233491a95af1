// Package eventually is for tests with real clocks and processes, on machines that may be busy.
//
// Such a test asserts what holds on every machine: what is safe, and what comes in the end. How soon it comes is measured, in
// tests/tools/bench and in virtual time. What a busy machine alone can spoil is tried again.
package eventually

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// More is what a busy machine is given beyond the time that an idle one needs.
const Slack = 3 * time.Minute

// Until polls until something is so. The limit is for an idle machine. A look that takes long, as one does that starts a program, is
// followed by a longer pause.
func True(t testing.TB, desc string, timeout time.Duration, cond func() bool) {
	t.Helper()
	for start, lastPoll := time.Now(), time.Now(); !cond(); lastPoll = time.Now() {
		if elapsed := time.Since(start); elapsed > timeout+Slack {
			t.Fatalf("not within %v: %s", elapsed.Round(time.Second), desc)
		}
		time.Sleep(min(10*time.Millisecond+10*time.Since(lastPoll), 200*time.Millisecond))
	}
}

// attempts is how often a test is tried before what spoilt it counts.
const maxAttempts = 3

// Spoilt says what is not as it should be, where a busy machine can be the reason: a process that stood still for
// longer than a lease has lost its group, for instance.
type RetryFunc func(format string, args ...any)

// Attempts runs a test until nothing has spoilt it, and fails if something did each time: a fault of the product is there
// each time. What no machine excuses, such as two owners, the test reports as any other does, and is not run again.
func Passes(t *testing.T, run func(*testing.T, RetryFunc)) {
	t.Helper()
	for n := 1; ; n++ {
		softFailures := 0
		passed := t.Run(fmt.Sprintf("attempt %d", n), func(t *testing.T) {
			run(t, func(format string, args ...any) {
				t.Helper()
				softFailures++
				if n == maxAttempts {
					t.Errorf(format, args...)
				} else {
					t.Logf("to be tried again, for this machine may be busy: "+format, args...)
				}
			})
		})
		if !passed || softFailures == 0 {
			return
		}
	}
}

// HasRoom reports whether the hosts of two packages of tests fit into the kernel's table of neighbours, which all namespaces share. Linux
// has room for 1,024 unless it is told otherwise, and the hosts of one package have half of that. When it is full, frames are lost.
func HasLargeNeighborTable() bool {
	for _, family := range []string{"ipv4", "ipv6"} {
		text, _ := os.ReadFile("/proc/sys/net/" + family + "/neigh/default/gc_thresh3")
		if n, err := strconv.Atoi(strings.TrimSpace(string(text))); err != nil || n < 4096 {
			return false
		}
	}
	return true
}
