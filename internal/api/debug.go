package api

import (
	"context"
	"net/http"
	"time"
)

// debugTime is how long such an answer may take, because it can be long.
const debugTimeout = 10 * time.Second

// core writes the last events and decisions. It does not ask the agent's loop.
func (h *handler) handleCoreTrace(w http.ResponseWriter, _ *http.Request) {
	if h.opts.CoreTrace == nil {
		h.writeResponse(w, 0, nil, httpErrorf(http.StatusNotFound, "this daemon records nothing"))
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(h.opts.CoreTrace()) // fails only if nobody reads it any more
}

// Core returns the daemon's last events and what it decided at each, as text for people.
func (c *Client) CoreTrace(ctx context.Context) ([]byte, error) {
	return doRequest[[]byte](ctx, c, routeCoreTrace, nil)
}

// Stacks returns what each goroutine of the daemon is doing, with the arguments of functions.
func (c *Client) Stacks(ctx context.Context) ([]byte, error) {
	rt := routeNamedProfile.withName("goroutine")
	rt.path += "?debug=2"
	return doRequest[[]byte](ctx, c, rt, nil)
}
