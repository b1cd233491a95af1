package carrier

import (
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/kernel"
)

func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var unplugged atomic.Bool
		var polls atomic.Int64
		calls := make(chan string, 10)
		m := New(Config{
			Locate: func() map[netip.Addr]int {
				if unplugged.Load() { // a network manager has removed the address
					return nil
				}
				return map[netip.Addr]int{netip.MustParseAddr("10.0.0.1"): 2}
			},
			OnLocated: func(indexOf map[netip.Addr]int) {
				if index := indexOf[netip.MustParseAddr("10.0.0.1")]; index != 2 {
					t.Errorf("OnLocated got the index %d, want 2 even after the address was removed", index)
				}
			},
			Link: func(string) (kernel.LinkInfo, error) {
				polls.Add(1)
				return kernel.LinkInfo{Index: 2, Carrier: !unplugged.Load()}, nil
			},
			OnLink: func(l kernel.LinkChange, workedAt election.Instant) {
				calls <- fmt.Sprint(l.Name, " ", l.Carrier)
				if l.Index == 2 && !l.Carrier && workedAt != 7 {
					t.Errorf("OnLink got workedAt = %d, want the result of OnLost, 7", workedAt)
				}
			},
			OnLost: func(own netip.Addr) election.Instant {
				calls <- "lost " + own.String()
				return 7
			},
		})
		go m.Run(t.Context())
		expect := func(situation string, within time.Duration, want ...string) {
			t.Helper()
			time.Sleep(within)
			synctest.Wait()
			var got []string
			for len(calls) > 0 {
				got = append(got, <-calls)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: calls within %v = %q, want %q", situation, within, got, want)
			}
		}

		m.Notify(kernel.LinkChange{Name: "eth0", Index: 2, Carrier: true})
		expect("at startup", 2*time.Second, "eth0 true")
		polls.Store(0)
		expect("while idle", time.Minute)
		if n := polls.Load(); n != 0 {
			t.Errorf("polls while idle = %d, want 0", n)
		}

		m.Notify(kernel.LinkChange{Name: "veth0", Index: 3})
		expect("another interface changes", 900*time.Millisecond, "veth0 false")
		unplugged.Store(true)
		expect("the notification is held back", pollInterval, "lost 10.0.0.1", "eth0 false")
		expect("the cable stays out", 5*time.Second)
		unplugged.Store(false)
		expect("the carrier returns unannounced", pollInterval, "eth0 true")

		unplugged.Store(true)
		m.Suspect()
		expect("a path fails", 0, "lost 10.0.0.1", "eth0 false")
		m.Notify(kernel.LinkChange{Name: "eth0", Index: 2})
		unplugged.Store(false)
		expect("the loss is announced, and the return is not yet", time.Second, "lost 10.0.0.1", "eth0 false")
	})
}
