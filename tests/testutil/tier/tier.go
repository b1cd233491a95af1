// Package tier divides the tests into two tiers.
//
// The short tier is what `make test` and a plain `go test ./...` run. The long tier adds the
// end-to-end tests, the slowest cases of each package and more seeds for the searches. It is
// selected by the environment variable QUORATE_LONG_TESTS=1, which `make test-all` sets.
// `make gate` sets it too, for a fixed selection of tests.
package tier

import (
	"os"
	"testing"
)

// EnvVar is the environment variable that selects the long tier if it is set to 1.
const EnvVar = "QUORATE_LONG_TESTS"

// IsLong reports whether the long tier is selected.
//
// Call IsLong and Size from a test, and not from TestMain or a variable initializer. Go's test
// cache notices only the environment variables that are read while the tests run, and would
// otherwise report the result of one tier for the other.
func IsLong() bool { return os.Getenv(EnvVar) == "1" }

// Long skips the test unless the long tier is selected.
func Long(t testing.TB) {
	t.Helper()
	if !IsLong() {
		t.Skip("long test: run make test-all, or set " + EnvVar + "=1")
	}
}

// Size returns the size of a search, such as its number of seeds, in the selected tier.
func Size(short, long int) int {
	if IsLong() {
		return long
	}
	return short
}
