package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// A VotePriorityRequest is the body of POST /v1/vote-priority, and of the response to it.
type VotePriorityRequest struct {
	Node     string           `json:"node"`
	Priority fsm.VotePriority `json:"priority,omitempty"` // high, low or none; empty restores the default
}

func (h *handler) handleVotePriority(r *http.Request, req VotePriorityRequest) (any, error) {
	if req.Node == "" {
		return nil, httpErrorf(http.StatusBadRequest, `the body must name the node: {"node": "n3", "priority": "low"}`)
	}
	if !slices.Contains([]fsm.VotePriority{fsm.VoteHigh, fsm.VoteNormal, fsm.VoteLow, fsm.VoteNone}, req.Priority) {
		return nil, httpErrorf(http.StatusBadRequest,
			`invalid priority %q: use "high", "low" or "none", or omit it for the default`, req.Priority)
	}
	err := h.agent.SetVotePriority(r.Context(), req.Node, req.Priority)
	command := fmt.Sprintf("set the vote priority of %s to %s", req.Node, cmp.Or(req.Priority, "the default"))
	return h.finishCommand(r, command, req, err)
}

// SetVotePriority sets a member's vote priority, and returns once that is committed. The voters
// change later; use Status to follow the progress.
func (c *Client) SetVotePriority(ctx context.Context, node string, p fsm.VotePriority) error {
	_, err := doRequest[VotePriorityRequest](ctx, c, routeVotePriority, VotePriorityRequest{Node: node, Priority: p})
	return err
}
