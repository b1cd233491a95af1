package api

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// catchUpTimeout is how long a command waits for the followers to report the latest log entry.
	catchUpTimeout      = 2 * time.Second
	catchUpPollInterval = 50 * time.Millisecond
)

// AwaitFollowers returns the status on which a command bases its verdict on the quorum. After each log
// entry, a follower counts as lagging until its next report, so a command that directly follows another
// would raise a false alarm. While a reachable node lags and isFine rejects st, AwaitFollowers therefore
// replaces st with the result of refresh, for up to catchUpTimeout.
func AwaitFollowers(
	ctx context.Context, st nodestatus.Status,
	refresh func(context.Context) (nodestatus.Status, error), isFine func(nodestatus.Status) bool,
) nodestatus.Status {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	isLagging := func(m nodestatus.MemberStatus) bool { return m.Alive && m.Lagging }
	for slices.ContainsFunc(st.Members, isLagging) && !isFine(st) && syncx.Sleep(ctx, catchUpPollInterval) {
		if next, err := refresh(ctx); err == nil {
			st = next
		}
	}
	return st
}
