package lab

import (
	"sort"
	"sync/atomic"
)

// An askLog keeps the instants of a probe's questions. One goroutine adds, any may
// read, and the adding one never waits: it runs ahead of ordinary load, and a reader
// that lost its processor inside a lock would hold it up.
type requestLog struct {
	n      atomic.Int64
	chunks [maxRequestChunks]atomic.Pointer[[requestsPerChunk]Instant]
}

// Room for 4096·4096 questions: 23 hours at one in 5 ms. Later ones are not logged,
// which makes the probe blind, and says so.
const requestsPerChunk, maxRequestChunks = 4096, 4096

// add appends one instant, and says whether there was room.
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
	l.n.Store(n + 1) // only now may it be read
	return true
}

// len returns how many there are.
func (l *requestLog) len() int { return int(l.n.Load()) }

// at returns the n-th, which must be below len.
func (l *requestLog) at(n int) Instant {
	return l.chunks[n/requestsPerChunk].Load()[n%requestsPerChunk]
}

// first returns the number of the first question asked at an instant or later.
func (l *requestLog) indexFrom(from Instant) int {
	return sort.Search(l.len(), func(n int) bool { return l.at(n) >= from })
}

// ago returns when so many questions ago was; without as many, when the first was asked.
func (l *requestLog) nthLatest(n int) Instant {
	if l.len() == 0 {
		return Now()
	}
	return l.at(max(0, l.len()-n))
}

// all returns a copy of all.
func (l *requestLog) snapshot() []Instant {
	out := make([]Instant, l.len())
	for n := range out {
		out[n] = l.at(n)
	}
	return out
}

// find returns the latest question with the sender id that was asked before the answer
// came.
func (l *requestLog) match(id int, at Instant) (n int, ok bool) {
	last := l.indexFrom(at.Add(clockSlack)+1) - 1
	n = last - ((last-id)%senderIDs+senderIDs)%senderIDs
	return max(n, 0), n >= 0
}
