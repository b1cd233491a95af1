package vrrpcompat

import (
	"time"

	"github.com/quorate/quorate/election"
)

// A conflictState handles the adverts that an Active router receives from routers that it outranks.
// The Active router replies to each one immediately with its own advert (RFC 9568, section 6.4.3).
// It also announces the VIPs when the conflict starts and again when it ends, because the other
// router's announcements may have updated the caches of hosts and switches.
//
// Replies are rate-limited, so that an incoming flood does not cause an outgoing one.
type conflictState struct {
	active      bool
	endsAt      election.Instant // end of the conflict, unless an outranked router advertises again
	replied     bool
	nextReplyAt election.Instant // earliest time of the next reply; valid if replied is set
}

// maxRepliesPerInterval limits the immediate replies sent per local advertisement interval.
const maxRepliesPerInterval = 10

// allowReply reports whether the rate limit permits a reply now, and if so counts the reply as
// sent.
func (c *conflictState) allowReply(now election.Instant, own Centis) bool {
	if c.replied && now < c.nextReplyAt {
		return false
	}
	c.replied = true
	c.nextReplyAt = now.Add(own.Duration() / maxRepliesPerInterval)
	return true
}

// onLosingAdvert records an advert from a router that the local one outranks, and returns the
// actions to take. p is the local priority; own and theirs are the local and the sender's
// advertisement intervals. A router that receives the local router's reply stops advertising, so
// the conflict is over once its next advert is half an interval late.
func (c *conflictState) onLosingAdvert(now election.Instant, p Priority, own, theirs Centis) (out []Effect) {
	if c.allowReply(now, own) {
		out = append(out, SendAdvert{p})
	}
	if !c.active {
		out = append(out, Announce{})
	}
	c.active = true
	c.endsAt = max(c.endsAt, now.Add(theirs.Duration()*3/2))
	return out
}

// expire clears a conflict that has timed out, and reports whether it did so.
func (c *conflictState) expire(now election.Instant) bool {
	if !c.active || now < c.endsAt {
		return false
	}
	*c = conflictState{replied: c.replied, nextReplyAt: c.nextReplyAt}
	return true
}

// outranks reports whether c wins the election against other (RFC 9568, section 6.4.3). Equal
// priorities are decided by the source addresses, which must be of one family and are compared as
// unsigned integers.
func (c claim) outranks(other claim) bool {
	if c.priority != other.priority {
		return c.priority > other.priority
	}
	return c.from.Compare(other.from) > 0
}

// earliest returns the earlier of two optional instants, and false if both are absent.
func earliest(a election.Instant, haveA bool, b election.Instant, haveB bool) (election.Instant, bool) {
	if haveA && haveB {
		return min(a, b), true
	}
	if haveA {
		return a, true
	}
	return b, haveB
}

// nextTick returns the next deadline of a periodic timer, given its previous deadline, due. It
// keeps the original phase, unless the caller woke so late that the next deadline has also passed.
func nextTick(due, now election.Instant, interval time.Duration) election.Instant {
	if next := due.Add(interval); next > now {
		return next
	}
	return now.Add(interval)
}
