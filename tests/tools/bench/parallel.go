package main

import "sync"

// inParallel calls f for all items at once, and returns the results and the errors in the order of
// the items.
func inParallel[T, R any](items []T, f func(T) (R, error)) ([]R, []error) {
	results := make([]R, len(items))
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { results[i], errs[i] = f(item) })
	}
	wg.Wait()
	return results, errs
}
