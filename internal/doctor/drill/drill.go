// Package drill analyzes the availability of a VIP during a deliberately injected fault (`quorate
// try`).
//
// An observer sends a steady stream of requests for the VIP and records the replies. From that
// record the package computes how long the VIP was down, and whether two hosts served it at the
// same time.
package drill

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// RequestInterval is the interval between an observer's requests.
	RequestInterval = 5 * time.Millisecond
	// MaxReplyDelay is the longest expected delay of a reply, measured by its kernel timestamp. If
	// two hosts appear to serve the VIP together for less than this, the overlap is not counted:
	// replies do not identify their requests, so it could be just one late reply.
	MaxReplyDelay = 20 * time.Millisecond
	// maxRunGap is the longest gap between two replies of the same replyRun.
	maxRunGap = 3 * RequestInterval
	// finalReplyWindow is the maximum age of the last reply at the end of a record for the VIP to
	// count as up.
	finalReplyWindow = 100 * time.Millisecond
)

// A Record holds the requests that one observer sent and the replies that it received. Times are
// relative to an origin of the observer's choice.
type Record struct {
	Requests []time.Duration // send times, in ascending order
	Replies  []Reply
	// Local is set if the observer may take over the VIP itself. It is in ascending order.
	Local []LocalState
}

// A Reply is one reply for the VIP, from any host.
type Reply struct {
	At  time.Duration
	MAC string
}

// An Analysis summarizes a Record. Its times are in milliseconds.
type Analysis struct {
	Requests int `json:"asked"` // number of requests sent
	// Number of requests that got a reply before the next request.
	Answered    int     `json:"answered"`
	OutageMS    float64 `json:"outage_ms"`   // upper bound on the duration of the outage
	MinOutageMS float64 `json:"at_least_ms"` // lower bound on the duration of the outage
	// the longest gap between two requests; a shorter outage may have been missed
	ResolutionMS float64 `json:"resolution_ms"`
	// how long two hosts served the VIP at the same time, across all probes; must be 0
	TwoOwnersMS float64 `json:"two_owners_ms"`
	UpAtEnd     bool    `json:"answered_last"` // whether the VIP was up at the end
	// The hosts that replied, in the order of their first replies.
	Hosts []Host `json:"hosts"`
}

// A Host is a host that replied for the VIP.
type Host struct {
	MAC     string `json:"mac"`            // the host's MAC address
	Node    string `json:"node,omitempty"` // the node that has this MAC address, if known
	Replies int    `json:"answers"`        // number of replies from the host
	// Time of its first reply, relative to the first request.
	FirstMS float64 `json:"first_ms"`
	LastMS  float64 `json:"last_ms"` // time of its last reply, relative to the first request
}

// Analyze computes the Analysis of a record, which it does not modify.
//
// The outage is the gap between two replies that contains the most unanswered requests. A gap
// without requests only means that the observer paused. The time before the first reply is ignored,
// because the observer cannot know what happened then.
func Analyze(r Record) Analysis {
	if r.ObserverServed() {
		return analyzeTakeover(r)
	}
	s := Analysis{Requests: len(r.Requests), Hosts: []Host{}}
	if len(r.Requests) == 0 {
		return s
	}
	r.Replies = slices.SortedStableFunc(slices.Values(r.Replies), func(a, b Reply) int {
		return cmp.Compare(a.At, b.At)
	})
	first, last := r.Requests[0], r.Requests[len(r.Requests)-1]
	// The time of the last reply, the index of the first request after it, and the number of
	// unanswered requests in the worst gap so far.
	lastReply := first
	nextRequest := 0
	maxUnanswered := 0
	considerGap := func(to time.Duration, unanswered []time.Duration) {
		outage := election.Millis(max(0, to-lastReply))
		if len(unanswered) < maxUnanswered || len(unanswered) == maxUnanswered && outage <= s.OutageMS {
			return
		}
		s.OutageMS = outage
		s.MinOutageMS = 0
		maxUnanswered = len(unanswered)
		if maxUnanswered > 0 {
			s.MinOutageMS = election.Millis(unanswered[maxUnanswered-1] - unanswered[0])
		}
	}
	for i, at := range r.Requests {
		next := last + finalReplyWindow
		if i+1 < len(r.Requests) {
			next = r.Requests[i+1]
			s.ResolutionMS = max(s.ResolutionMS, election.Millis(next-at))
		}
		n, _ := slices.BinarySearchFunc(r.Replies, at, func(a Reply, at time.Duration) int {
			return cmp.Compare(a.At, at)
		})
		if n == len(r.Replies) || r.Replies[n].At >= next {
			continue
		}
		s.Answered++
		if s.Answered > 1 {
			considerGap(r.Replies[n].At, r.Requests[nextRequest:i])
		}
		lastReply = r.Replies[n].At
		nextRequest = i + 1
	}
	considerGap(last, r.Requests[nextRequest:])
	s.TwoOwnersMS = election.Millis(r.twoOwnerDuration())
	// The record can end before the reply to its last request has been read. If the observer paused
	// before that request, the missing reply must not make the VIP appear to be down.
	upAfter := r.Requests[max(0, len(r.Requests)-2)] - finalReplyWindow
	at := map[string]int{}
	for _, a := range r.Replies {
		i, known := at[a.MAC]
		if !known {
			i = len(s.Hosts)
			at[a.MAC] = i
			s.Hosts = append(s.Hosts, Host{MAC: a.MAC, FirstMS: election.Millis(a.At - first)})
		}
		s.Hosts[i].Replies++
		s.Hosts[i].LastMS = election.Millis(a.At - first)
		s.UpAtEnd = a.At >= upAfter
	}
	return s
}

// IsSteady reports whether, during the final window of the record, the time without a reply was
// always shorter than maxGap. It returns false if the record is shorter than window.
func (r Record) IsSteady(window, maxGap time.Duration) bool {
	if r.ObserverServed() {
		r = r.withOwnReplies()
	}
	if len(r.Requests) == 0 {
		return false
	}
	last := r.Requests[len(r.Requests)-1]
	prev := last - window
	if prev < r.Requests[0] {
		return false
	}
	for _, a := range r.Replies {
		if a.At < prev {
			continue
		}
		if a.At-prev >= maxGap {
			return false
		}
		prev = a.At
	}
	return last-prev < maxGap
}

// A replyRun is a period during which one host replied without interruption.
type replyRun struct {
	mac      string
	from, to time.Duration
}

// twoOwnerDuration returns how long two hosts certainly held the VIP at the same time. It counts up
// to one RequestInterval for each reply that one host sent during an unbroken series of replies (a
// replyRun) from another host. Because any reply can be delayed, the series must extend at least
// MaxReplyDelay before and after that reply.
func (r Record) twoOwnerDuration() (sum time.Duration) {
	runs := r.replyRuns()
	until := time.Duration(0)
	for _, a := range r.Replies {
		if slices.ContainsFunc(runs, func(o replyRun) bool {
			return o.mac != a.MAC && o.from <= a.At-MaxReplyDelay && a.At <= o.to-MaxReplyDelay
		}) {
			sum += min(RequestInterval, a.At-until)
			until = a.At
		}
	}
	return sum
}

func (r Record) replyRuns() (out []replyRun) {
	latestRun := map[string]int{}
	for _, a := range r.Replies {
		i, known := latestRun[a.MAC]
		if !known || a.At-out[i].to > maxRunGap {
			latestRun[a.MAC] = len(out)
			out = append(out, replyRun{a.MAC, a.At, a.At})
			continue
		}
		out[i].to = a.At
	}
	return out
}
