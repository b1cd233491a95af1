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
	maxSenders = 16
	// newcomers is how many routers that were not heard before get through in a second.
	maxNewSendersPerSecond = 32
	// perInterval is how often one router gets through in one of its intervals. burst is how often in a row, for instance if it
	// changes its mind.
	maxPerInterval, maxBurst = 10, 4
	// leastInterval is the shortest interval that counts.
	minInterval = 100 * time.Millisecond
)

// A relay decides which adverts for one virtual router go on to the agent. These are the adverts that say something new. Of those
// that repeat what was said, enough go on that no timer runs out because of the others. It reads no clock.
type advertLimiter struct {
	senders    map[senderKey]*senderState
	newSenders tokenBucket
}

// A speakerKey is one router in one version. If a router sends both versions, it would otherwise seem to change its mind with
// each advert.
type senderKey struct {
	from    netip.Addr
	version vrrpcompat.Version
}

// A talk has what was heard of one router.
type senderState struct {
	priority      vrrpcompat.Priority
	interval      vrrpcompat.Centis
	lastForwarded election.Instant // when an advert of it last went on
	lastSeen      election.Instant
	adverts       int // how many were heard; it counts up to 2
	bucket        tokenBucket
}

// pass reports whether an advert that came at this instant has to go on.
func (l *advertLimiter) allow(now election.Instant, from netip.Addr, a vrrpcompat.Advert) bool {
	step := max(a.Interval.Duration(), minInterval) / maxPerInterval
	key := senderKey{from.WithZone(""), a.Version}
	sender := l.senders[key]
	if sender == nil {
		if !l.newSenders.take(now, maxNewSendersPerSecond, time.Second/maxNewSendersPerSecond) || !l.makeRoom(now) {
			return false
		}
		l.senders[key] = &senderState{priority: a.Priority, interval: a.Interval, lastForwarded: now, lastSeen: now, adverts: 1, bucket: tokenBucket{tokens: maxBurst - 1, refilledAt: now}}
		return true
	}
	sender.lastSeen, sender.adverts = now, 2
	same := sender.priority == a.Priority && sender.interval == a.Interval
	if same && now.Sub(sender.lastForwarded) < step || !sender.bucket.take(now, maxBurst, step) {
		return false
	}
	sender.priority, sender.interval, sender.lastForwarded = a.Priority, a.Interval, now
	return true
}

// room makes room for one more router. It drops one that is silent, or that was heard only once, as forged ones are. It returns
// false if there is none.
func (l *advertLimiter) makeRoom(now election.Instant) bool {
	if l.senders == nil {
		l.senders = map[senderKey]*senderState{}
	}
	if len(l.senders) < maxSenders {
		return true
	}
	for key, sender := range l.senders {
		if sender.adverts == 1 || now.Sub(sender.lastSeen) > key.version.DownInterval(1, sender.interval) {
			delete(l.senders, key)
			return true
		}
	}
	return false
}

// A bucket has permissions that come back with time. The zero value is full.
type tokenBucket struct {
	tokens     int
	refilledAt election.Instant // when the count was right; zero if the bucket is full
}

// take takes a permission out of a bucket of that size. One permission comes back in each interval of length every.
func (b *tokenBucket) take(now election.Instant, size int, interval time.Duration) bool {
	refill := int(min(now.Sub(b.refilledAt)/interval, time.Duration(size)))
	switch {
	case b.refilledAt == 0 || b.tokens+refill >= size:
		b.tokens, b.refilledAt = size, now
	default:
		b.tokens += refill
		b.refilledAt = b.refilledAt.Add(time.Duration(refill) * interval)
	}
	if b.tokens == 0 {
		return false
	}
	b.tokens--
	return true
}
