package main

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
)

// A signal that ends the wait for a starting voter must not also cut the shutdown short.
func TestSignalEndsStopDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		endDelay := make(chan struct{})
		go func() { <-endDelay }()
		synctest.Wait()
		signals := make(chan os.Signal, 2)
		signals <- syscall.SIGTERM
		signals <- syscall.SIGINT
		if got, _ := awaitExitSignal(t.Context(), signals, endDelay); got != syscall.SIGINT {
			t.Errorf("awaitExitSignal = %v, want SIGINT, because SIGTERM only ends the delay", got)
		}
	})
}
