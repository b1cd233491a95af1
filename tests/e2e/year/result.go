package year

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// OutageMargin is how much longer than keepalived's an outage may be without counting as worse.
const OutageMargin = 500 * time.Millisecond

// A Result is what a client and an operator saw of one event.
type Result struct {
	Outage    time.Duration  `json:"outage_ns"` // total time in which new connections failed
	Broken    int            `json:"broken"`    // how often the lasting connection broke
	Scripts   map[string]int `json:"scripts"`   // runs by host and state, such as "n1 backup"
	TwoOwners time.Duration  `json:"two_owners_ns"`
}

// totalOutage adds up those gaps between successes in [from, to] that contain a failure. In the
// others the client itself has stalled, or all was well. Both lists must be in ascending order.
func totalOutage(successes, failures []lab.Instant, from, to lab.Instant) (total time.Duration) {
	previous := from
	for _, at := range slices.Concat(successes, []lab.Instant{to}) {
		if next, _ := slices.BinarySearch(failures, previous); next < len(failures) && failures[next] < at {
			total += at.Sub(previous)
		}
		previous = at
	}
	return total
}

// A Loss says in what way quorate was worse than keepalived. The zero value means in none.
type Loss struct {
	Outage  time.Duration // additional, if that exceeds OutageMargin
	Broken  int           // additional broken connections
	Scripts []string      // additional runs, sorted
}

// Compare returns quorate's loss in an event. A run of a script is additional unless keepalived has
// one on the same host for the same state.
func Compare(keepalived, quorate Result) Loss {
	loss := Loss{Broken: max(0, quorate.Broken-keepalived.Broken)}
	if extra := quorate.Outage - keepalived.Outage; extra > OutageMargin {
		loss.Outage = extra
	}
	for _, script := range slices.Sorted(maps.Keys(quorate.Scripts)) {
		for range quorate.Scripts[script] - keepalived.Scripts[script] {
			loss.Scripts = append(loss.Scripts, script)
		}
	}
	return loss
}

// IsZero reports whether quorate was no worse than keepalived.
func (l Loss) IsZero() bool {
	return l.Outage == 0 && l.Broken == 0 && len(l.Scripts) == 0
}

// String lists the parts of the loss.
func (l Loss) String() string {
	var parts []string
	if l.Outage > 0 {
		parts = append(parts, fmt.Sprintf("down for %.1f s longer", l.Outage.Seconds()))
	}
	if l.Broken > 0 {
		parts = append(parts, fmt.Sprintf("additional broken connections: %d", l.Broken))
	}
	if len(l.Scripts) > 0 {
		parts = append(parts, "additional scripts: "+strings.Join(l.Scripts, ", "))
	}
	return strings.Join(parts, "; ")
}

// Unexcused returns the part of l that the exception does not allow.
func (x Exception) Unexcused(l Loss) Loss {
	switch {
	case x.Reason == "":
		return l
	case x.Script == "":
		var rest Loss
		if x.MaxOutage > 0 && l.Outage > x.MaxOutage {
			rest.Outage = l.Outage
		}
		return rest
	}
	if i := slices.Index(l.Scripts, x.Script); i >= 0 {
		l.Scripts = slices.Concat(l.Scripts[:i], l.Scripts[i+1:])
	}
	return l
}
