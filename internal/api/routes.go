package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// maxBodySize is the default limit on the size of a request body, in bytes.
const maxBodySize = 64 << 10

// A handler serves the requests of one listener.
type handler struct {
	agent        Agent
	opts         Options
	clientAccess func(*http.Request) accessLevel // returns the access level of a request's client
	// Nil if this listener serves neither metrics nor the web UI.
	metrics http.Handler
	viewers atomic.Int32 // number of open /v1/live streams
}

// mux returns the HTTP handler for all routes. Errors are reported in JSON, including those for
// unknown paths.
func (h *handler) mux() http.Handler {
	mux := http.NewServeMux()
	for rt, handle := range h.jsonRoutes() {
		mux.HandleFunc(rt.path, h.authorize(rt, func(w http.ResponseWriter, r *http.Request) {
			// Routes without a timeout set their own in the handler.
			ctx, cancel := context.WithTimeout(r.Context(), cmp.Or(rt.timeout, time.Minute))
			defer cancel()
			r = r.WithContext(ctx)
			r.Body = http.MaxBytesReader(w, r.Body, cmp.Or(rt.bodyLimit, maxBodySize))
			body, err := handle(r)
			h.writeResponse(w, cmp.Or(rt.successCode, http.StatusOK), body, h.explainEmptyState(ctx, err))
		}))
	}
	for rt, handle := range h.rawRoutes() {
		mux.HandleFunc(rt.path, h.authorize(rt, handle))
	}
	notFound := func(w http.ResponseWriter, r *http.Request) {
		h.writeResponse(w, 0, nil,
			httpErrorf(http.StatusNotFound, "%s does not exist in this version (%s)", r.URL.Path, h.opts.Version))
	}
	mux.HandleFunc("/", notFound)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(VersionHeader, h.opts.Version)
		// Respond with 404 to an unclean path, which ServeMux would redirect.
		if r.URL.Path != path.Clean(r.URL.Path) {
			notFound(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// authorize wraps serve with checks of the client's access level and the request method.
func (h *handler) authorize(rt route, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		method := cmp.Or(rt.method, http.MethodGet)
		switch level := h.clientAccess(r); {
		case level == accessAnonymous && rt.minAccess > accessAnonymous:
			h.writeResponse(w, 0, nil, httpErrorf(http.StatusNotFound, "%s is not available over TCP; endpoints "+
				"that make changes or expose secrets require the unix socket", r.URL.Path))
		case level < rt.minAccess:
			h.writeResponse(w, 0, nil, httpErrorf(http.StatusForbidden,
				"%s is restricted to %s and not available to %s (see docs/security.md)",
				r.URL.Path, rt.minAccess, level))
		case r.Method != method && (r.Method != http.MethodHead || method != http.MethodGet):
			w.Header().Set("Allow", method)
			h.writeResponse(w, 0, nil,
				httpErrorf(http.StatusMethodNotAllowed, "%s requires %s, not %s", r.URL.Path, method, r.Method))
		default:
			serve(w, r)
		}
	}
}

// writeResponse sends body as JSON with the given status code, or an error response if err is not
// nil.
func (h *handler) writeResponse(w http.ResponseWriter, code int, body any, err error) {
	if err != nil {
		code = statusCodeFor(err)
		body = rejection{errorResponse{err.Error()}, keyErrors(err)}
	}
	b, err := json.Marshal(body)
	if err != nil {
		h.opts.Log.Warn("cannot encode API response", "error", err)
		code = http.StatusInternalServerError
		b = []byte(`{"error":"the daemon cannot encode its response; see its log"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(append(b, '\n')) // the client may have disconnected
}

// httpErrorf returns an error that is reported with the given HTTP status code.
func httpErrorf(code int, format string, args ...any) error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// statusCodeFor returns the HTTP status for err. Timeouts and unknown outcomes map to 504, and an
// unavailable cluster to 503. Any other error counts as a rejection by the agent and maps to 409.
func statusCodeFor(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled),
		errors.Is(err, raftnode.ErrUnknownOutcome):
		return http.StatusGatewayTimeout
	case errors.Is(err, raftnode.ErrNotLeader), errors.Is(err, peerlink.ErrNotLeader),
		errors.Is(err, raftnode.ErrBusy), errors.Is(err, raftnode.ErrStopped), errors.Is(err, fsm.ErrNotFormed):
		return http.StatusServiceUnavailable
	}
	return http.StatusConflict
}

// withJSONBody adapts a handler that takes a request body. The body must be a single JSON object
// without unknown fields. An empty body yields the zero T.
func withJSONBody[T any](serve func(*http.Request, T) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var req T
		if err := readBody(r, &req); err != nil {
			return nil, err
		}
		return serve(r, req)
	}
}

func readBody(r *http.Request, v any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err == nil {
		if _, err = d.Token(); err == nil {
			err = errors.New("unexpected data after the object")
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return httpErrorf(http.StatusRequestEntityTooLarge, "the body is longer than %d bytes", large.Limit)
	}
	return httpErrorf(http.StatusBadRequest, "the body must be one JSON object: %v", err)
}

// queryHandler returns a handler that responds with the result of a query to the agent loop.
func queryHandler[T any](query func(context.Context) (T, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) { return queryWithTimeout(r.Context(), query) }
}

// queryWithTimeout queries the agent loop, with a limit of statusTimeout. A healthy loop responds
// immediately, so any failure is reported as 503.
func queryWithTimeout[T any](ctx context.Context, query func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	out, err := query(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("the daemon's event loop did not respond within %s: %w", statusTimeout, err)
	}
	if err != nil {
		err = httpErrorf(http.StatusServiceUnavailable, "%v", err)
	}
	return out, err
}

// agentStatus returns the node's status for use in handling r.
func (h *handler) agentStatus(r *http.Request) (nodestatus.Status, error) {
	return queryWithTimeout(r.Context(), h.agent.Status)
}

func (h *handler) handleHealth(r *http.Request) (any, error) {
	_, err := h.agentStatus(r)
	return struct {
		Healthy bool `json:"healthy"`
	}{true}, err
}

func (h *handler) handleReady(r *http.Request) (any, error) {
	st, err := h.agentStatus(r)
	if err != nil {
		return nil, err
	}
	if why := diagnose.NotReadyReason(st); why != "" {
		return nil, httpErrorf(http.StatusServiceUnavailable, "%s", why)
	}
	return Ready{true}, nil
}

// applyPollInterval is how often the server checks whether a committed move has been applied
// locally.
const applyPollInterval = 2 * time.Millisecond

func (h *handler) handleMove(r *http.Request, req MoveRequest) (any, error) {
	if req.Group == "" || req.Node == "" {
		return nil, httpErrorf(http.StatusBadRequest,
			`the body must name the group and the node: {"group": "web", "node": "n1"}`)
	}
	ctx := r.Context()
	st, err := h.agentStatus(r)
	if err != nil {
		return nil, err
	}
	before := FindGroup(st, req.Group)
	effects, err := h.agent.Move(ctx, req.Group, req.Node)
	if err != nil {
		return nil, fmt.Errorf("move %s to %s: %w", req.Group, req.Node, err)
	}
	after := before
	// A remote leader can commit the move shortly before this node applies it.
	for range syncx.Ticks(ctx, applyPollInterval) {
		if st, err := h.agentStatus(r); err == nil {
			after = FindGroup(st, req.Group)
		}
		if epoch, ok := h.findUndoneMove(req, before.Epoch, after); ok {
			after.Owner, after.Epoch = req.Node, epoch
		}
		if after.Epoch > before.Epoch && after.Owner == req.Node {
			break
		}
	}
	switch {
	case after.Epoch <= before.Epoch:
		return nil, httpErrorf(http.StatusGatewayTimeout, "the move of %s to %s is committed, but this node has not "+
			"applied it; run quorate status on %[2]s", req.Group, req.Node)
	case after.Owner != req.Node:
		return nil, httpErrorf(http.StatusConflict, "the move of %s to %s was committed, but the group has moved "+
			"again: its owner is %s since epoch %d (%s)",
			req.Group, req.Node, cmp.Or(after.Owner, "nobody"), after.Epoch, after.Reason)
	}
	h.opts.Log.Info("moved group on request",
		"group", req.Group, "from", before.Owner, "to", req.Node, "epoch", after.Epoch)
	m := Moved{Epoch: after.Epoch, From: before.Owner, To: req.Node, Followers: effects.Followers}
	if slices.Contains(before.NoLAN, req.Node) {
		m.Warning = fmt.Sprintf("%s has not confirmed that it can reach the LAN of %s (no-lan), which is normal "+
			"just after a start; if this lasts for a minute, the group moves to another node", req.Node, req.Group)
	}
	if effects.EndsAddressLoss {
		m.Warning = humanize.JoinNonEmpty("; ", m.Warning, req.Node+" has lost its own address on an interface that "+
			req.Group+" needs, and this move has cleared the warning about that; check that clients behind a "+
			"router still get replies")
	}
	return m, nil
}

// findUndoneMove returns the epoch of a requested move that was undone before this node saw it take effect. The
// response must not depend on how quickly a hook fails. before is the group's epoch before the request.
func (h *handler) findUndoneMove(req MoveRequest, before uint64, now nodestatus.VIPStatus) (epoch uint64, ok bool) {
	if now.Epoch <= before || now.Owner == req.Node || !now.BeforeActive {
		return 0, false
	}
	history, _ := h.agent.Events(before) // on error, the history is empty
	e, ok := slicesx.Find(history.Events, func(e Event) bool {
		return e.Index > before && e.Group == req.Group && e.To == req.Node && e.Reason == fsm.ReasonMove.String()
	})
	return e.Index, ok
}

func (h *handler) handleRelease(r *http.Request, _ struct{}) (any, error) {
	st, err := h.agentStatus(r)
	if err != nil {
		return nil, err
	}
	out := Released{Groups: []string{}}
	for _, v := range st.VIPs {
		if v.Owner == st.Node || v.State == nodestatus.GroupActive {
			out.Groups = append(out.Groups, v.Name)
		}
	}
	h.agent.Release()
	h.opts.Log.Info("releasing groups on request", "groups", out.Groups)
	return out, nil
}

// FindGroup returns the status of the named group, or the zero value if there is no such group.
func FindGroup(st nodestatus.Status, group string) nodestatus.VIPStatus {
	for _, v := range st.VIPs {
		if v.Name == group {
			return v
		}
	}
	return nodestatus.VIPStatus{}
}
