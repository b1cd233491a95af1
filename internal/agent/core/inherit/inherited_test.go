package inherit

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// The fence may run on a slowed clock, so an adopted VIP counts as open for longer than this
// process may hold it.
func TestInheritedUntil(t *testing.T) {
	closedBy := election.Instant(time.Second)
	c := Cleanup{
		adopted: []core.InheritedAddr{
			{Until: closedBy.Add(-25 * time.Millisecond), ClosedBy: closedBy},
			{Until: 1, ClosedBy: 2},
		},
	}
	if got := c.InheritedUntil(); got != closedBy.Add(election.GraceWithBPFFence) {
		t.Errorf("InheritedUntil() = %v, want the latest ClosedBy, %v, plus the grace period", got, closedBy)
	}
}
