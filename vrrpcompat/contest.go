package vrrpcompat

import (
	"time"

	"github.com/quorate/quorate/election"
)

// A contest is how an Active router deals with others that advertise although it outranks them. It answers each such claim at
// once by an advert (RFC 9568, section 6.4.3). It announces the addresses when claims begin and again when they have ended,
// because the claimant has announced them too, and hosts and switches may have believed it.
//
// The number of answers is bounded, so that a flood of claims does not become a flood of adverts.
type conflictState struct {
	active      bool
	endsAt      election.Instant // when the claimants count as silent, if none of them speaks again
	replied     bool
	nextReplyAt election.Instant // no answer before this, if answered
}

// answersPerInterval bounds the answers to claims in one of our intervals.
const maxRepliesPerInterval = 10

// mayAnswer reports whether an advert may be sent in answer to a claim that came now, and notes that it was sent.
func (c *conflictState) allowReply(now election.Instant, own Centis) bool {
	if c.replied && now < c.nextReplyAt {
		return false
	}
	c.replied, c.nextReplyAt = true, now.Add(own.Duration()/maxRepliesPerInterval)
	return true
}

// claimed notes a claim by a router with the interval theirs, and returns the answer of one that advertises with this priority and
// interval. A claimant that has heard our answer sends nothing more. That is certain when its next advert is half an interval late.
func (c *conflictState) onLosingAdvert(now election.Instant, p Priority, own, theirs Centis) (out []Effect) {
	if c.allowReply(now, own) {
		out = append(out, Send{p})
	}
	if !c.active {
		out = append(out, Announce{})
	}
	c.active = true
	c.endsAt = max(c.endsAt, now.Add(theirs.Duration()*3/2))
	return out
}

// over reports once that the claims have ended.
func (c *conflictState) expire(now election.Instant) bool {
	if !c.active || now < c.endsAt {
		return false
	}
	*c = conflictState{replied: c.replied, nextReplyAt: c.nextReplyAt}
	return true
}

// outranks reports whether a router with this priority and source address has the better claim (RFC 9568, section 6.4.3). With
// equal priorities the addresses, which are of one family, are compared as unsigned numbers.
func (c claim) outranks(other claim) bool {
	if c.priority != other.priority {
		return c.priority > other.priority
	}
	return c.from.Compare(other.from) > 0
}

// earliest returns the earlier of two instants. Each of them may be absent.
func earliest(a election.Instant, haveA bool, b election.Instant, haveB bool) (election.Instant, bool) {
	if haveA && haveB {
		return min(a, b), true
	}
	if haveA {
		return a, true
	}
	return b, haveB
}

// laterOf returns the next instant of a timer. It keeps the rhythm unless the caller woke so late that this instant has passed
// already.
func nextTick(due, now election.Instant, interval time.Duration) election.Instant {
	if next := due.Add(interval); next > now {
		return next
	}
	return now.Add(interval)
}
