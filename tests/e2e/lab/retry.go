package lab

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// RetryTransient calls op, and retries it for up to eventually.Slack while it fails with an error
// that a busy machine can cause.
func (l *Lab) RetryTransient(ctx context.Context, op func() error) error {
	deadline := Now().Add(eventually.Slack)
	for attempt := 1; ; attempt++ {
		err := op()
		if err == nil || !IsTransient(err.Error()) || Now() > deadline {
			return err
		}
		if attempt == 1 {
			l.recordRetry(err)
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return errors.Join(serr, err)
		}
	}
}

// recordRetry reports that the lab repeats a command that has failed with err.
func (l *Lab) recordRetry(err error) {
	if l.onRetry != nil {
		l.onRetry(err)
	}
}

// recordRetriedMove is like recordRetry for a move. It ignores the rejection of a target that is
// not eligible yet, which is the documented result after a restart or a manual release.
func (l *Lab) recordRetriedMove(err error) {
	if !strings.Contains(err.Error(), "cannot hold group") {
		l.recordRetry(err)
	}
}

// transientErrors lists substrings of the errors that a command returns when a node was short of
// CPU time or waited for its disk.
var transientErrors = []string{
	// The new owner was slow.
	"(not-open", "(owner-lost", "did not start serving it within", "no response within", "did not answer for it within",
	"no answer within", "is unreachable from a majority", "is not heard by a majority",
	// The leader was slow.
	"the outcome is unknown", "the outcome is not known", "no Raft leader is known", "this node is not the Raft leader",
	"the Raft leader is busy",
}

// IsTransient reports whether the output of a failed command names an error that a busy machine can cause.
func IsTransient(msg string) bool {
	return slices.ContainsFunc(transientErrors, func(e string) bool { return strings.Contains(msg, e) })
}

// Sleep waits for d. If ctx is cancelled first, Sleep returns the cause.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
