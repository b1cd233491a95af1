//go:build race

package bubble

import "testing"

// The race detector makes a run five times as slow. It finds races even if they do no harm, so a
// few runs are enough.
const longSeeds = 2

// skipWithRaceDetector skips a slow test, unless -bubble.seeds asks for runs. Use it only if the other
// tests execute every statement of the concurrent packages that this test does; see docs/maintainers/testing.md.
func skipWithRaceDetector(t *testing.T) {
	t.Helper()
	if *seeds == 0 {
		t.Skip("runs without the race detector, because other tests cover its concurrency")
	}
}
