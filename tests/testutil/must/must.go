// Package must provides helpers that fail a test immediately on an error. Use them for setup steps
// that are not the subject of the test.
package must

import "testing"

// Do fails the test immediately if err is not nil.
func Do(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Get takes the results of a call and returns a function that yields the value, or fails the test
// immediately if err is not nil:
//
//	f := must.Get(os.Open(name))(t)
func Get[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		Do(t, err)
		return v
	}
}
