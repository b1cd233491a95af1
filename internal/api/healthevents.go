package api

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A HealthChange describes health checks that have begun to fail on a node, or pass there again.
type HealthChange struct {
	Checks []string `json:"checks"`         // The names of up to 8 of the health checks.
	More   int      `json:"more,omitempty"` // The number of further health checks with this change.
	// The number of earlier changes of these health checks that have no event of their own, because
	// the rate of events is limited.
	Suppressed int    `json:"suppressed,omitempty"`
	Failing    int    `json:"failing"` // The number of all health checks that were failing on the node.
	Message    string `json:"message"` // The same information as text.
}

// healthEventsAfter returns the health events in st that were added after a log index.
func healthEventsAfter(st *fsm.State, after uint64) (out []Event) {
	for _, e := range st.HealthEvents {
		if e.Index <= after {
			continue
		}
		c := e.Change
		out = append(out, Event{
			Index: e.Index,
			At:    e.At,
			Kind:  e.Kind().String(),
			Node:  st.NameOf(c.Node),
			Health: &HealthChange{
				Checks:     c.Checks,
				More:       c.More,
				Suppressed: c.Suppressed,
				Failing:    c.Failing,
				Message:    describeHealthChange(c),
			},
		})
	}
	return out
}

func describeHealthChange(c fsm.HealthChange) string {
	text := strings.Join(c.Checks, ", ")
	if c.More > 0 {
		text += fmt.Sprintf(" and %d more", c.More)
	}
	if c.Pass && c.Failing > 0 {
		text += fmt.Sprintf("; %s still failing", humanize.Count(c.Failing, "other"))
	}
	if c.Suppressed > 0 {
		text += fmt.Sprintf("; %s not recorded", humanize.Count(c.Suppressed, "earlier change"))
	}
	return text
}
