package api

import (
	"context"
	"errors"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/util/humanize"
)

var errNoQuorumSinceStartup = errors.New("no quorum since startup")

// explainEmptyState replaces an error that only results from the empty state of a restarted node. Such
// a node cannot apply its log before it has a quorum, so its cluster seems unformed and every name
// unknown. The replacement has the same HTTP status, and the cause and fix that `quorate status` shows.
func (h *handler) explainEmptyState(ctx context.Context, err error) error {
	if !errors.Is(err, fsm.ErrNotFormed) && !errors.Is(err, fsm.ErrUnknown) {
		return err
	}
	st, statusErr := queryWithTimeout(ctx, h.agent.Status)
	if statusErr != nil || !diagnose.AwaitsQuorum(st) {
		return err
	}
	text := errNoQuorumSinceStartup.Error()
	if found := diagnose.Findings(st); len(found) > 0 {
		cause := found[0]
		if cause.Code == diagnose.CodeNoQuorum {
			text = cause.Message
		} else {
			text += ": " + cause.Message
		}
		text += humanize.Prefixed("; ", cause.Advice)
	}
	return &Error{Code: statusCodeFor(err), Text: text}
}
