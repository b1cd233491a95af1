package drill

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
)

// This file analyzes the record of an observer that took over the VIP, as the standby of a pair does.
// A host does not reply to its own requests, so the observer's state stands in for its replies.

// A LocalState is one sample of whether the observer serves the VIP.
type LocalState struct {
	At      time.Duration
	Serving bool
}

// observerMAC marks the replies that withOwnReplies adds.
const observerMAC = "observer"

// ObserverServed reports whether the observer itself served the VIP at some time.
func (r Record) ObserverServed() bool {
	return slices.ContainsFunc(r.Local, func(s LocalState) bool { return s.Serving })
}

// withOwnReplies returns the record with a reply to each request that was sent while the observer
// served the VIP. It omits the requests for which the samples do not tell.
func (r Record) withOwnReplies() Record {
	out := Record{Replies: slices.Clone(r.Replies)}
	serving := false
	next := 0 // the first sample after the request
	for _, at := range r.Requests {
		for ; next < len(r.Local) && r.Local[next].At <= at; next++ {
			serving = r.Local[next].Serving
		}
		if next == len(r.Local) || r.Local[next].Serving != serving {
			continue
		}
		out.Requests = append(out.Requests, at)
		if serving {
			out.Replies = append(out.Replies, Reply{At: at, MAC: observerMAC})
		}
	}
	slices.SortStableFunc(out.Replies, func(a, b Reply) int { return cmp.Compare(a.At, b.At) })
	return out
}

// analyzeTakeover is Analyze for a record in which the observer served the VIP. The counts and the
// hosts cover only what was on the wire.
func analyzeTakeover(r Record) Analysis {
	completed := r.withOwnReplies()
	s := Analyze(completed)
	// The takeover is an outage even if all requests during it were omitted.
	if i := slices.IndexFunc(completed.Replies, func(a Reply) bool { return a.MAC == observerMAC }); i > 0 {
		s.OutageMS = max(s.OutageMS, election.Millis(completed.Replies[i].At-completed.Replies[i-1].At))
	}
	wire := Analyze(Record{Requests: r.Requests, Replies: r.Replies})
	s.Requests = wire.Requests
	s.Answered = wire.Answered
	s.Hosts = wire.Hosts
	return s
}
