package vrrpspeaker

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vrrpcompat"
)

// Limits on the adverts forwarded to the agent for one virtual router. A well-behaved router stays
// far below them.
const (
	// maxSenders is the maximum number of senders tracked at once.
	maxSenders = 16
	// maxNewSendersPerSecond limits the rate of adverts forwarded from unknown senders.
	maxNewSendersPerSecond = 32
	// maxPerInterval limits the adverts forwarded from one sender per advertisement interval.
	// maxBurst is how many may be forwarded back to back, for example when the priority changes.
	maxPerInterval, maxBurst = 10, 4
	// minInterval is the lower bound on a sender's interval when computing its rate limit.
	minInterval = 100 * time.Millisecond
)

// An advertLimiter rate-limits the adverts forwarded to the agent for one virtual router. It
// prefers adverts that carry a change, and forwards enough repeated ones that dropping the rest
// never lets a timer expire. It reads no clock.
type advertLimiter struct {
	senders    map[senderKey]*senderState
	newSenders tokenBucket
}

// A senderKey identifies a router and a VRRP version. Without the version, a router that sends both
// would appear to change its settings with every advert.
type senderKey struct {
	from    netip.Addr
	version vrrpcompat.Version
}

// A senderState holds the rate-limiting state of one sender.
type senderState struct {
	priority      vrrpcompat.Priority
	interval      vrrpcompat.Centis
	lastForwarded election.Instant // when an advert was last forwarded
	lastSeen      election.Instant
	adverts       int // number of adverts received, saturating at 2
	bucket        tokenBucket
}

// allow reports whether an advert that arrived at now should be forwarded to the agent.
func (l *advertLimiter) allow(now election.Instant, from netip.Addr, a vrrpcompat.Advert) bool {
	step := max(a.Interval.Duration(), minInterval) / maxPerInterval
	key := senderKey{from.WithZone(""), a.Version}
	sender := l.senders[key]
	if sender == nil {
		if !l.newSenders.take(now, maxNewSendersPerSecond, time.Second/maxNewSendersPerSecond) {
			return false
		}
		if !l.makeRoom(now) {
			return false
		}
		l.senders[key] = &senderState{
			priority:      a.Priority,
			interval:      a.Interval,
			lastForwarded: now,
			lastSeen:      now,
			adverts:       1,
			bucket:        tokenBucket{tokens: maxBurst - 1, refilledAt: now},
		}
		return true
	}
	sender.lastSeen = now
	sender.adverts = 2
	same := sender.priority == a.Priority && sender.interval == a.Interval
	if same && now.Sub(sender.lastForwarded) < step {
		return false
	}
	if !sender.bucket.take(now, maxBurst, step) {
		return false
	}
	sender.priority = a.Priority
	sender.interval = a.Interval
	sender.lastForwarded = now
	return true
}

// makeRoom ensures that one more sender can be tracked. If the table is full, it evicts a sender
// that has timed out or, like most forged ones, has sent only one advert. It returns false if there
// is no such sender.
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

// A tokenBucket is a token bucket rate limiter. The zero value is full.
type tokenBucket struct {
	tokens int
	// Time at which tokens was last accurate; zero for a new, full bucket.
	refilledAt election.Instant
}

// take removes one token and reports whether one was available. The bucket holds up to size tokens
// and gains one per interval.
func (b *tokenBucket) take(now election.Instant, size int, interval time.Duration) bool {
	refill := int(min(now.Sub(b.refilledAt)/interval, time.Duration(size)))
	switch {
	case b.refilledAt == 0 || b.tokens+refill >= size:
		b.tokens = size
		b.refilledAt = now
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
