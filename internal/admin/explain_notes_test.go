package admin

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// The generic description of a failing health check must stay unless the node has named the cause.
func TestWithHealthProblems(t *testing.T) {
	generic := ": " + core.DescribeIneligible(election.UnfitCheckFailed, fsm.Group{}) + core.PeerDetailsHint
	const own, cause = "fails a health check for this group", "check haproxy: connection refused"
	other := "fails a health check for db (which moves with this group)" + generic
	notes := []string{own + generic, other}

	if got := withHealthProblems(notes, nil); !slices.Equal(got, notes) {
		t.Errorf("withHealthProblems without problems = %q, want the unchanged notes %q", got, notes)
	}
	want := []string{own, other, cause}
	if got := withHealthProblems(notes, []string{cause}); !slices.Equal(got, want) {
		t.Errorf("withHealthProblems with a failing check = %q, want %q", got, want)
	}
}
