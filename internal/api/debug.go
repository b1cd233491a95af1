package api

import (
	"context"
	"net/http"
	"time"
)

// debugTimeout is the time limit for a debug response, which can be large.
const debugTimeout = 10 * time.Second

// handleCoreTrace writes the core's recent events and decisions. It does not query the agent loop.
func (h *handler) handleCoreTrace(w http.ResponseWriter, _ *http.Request) {
	if h.opts.CoreTrace == nil {
		h.writeResponse(w, 0, nil, httpErrorf(http.StatusNotFound, "this daemon does not record an event trace"))
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(h.opts.CoreTrace()) // fails only if the client has disconnected
}

// CoreTrace returns the daemon's recent events and the decision made for each, as human-readable
// text.
func (c *Client) CoreTrace(ctx context.Context) ([]byte, error) {
	return doRequest[[]byte](ctx, c, routeCoreTrace, nil)
}

// Stacks returns the stack traces of all the daemon's goroutines, including function arguments.
func (c *Client) Stacks(ctx context.Context) ([]byte, error) {
	rt := routeNamedProfile.withName("goroutine")
	rt.path += "?debug=2"
	return doRequest[[]byte](ctx, c, rt, nil)
}
