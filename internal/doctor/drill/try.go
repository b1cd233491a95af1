// Package drill judges what happened to an address when somebody caused a fault on purpose. An
// observer asks for the address again and again. From its questions and the answers the package
// finds out how long nobody answered, and whether two hosts answered at the same time.
package drill

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// Every is how often an observer asks.
	RequestInterval = 5 * time.Millisecond
	// Late is how late an answer may come, by the kernel's time stamp. An answer does not say which
	// question it is for. So if two hosts answer at the same time for less than this, it could also
	// be one late answer, and it is not counted.
	MaxReplyDelay = 20 * time.Millisecond
	// runGap is the longest time between two answers of one run.
	maxRunGap = 3 * RequestInterval
	// endTime is how old the last answer may be at the end of a record, if the address is still to
	// count as answered.
	finalReplyWindow = 100 * time.Millisecond
)

// A Record has what one observer asked and heard. Its times count from any instant that the
// observer chose.
type Record struct {
	Requests []time.Duration // when each question was sent, in rising order
	Replies  []Reply
}

// An Answer is one answer for the address, from any host.
type Reply struct {
	At  time.Duration
	MAC string
}

// A Seen is the result of a record. Its times are in milliseconds.
type Analysis struct {
	Requests    int     `json:"asked"`       // how many questions were asked
	Answered    int     `json:"answered"`    // how many of them were answered before the next one
	OutageMS    float64 `json:"outage_ms"`   // the outage lasted no longer than this
	MinOutageMS float64 `json:"at_least_ms"` // the outage lasted at least so long
	// the longest time between two questions; a shorter outage can have gone unseen
	ResolutionMS float64 `json:"resolution_ms"`
	// for how long two hosts answered, by what all probes saw; it must be 0
	TwoOwnersMS float64 `json:"two_owners_ms"`
	UpAtEnd     bool    `json:"answered_last"` // the address was answered at the end
	Hosts       []Host  `json:"hosts"`         // the hosts that answered, in the order of their first answers
}

// A Host is a host that answered for the address.
type Host struct {
	MAC     string  `json:"mac"`            // its hardware address
	Node    string  `json:"node,omitempty"` // the node that has this hardware address, if that is known
	Replies int     `json:"answers"`        // how many answers it sent
	FirstMS float64 `json:"first_ms"`       // when its first answer came, since the first question
	LastMS  float64 `json:"last_ms"`        // when its last answer came, since the first question
}

// Judge returns what a record shows. It does not change the record.
//
// The outage is the time between two answers in which the most questions went unanswered. A time without questions is only a pause
// of the observer. The time before the first answer does not count, because the observer cannot know about it.
func Analyze(r Record) Analysis {
	s := Analysis{Requests: len(r.Requests), Hosts: []Host{}}
	if len(r.Requests) == 0 {
		return s
	}
	r.Replies = slices.SortedStableFunc(slices.Values(r.Replies), func(a, b Reply) int { return cmp.Compare(a.At, b.At) })
	first, last := r.Requests[0], r.Requests[len(r.Requests)-1]
	lastReply, nextRequest, maxUnanswered := first, 0, 0 // the last answer, the index of the next question, and how many went unanswered in the outage
	considerGap := func(to time.Duration, unanswered []time.Duration) {
		outage := election.Millis(max(0, to-lastReply))
		if len(unanswered) < maxUnanswered || len(unanswered) == maxUnanswered && outage <= s.OutageMS {
			return
		}
		s.OutageMS, s.MinOutageMS, maxUnanswered = outage, 0, len(unanswered)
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
		n, _ := slices.BinarySearchFunc(r.Replies, at, func(a Reply, at time.Duration) int { return cmp.Compare(a.At, at) })
		if n == len(r.Replies) || r.Replies[n].At >= next {
			continue
		}
		if s.Answered++; s.Answered > 1 {
			considerGap(r.Replies[n].At, r.Requests[nextRequest:i])
		}
		lastReply, nextRequest = r.Replies[n].At, i+1
	}
	considerGap(last, r.Requests[nextRequest:])
	s.TwoOwnersMS = election.Millis(r.twoOwnerDuration())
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
		s.UpAtEnd = a.At >= last-finalReplyWindow
	}
	return s
}

// Steady reports whether there was always an answer in less than gap during the last part of a
// record. over is the length of that part.
func (r Record) IsSteady(window, maxGap time.Duration) bool {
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

// A run is a time in which one host answered without a break.
type replyRun struct {
	mac      string
	from, to time.Duration
}

// twoOwners returns for how long two hosts certainly had the address. Each answer counts as the time of one question if another
// host had the address then. That host had it from its first answer on, and until Late before its last one, because that one can
// be for a question of then.
func (r Record) twoOwnerDuration() (sum time.Duration) {
	runs, until := r.replyRuns(), time.Duration(0)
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
