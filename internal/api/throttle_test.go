package api

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestThrottledAgentLimitsQueries checks that the agent loop receives few queries, one at a time,
// regardless of the number of TCP clients.
func TestThrottledAgentLimitsQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var queries, inFlight atomic.Int32
		agent := newThrottledAgent(&fakeAgent{status: func(context.Context) (nodestatus.Status, error) {
			if inFlight.Add(1) > 1 {
				t.Error("the agent received concurrent status queries, want one at a time")
			}
			defer inFlight.Add(-1)
			time.Sleep(time.Millisecond)
			queries.Add(1)
			return healthy(), nil
		}})
		var all sync.WaitGroup
		for range maxConns {
			all.Go(func() {
				for range 10 {
					if st, err := agent.Status(t.Context()); err != nil || st.Cluster != healthy().Cluster {
						t.Errorf("throttled Status() = %+v, %v; want the agent's status", st, err)
					}
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		all.Wait()
		if n := queries.Load(); n < 1 || n > 2 {
			t.Errorf("the agent received %d status queries in 100 ms, want 1 or 2", n)
		}
	})
}

// TestThrottledAgentDoesNotCacheErrors checks that a failed status query is not cached, since its
// client may simply have cancelled.
func TestThrottledAgentDoesNotCacheErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := true
		agent := newThrottledAgent(&fakeAgent{status: func(ctx context.Context) (nodestatus.Status, error) {
			if hangs {
				<-ctx.Done()
				return nodestatus.Status{}, ctx.Err()
			}
			return healthy(), nil
		}})
		ctx, cancel := context.WithTimeout(t.Context(), statusTimeout)
		defer cancel()
		var both sync.WaitGroup
		for range 2 { // the deadline also applies while the second caller is queued
			both.Go(func() {
				if _, err := agent.Status(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Status() with a hung agent = %v, want DeadlineExceeded", err)
				}
			})
		}
		both.Wait()
		hangs = false
		if _, err := agent.Status(t.Context()); err != nil {
			t.Errorf("Status() after the agent recovered = %v, want nil", err)
		}
	})
}
