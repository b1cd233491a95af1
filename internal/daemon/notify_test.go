package daemon

import (
	"slices"
	"testing"
	"testing/synctest"
)

// TestNotifierNeverBlocks: what is told while nobody listens is said later, in order, and
// that the process was alive is not.
func TestNotifierNeverBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said []string
		listening := make(chan struct{})
		n := newNotifier(func(state string) {
			<-listening
			said = append(said, state)
		})
		for _, state := range []string{"READY=1", watchdogMessage, watchdogMessage, "RELOADING=1", watchdogMessage,
			"READY=1"} {
			n.enqueue(state)
		}
		synctest.Wait()
		if len(said) > 0 {
			t.Fatalf("said %q to nobody", said)
		}
		close(listening)
		synctest.Wait()
		n.enqueue(watchdogMessage)
		synctest.Wait()
		if want := []string{"READY=1", "RELOADING=1", "READY=1", watchdogMessage}; !slices.Equal(said, want) {
			t.Errorf("said %q, want %q", said, want)
		}
	})
}
