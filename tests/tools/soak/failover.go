package main

import (
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// An ownerChange records that ARP replies started to come from a different host.
type ownerChange struct {
	At       lab.Instant `json:"at"`
	From, To string
}

// ownerChanges returns the owner changes in replies, which must be in order of arrival.
func ownerChanges(replies []lab.Reply) (out []ownerChange) {
	last := ""
	for _, r := range replies {
		if last != "" && r.Host != last {
			out = append(out, ownerChange{At: r.At, From: last, To: r.Host})
		}
		last = r.Host
	}
	return out
}

// unexplainedChanges returns the changes that happened neither during a fault nor within the given
// time after one.
func unexplainedChanges(changes []ownerChange, faults []lab.Span, within time.Duration) (out []ownerChange) {
	for _, c := range changes {
		explained := false
		for _, f := range faults {
			explained = explained || f.From <= c.At && c.At <= f.To.Add(within)
		}
		if !explained {
			out = append(out, c)
		}
	}
	return out
}
