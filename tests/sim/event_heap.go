package sim

import "time"

// A scheduledEvent is a function to call at a given true time.
type scheduledEvent struct {
	at  time.Duration
	seq uint64 // breaks ties in the order of scheduling
	do  func()
}

func (e scheduledEvent) before(o scheduledEvent) bool {
	return e.at < o.at || e.at == o.at && e.seq < o.seq
}

// An eventHeap is a min-heap of scheduled events. It does not use container/heap, which would
// allocate for each of the thousands of events in a run.
type eventHeap []scheduledEvent

func (q *eventHeap) push(e scheduledEvent) {
	h := append(*q, e)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 2
		if !e.before(h[up]) {
			break
		}
		h[i] = h[up]
		i = up
	}
	h[i] = e
	*q = h
}

func (q *eventHeap) pop() scheduledEvent {
	h := *q
	first, last := h[0], h[len(h)-1]
	h[len(h)-1] = scheduledEvent{}
	h = h[:len(h)-1]
	*q = h
	if len(h) == 0 {
		return first
	}
	i := 0
	for {
		down := 2*i + 1
		if down >= len(h) {
			break
		}
		if down+1 < len(h) && h[down+1].before(h[down]) {
			down++
		}
		if !h[down].before(last) {
			break
		}
		h[i] = h[down]
		i = down
	}
	h[i] = last
	return first
}
