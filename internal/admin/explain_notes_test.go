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
	generic := ": " + core.DescribeIneligible(election.UnfitCheck, fsm.Group{}) + core.PeerDetailsHint
	const own, cause = "fails a health check for this group", "check haproxy: connection refused"
	other := "fails a health check for db (which moves with this group)" + generic
	notes := []string{own + generic, other}

	if got := withHealthProblems(notes, nil); !slices.Equal(got, notes) {
		t.Errorf("without a cause: got %q, want %q", got, notes)
	}
	if got, want := withHealthProblems(notes, []string{cause}), []string{own, other, cause}; !slices.Equal(got, want) {
		t.Errorf("with a cause: got %q, want %q", got, want)
	}
}
