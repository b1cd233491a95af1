package vrrpspeaker

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vrrpcompat"
)

// These bounds say how many adverts for one virtual router go on to the agent. A router that works as it should stays far below
// them.
const (
	// maxSpeakers is how many routers are kept apart.
	maxSpeakers = 16
	// newcomers is how many routers that were not heard before get through in a second.
	newcomers = 32
	// perInterval is how often one router gets through in one of its intervals. burst is how often in a row, for instance if it
	// changes its mind.
	perInterval, burst = 10, 4
	// leastInterval is the shortest interval that counts.
	leastInterval = 100 * time.Millisecond
)

// A relay decides which adverts for one virtual router go on to the agent. These are the adverts that say something new. Of those
// that repeat what was said, enough go on that no timer runs out because of the others. It reads no clock.
type relay struct {
	speakers map[speakerKey]*talk
	fresh    bucket
}

// A speakerKey is one router in one version. If a router sends both versions, it would otherwise seem to change its mind with
// each advert.
type speakerKey struct {
	from    netip.Addr
	version vrrpcompat.Version
}

// A talk has what was heard of one router.
type talk struct {
	priority vrrpcompat.Priority
	interval vrrpcompat.Centis
	passed   election.Instant // when an advert of it last went on
	heard    election.Instant
	adverts  int // how many were heard; it counts up to 2
	allow    bucket
}

// pass reports whether an advert that came at this instant has to go on.
func (r *relay) pass(now election.Instant, from netip.Addr, a vrrpcompat.Advert) bool {
	step := max(a.Interval.Duration(), leastInterval) / perInterval
	key := speakerKey{from.WithZone(""), a.Version}
	t := r.speakers[key]
	if t == nil {
		if !r.fresh.take(now, newcomers, time.Second/newcomers) || !r.room(now) {
			return false
		}
		r.speakers[key] = &talk{priority: a.Priority, interval: a.Interval, passed: now, heard: now, adverts: 1, allow: bucket{left: burst - 1, since: now}}
		return true
	}
	t.heard, t.adverts = now, 2
	same := t.priority == a.Priority && t.interval == a.Interval
	if same && now.Sub(t.passed) < step || !t.allow.take(now, burst, step) {
		return false
	}
	t.priority, t.interval, t.passed = a.Priority, a.Interval, now
	return true
}

// room makes room for one more router. It drops one that is silent, or that was heard only once, as forged ones are. It returns
// false if there is none.
func (r *relay) room(now election.Instant) bool {
	if r.speakers == nil {
		r.speakers = map[speakerKey]*talk{}
	}
	if len(r.speakers) < maxSpeakers {
		return true
	}
	for key, t := range r.speakers {
		if t.adverts == 1 || now.Sub(t.heard) > key.version.DownInterval(1, t.interval) {
			delete(r.speakers, key)
			return true
		}
	}
	return false
}

// A bucket has permissions that come back with time. The zero value is full.
type bucket struct {
	left  int
	since election.Instant // when the count was right; zero if the bucket is full
}

// take takes a permission out of a bucket of that size. One permission comes back in each interval of length every.
func (b *bucket) take(now election.Instant, size int, every time.Duration) bool {
	back := int(min(now.Sub(b.since)/every, time.Duration(size)))
	switch {
	case b.since == 0 || b.left+back >= size:
		b.left, b.since = size, now
	default:
		b.left += back
		b.since = b.since.Add(time.Duration(back) * every)
	}
	if b.left == 0 {
		return false
	}
	b.left--
	return true
}
