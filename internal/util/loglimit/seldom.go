// Package loglimit keeps a problem that goes on from filling the log.
package loglimit

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// every is how often the same problem is logged.
	logInterval = time.Minute
	// most is how many problems are remembered. Strangers may cause any number of them.
	maxKeys = 256
)

// A Log remembers what was logged lately. The zero value is ready to use, from any goroutine.
type Limiter struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// Allow reports whether it has not allowed the same what within the last minute.
func (l *Limiter) Allow(key string) bool { return l.AllowAt(time.Now(), key) }

// AllowAt does the same for a caller with a clock of its own.
func (l *Limiter) AllowAt(now time.Time, key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, ok := l.last[key]; ok && now.Sub(last) < logInterval {
		return false
	}
	if l.last == nil || len(l.last) >= maxKeys {
		l.last = map[string]time.Time{}
	}
	l.last[key] = now
	return true
}

// Counts returns how often each kind of problem was counted. The first count is that of 0, which is no kind.
func SnapshotCounts[K ~uint8](counts []atomic.Uint64) map[K]uint64 {
	out := map[K]uint64{}
	for i := 1; i < len(counts); i++ {
		out[K(i)] = counts[i].Load()
	}
	return out
}
