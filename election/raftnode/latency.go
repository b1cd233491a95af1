package raftnode

import (
	"slices"
	"sync"
	"time"
)

// LatencyBounds are the upper bounds of the histogram buckets in Latency.Classes.
var LatencyBounds = [...]time.Duration{
	500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond,
	5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
}

// A Latency is a histogram of the durations of an operation since the process started.
type Latency struct {
	Count uint64
	Sum   time.Duration
	// Classes[i] is the number of durations that were at most LatencyBounds[i].
	Classes [len(LatencyBounds)]uint64
}

// A latencyRecorder builds a Latency histogram. It is safe for concurrent use.
type latencyRecorder struct {
	mu    sync.Mutex
	total Latency
}

func (l *latencyRecorder) add(elapsed time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.Count++
	l.total.Sum += elapsed
	class, _ := slices.BinarySearch(LatencyBounds[:], elapsed)
	for i := class; i < len(LatencyBounds); i++ {
		l.total.Classes[i]++
	}
}

func (l *latencyRecorder) get() Latency {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}
