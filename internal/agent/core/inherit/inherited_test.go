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
	over := election.Instant(time.Second)
	p := Cleanup{
		adopted: []core.InheritedAddr{
			{Until: over.Add(-25 * time.Millisecond), ClosedBy: over},
			{Until: 1, ClosedBy: 2},
		},
	}
	if got := p.InheritedUntil(); got != over.Add(election.GraceBPF) {
		t.Errorf("%v, want the grace after %v", got, over)
	}
}
