// Package background runs a part of the product while a test goes on.
package background

import (
	"context"
	"sync"
	"testing"
)

// Run calls run, and ends its context when the test ends, or when stop is called. Then run has to return nil.
func Run(t testing.TB, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run ended with an error: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}
