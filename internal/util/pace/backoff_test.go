package pace

import (
	"math"
	"math/big"
	"math/rand/v2"
	"testing"
	"time"
)

func TestDelay(t *testing.T) {
	usual := Backoff{First: time.Second, Max: time.Minute}
	for _, tt := range []struct {
		backoff Backoff
		n       int
		want    time.Duration
	}{
		{usual, math.MinInt, time.Second},
		{usual, 0, time.Second},
		{usual, 1, 2 * time.Second},
		{usual, 5, 32 * time.Second},
		{usual, 6, time.Minute},
		{usual, 64, time.Minute},
		{usual, math.MaxInt, time.Minute},
		{Backoff{First: time.Hour, Max: time.Minute}, 3, time.Hour},
		{Backoff{First: 1, Max: math.MaxInt64}, 62, 1 << 62},
		{Backoff{First: 1, Max: math.MaxInt64}, 63, math.MaxInt64},
		{Backoff{Max: time.Minute}, math.MaxInt, 0},
	} {
		if got := tt.backoff.Delay(tt.n); got != tt.want {
			t.Errorf("%+v.Delay(%d) = %v, want %v", tt.backoff, tt.n, got, tt.want)
		}
	}
}

func TestNext(t *testing.T) {
	usual := Backoff{First: time.Second, Max: time.Minute}
	for _, tt := range []struct {
		backoff        Backoff
		previous, want time.Duration
	}{
		{usual, 0, time.Second},
		{usual, 400 * time.Millisecond, time.Second},
		{usual, 700 * time.Millisecond, 1400 * time.Millisecond},
		{usual, 31 * time.Second, time.Minute},
		{usual, math.MaxInt64, time.Minute},
		{Backoff{First: time.Hour, Max: time.Minute}, time.Hour, time.Hour},
	} {
		if got := tt.backoff.Next(tt.previous); got != tt.want {
			t.Errorf("%+v.Next(%v) = %v, want %v", tt.backoff, tt.previous, got, tt.want)
		}
	}
}

// Delay and Next are compared with arithmetic that cannot overflow, for bounds of every magnitude.
func TestBackoffNeverOverflows(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	randomDuration := func() time.Duration { return time.Duration(rng.Int64() >> rng.IntN(64)) }
	for range 2000 {
		b := Backoff{First: randomDuration(), Max: randomDuration()}
		var next time.Duration
		for n := range 70 {
			want := b.Max
			if exact := new(big.Int).Lsh(big.NewInt(int64(b.First)), uint(n)); exact.IsInt64() {
				want = min(want, time.Duration(exact.Int64()))
			}
			want = max(want, b.First)
			if got := b.Delay(n); got != want {
				t.Fatalf("%+v.Delay(%d) = %v, want %v", b, n, got, want)
			}
			next = b.Next(next)
			if next != want {
				t.Fatalf("call %d of %+v.Next = %v, want %v", n+1, b, next, want)
			}
		}
	}
}
