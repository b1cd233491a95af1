package lab

import (
	"sort"
	"sync/atomic"
)

// A requestLog records the send times of a probe's requests. One goroutine may append while any
// number read. The log is lock-free because the writer runs at real-time priority and must not wait
// for a reader that was preempted while holding a lock.
type requestLog struct {
	n      atomic.Int64
	chunks [maxRequestChunks]atomic.Pointer[[requestsPerChunk]Instant]
}

// The log holds 4096·4096 requests, which is 23 hours at one request every 5 ms. When it is full,
// the probe stops and reports an error.
const requestsPerChunk, maxRequestChunks = 4096, 4096

// add appends a send time. It returns false if the log is full.
func (l *requestLog) add(at Instant) bool {
	n := l.n.Load()
	if n == requestsPerChunk*maxRequestChunks {
		return false
	}
	c := l.chunks[n/requestsPerChunk].Load()
	if c == nil {
		c = new([requestsPerChunk]Instant)
		l.chunks[n/requestsPerChunk].Store(c)
	}
	c[n%requestsPerChunk] = at
	l.n.Store(n + 1) // publishes the entry to readers
	return true
}

// len returns the number of logged requests.
func (l *requestLog) len() int { return int(l.n.Load()) }

// at returns the send time of request n, which must be less than len.
func (l *requestLog) at(n int) Instant {
	return l.chunks[n/requestsPerChunk].Load()[n%requestsPerChunk]
}

// indexFrom returns the index of the first request sent at or after from.
func (l *requestLog) indexFrom(from Instant) int {
	return sort.Search(l.len(), func(n int) bool { return l.at(n) >= from })
}

// nthLatest returns the send time of the nth most recent request, or of the first request if there
// are fewer than n. If the log is empty, it returns the current time.
func (l *requestLog) nthLatest(n int) Instant {
	if l.len() == 0 {
		return Now()
	}
	return l.at(max(0, l.len()-n))
}

// snapshot returns a copy of all send times.
func (l *requestLog) snapshot() []Instant {
	out := make([]Instant, l.len())
	for n := range out {
		out[n] = l.at(n)
	}
	return out
}

// match returns the index of the latest request with the given sender ID that was sent before a
// reply arrived at the given time.
func (l *requestLog) match(id int, at Instant) (n int, ok bool) {
	last := l.indexFrom(at.Add(clockSlack)+1) - 1
	n = last - ((last-id)%senderIDs+senderIDs)%senderIDs
	return max(n, 0), n >= 0
}
