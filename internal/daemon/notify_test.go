package daemon

import (
	"slices"
	"testing"
	"testing/synctest"
)

// Messages that are queued while systemd is not reading are sent later, in order. Watchdog
// keepalives are dropped during that time.
func TestNotifierNeverBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		reading := make(chan struct{})
		n := newNotifier(func(state string) {
			<-reading
			sent = append(sent, state)
		})
		states := []string{"READY=1", watchdogMessage, watchdogMessage, "RELOADING=1", watchdogMessage, "READY=1"}
		for _, state := range states {
			n.enqueue(state)
		}
		synctest.Wait()
		if len(sent) > 0 {
			t.Fatalf("the notifier sent %q while systemd was not reading, want nothing", sent)
		}
		close(reading)
		synctest.Wait()
		n.enqueue(watchdogMessage)
		synctest.Wait()
		if want := []string{"READY=1", "RELOADING=1", "READY=1", watchdogMessage}; !slices.Equal(sent, want) {
			t.Errorf("after systemd resumed reading, the notifier has sent %q, want %q", sent, want)
		}
	})
}
