package pace

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestLimiter(t *testing.T) {
	const (
		burst = 3
		cost  = 10
	)
	var l Limiter[int64]
	for _, tt := range []struct {
		name                          string
		now, wantStart, wantAllowedAt int64
		wantIdle                      bool // before the action
	}{
		{"first of a burst", 100, 100, 90, true},
		{"second of a burst", 100, 110, 100, false},
		{"last of a burst", 100, 120, 110, false},
		{"at the sustained rate", 110, 130, 120, false},
		{"despite the limit", 111, 140, 130, false},
		{"when the debt is just repaid", 150, 150, 140, true},
		{"after a long idle period", 1000, 1000, 990, true},
	} {
		if got := l.IsIdle(tt.now); got != tt.wantIdle {
			t.Errorf("%s: IsIdle(%d) = %t, want %t", tt.name, tt.now, got, tt.wantIdle)
		}
		if got := l.Charge(tt.now, cost); got != tt.wantStart {
			t.Errorf("%s: Charge(%d, %d) = %d, want %d", tt.name, tt.now, cost, got, tt.wantStart)
		}
		if got := l.AllowedAt(burst, cost); got != tt.wantAllowedAt {
			t.Errorf("%s: AllowedAt(%d, %d) = %d, want %d", tt.name, burst, cost, got, tt.wantAllowedAt)
		}
	}
}

func TestCapDebt(t *testing.T) {
	for _, tt := range []struct {
		debt, limit time.Duration
		want        int64
	}{
		{debt: 50, limit: 20, want: 120},
		{debt: 10, limit: 20, want: 110},
	} {
		var l Limiter[int64]
		l.Charge(100, tt.debt)
		l.CapDebt(100, tt.limit)
		if got := l.AllowedAt(1, 0); got != tt.want {
			t.Errorf("AllowedAt = %d after CapDebt(100, %d) with a debt of %d, want %d", got, tt.limit, tt.debt, tt.want)
		}
	}
}

// With a constant cost, a Limiter allows the same actions as a token bucket of the size of the burst.
func TestLimiterMatchesTokenBucket(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		burst := 1 + rng.IntN(10)
		cost := 1 + rng.Int64N(100)
		size := int64(burst) * cost
		tokens := size // one for each nanosecond
		var l Limiter[int64]
		var now int64
		for range 200 {
			elapsed := rng.Int64N(2*size) >> rng.IntN(10)
			now += elapsed
			tokens = min(tokens+elapsed, size)
			allowed := now >= l.AllowedAt(burst, time.Duration(cost))
			if want := tokens >= cost; allowed != want {
				t.Fatalf("burst %d, cost %d: action at %d allowed = %t, want %t", burst, cost, now, allowed, want)
			}
			if allowed {
				l.Charge(now, time.Duration(cost))
				tokens -= cost
			}
		}
	}
}
