package election

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// This file retries the lease requests that a Voter could not confirm when they arrived.

// A deferredRequest is a lease request for one group that could not be confirmed yet.
type deferredRequest struct {
	received Instant
	renewal  Renewal
}

func (v *Voter) deferRequest(now Instant, r Renewal, g GroupState) {
	r.Groups = []GroupState{g}
	r.Hears = nil
	v.deferred[groupKey{g.Group, r.From}] = deferredRequest{now, r}
}

// RetryDeferred retries the lease requests that could not be confirmed earlier, and returns the
// replies to those that are now confirmed. Call it after applying log entries or after
// SetMaxLeaseBound. A request that has waited longer than the lease it asks for is dropped. As with
// Renewal, a positive need is a duration that the caller must write to disk and pass to
// SetMaxLeaseBound.
func (v *Voter) RetryDeferred(in VoterInput) (replies []AddressedAnswer, need time.Duration) {
	keys := slices.SortedFunc(maps.Keys(v.deferred), func(a, b groupKey) int {
		return cmp.Or(cmp.Compare(a.group, b.group), a.node.Compare(b.node))
	})
	for _, k := range keys {
		q := v.deferred[k]
		expired := in.Now.Sub(q.received) >= q.renewal.Lease
		if !expired && isEpochUnapplied(in.State.Assignments[k.group], q.renewal.Groups[0]) {
			continue
		}
		delete(v.deferred, k)
		if expired {
			continue
		}
		a, n := v.HandleRenewal(in, q.renewal)
		need = max(need, n)
		if len(a.Groups) == 1 && a.Groups[0].Verdict == VerdictConfirmed {
			replies = mergeReply(replies, q.renewal.From, a)
		} else if _, kept := v.deferred[k]; kept {
			v.deferred[k] = q // keep the original arrival time
		}
	}
	return replies, need
}

// mergeReply adds a, the reply for one group, to replies. Replies to the same renewal are combined
// into one.
func mergeReply(replies []AddressedAnswer, to fsm.InstanceID, a Answer) []AddressedAnswer {
	i := slices.IndexFunc(replies, func(r AddressedAnswer) bool { return r.To == to && r.Answer.Echo == a.Echo })
	if i < 0 {
		return append(replies, AddressedAnswer{To: to, Answer: a})
	}
	replies[i].Answer.Groups = append(replies[i].Answer.Groups, a.Groups...)
	return replies
}

// An AddressedAnswer is an Answer together with its recipient.
type AddressedAnswer struct {
	To     fsm.InstanceID
	Answer Answer
}
