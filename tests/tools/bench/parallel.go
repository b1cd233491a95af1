package main

import "sync"

// inParallel calls f for all items at once, and returns the results and the errors in the order of
// the items.
func inParallel[T, R any](items []T, f func(T) (R, error)) ([]R, []error) {
	return inParallelAtMost(len(items), items, f)
}

// inParallelAtMost is like inParallel, but runs at most limit calls at once. They start in order.
func inParallelAtMost[T, R any](limit int, items []T, f func(T) (R, error)) ([]R, []error) {
	running := make(chan struct{}, limit)
	results := make([]R, len(items))
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		running <- struct{}{}
		wg.Go(func() {
			results[i], errs[i] = f(item)
			<-running
		})
	}
	wg.Wait()
	return results, errs
}
