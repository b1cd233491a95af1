package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A RerunRequest is the body of POST /v1/rerun.
type RerunRequest struct {
	Group string `json:"group"`
	// The node that runs the hook; empty means the group's owner, or with election: vrrp this node.
	Node string `json:"node,omitempty"`
}

// RerunStarted is the response to a rerun request, once the hook is queued. GET /v1/groups/GROUP
// shows its progress and its result.
type RerunStarted struct {
	Group string `json:"group"` // the group whose hook runs
	Node  string `json:"node"`  // the node on which the hook runs
	// The hook: before_active, active, backup or fault. It is absent if the group has no hook for its
	// state on that node.
	Hook string `json:"hook,omitempty"`
	// The service had failed, so the node stops it and starts it again. Hook is then the start hook.
	Restart bool `json:"restart,omitempty"`
}

func (h *handler) handleRerun(r *http.Request, req RerunRequest) (any, error) {
	if req.Group == "" {
		return nil, httpErrorf(http.StatusBadRequest, `the body must name the group: {"group": "web"}`)
	}
	out, err := h.agent.Rerun(r.Context(), req, requestUser(r))
	return h.finishCommand(r, "rerun "+req.Group, out, err)
}

func (h *handler) handleGroup(r *http.Request) (any, error) {
	query := r.URL.Query()
	for name := range query {
		if name != "node" {
			return nil, httpErrorf(http.StatusBadRequest, "%s accepts the parameter node, not %q", r.URL.Path, name)
		}
	}
	return h.agent.GroupStatus(r.Context(), r.PathValue("name"), query.Get("node"))
}

// Rerun makes a node run the hook of a group's current state again. It returns once the hook is
// queued; use GroupStatus to follow the progress.
func (c *Client) Rerun(ctx context.Context, req RerunRequest) (RerunStarted, error) {
	return doRequest[RerunStarted](ctx, c, routeRerun, req)
}

// GroupStatus returns the status of a group as the named node sees it.
func (c *Client) GroupStatus(ctx context.Context, group, node string) (nodestatus.VIPStatus, error) {
	rt := routeGroup.withName(group)
	rt.path += "?" + url.Values{"node": {node}}.Encode()
	return doRequest[nodestatus.VIPStatus](ctx, c, rt, nil)
}
