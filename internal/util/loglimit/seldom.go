// Package loglimit keeps a problem that goes on from filling the log.
package loglimit

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// every is how often the same problem is logged.
	every = time.Minute
	// most is how many problems are remembered. Strangers may cause any number of them.
	most = 256
)

// A Log remembers what was logged lately. The zero value is ready to use, from any goroutine.
type Log struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// Allow reports whether it has not allowed the same what within the last minute.
func (l *Log) Allow(what string) bool { return l.AllowAt(time.Now(), what) }

// AllowAt does the same for a caller with a clock of its own.
func (l *Log) AllowAt(now time.Time, what string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, said := l.last[what]; said && now.Sub(last) < every {
		return false
	}
	if l.last == nil || len(l.last) >= most {
		l.last = map[string]time.Time{}
	}
	l.last[what] = now
	return true
}

// Counts returns how often each kind of problem was counted. The first count is that of 0, which is no kind.
func Counts[K ~uint8](counts []atomic.Uint64) map[K]uint64 {
	out := map[K]uint64{}
	for i := 1; i < len(counts); i++ {
		out[K(i)] = counts[i].Load()
	}
	return out
}
