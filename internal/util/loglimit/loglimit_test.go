package loglimit

import (
	"strconv"
	"testing"
	"time"
)

func TestAllow(t *testing.T) {
	var l Limiter
	now := time.Unix(1_800_000_000, 0)
	for i := range 180 {
		if got, want := l.AllowAt(now.Add(time.Duration(i)*time.Second), "disk"), i%60 == 0; got != want {
			t.Errorf("AllowAt(same key, after %d s) = %v, want %v (once per minute)", i, got, want)
		}
	}
	for i := range 10 * maxKeys {
		if !l.AllowAt(now, strconv.Itoa(i)) {
			t.Errorf("AllowAt(new key %d) = false, want true", i)
		}
	}
	if len(l.last) > maxKeys {
		t.Errorf("the Limiter remembers %d keys, want at most %d", len(l.last), maxKeys)
	}
}
