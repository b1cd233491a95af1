// Package background runs a component in a goroutine for the duration of a test.
package background

import (
	"context"
	"sync"
	"testing"
)

// Run calls run in a new goroutine. When the test ends or stop is called, it cancels run's context
// and waits for run to return. The test fails if run returns an error.
func Run(t testing.TB, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the component running in the background returned %v, want nil", err)
		}
	})
	t.Cleanup(stop)
	return stop
}
