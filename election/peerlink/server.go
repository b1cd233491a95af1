package peerlink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// shutdownGracePeriod is how long calls in progress may continue when this node stops. Without it,
// the proposer of a committed command might get no reply.
const shutdownGracePeriod = 200 * time.Millisecond

const (
	// serverIdleTimeout is how long the server waits for the next request on a connection. A call
	// fails if the server closes the connection while the request is on its way, so the client must
	// give up on an idle connection well before the server does.
	serverIdleTimeout = 2 * clientIdleTimeout
	// bodyTimeout is how long the body of a request may take to arrive after its header.
	bodyTimeout = 5 * time.Second
)

// serveRPC serves RPCs until ctx is done, and returns after all handlers have returned.
func (l *Link) serveRPC(ctx context.Context, h Handlers) error {
	calls, cancelCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelCalls()
	// Read-locked by each call, because http.Server.Close does not wait for handlers.
	var running sync.RWMutex
	handler := l.rpcHandler(h)
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if running.TryRLock() {
				defer running.RUnlock()
				// If the connection is closed, the next read reports the error.
				_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
				handler.ServeHTTP(w, r)
			}
		}),
		// For a connection's first request, ReadHeaderTimeout and ReadTimeout run from the handshake.
		// The client pools a new connection unused if the call that dialled it has ended or found
		// another connection, so neither may be shorter than IdleTimeout.
		ReadHeaderTimeout: serverIdleTimeout,
		IdleTimeout:       serverIdleTimeout,
		WriteTimeout:      15 * time.Second,
		MaxHeaderBytes:    8 << 10,
		ErrorLog:          slog.NewLogLogger(l.cfg.Log.Handler(), slog.LevelWarn),
		BaseContext:       func(net.Listener) context.Context { return calls },
	}
	var g errgroup.Group
	g.Go(func() error {
		<-ctx.Done()
		grace, cancel := context.WithTimeout(calls, shutdownGracePeriod)
		defer cancel()
		err := server.Shutdown(grace)
		cancelCalls()
		if err != nil {
			err = server.Close()
		}
		running.Lock() // never unlocked, so that no new call can start
		return err
	})
	g.Go(func() error {
		err := server.Serve(l.rpc)
		if ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("serve peer requests: %w", err)
	})
	return g.Wait()
}

func (l *Link) rpcHandler(h Handlers) http.Handler {
	mux := http.NewServeMux()
	registerCall(mux, pathHello,
		func(ctx context.Context, from fsm.InstanceID, _ struct{}) (election.Hello, error) {
			return h.Hello(ctx, from)
		})
	registerCall(mux, pathPledge, withEmptyReply(h.Pledge))
	registerCall(mux, pathCampaign, withEmptyReply(func(ctx context.Context, from fsm.InstanceID, _ struct{}) error {
		return h.Campaign(ctx, from)
	}))
	registerCall(mux, pathJoin, withEmptyReply(h.Join))
	registerCall(mux, pathValidate, h.Validate)
	registerCall(mux, pathDoctor, h.Doctor)
	registerCall(mux, pathTry, h.Try)
	registerCall(mux, pathFailed,
		withEmptyReply(func(ctx context.Context, _ fsm.InstanceID, in DaemonFailure) error {
			return h.Failed(ctx, in)
		}))
	registerCall(mux, pathRekey, func(ctx context.Context, from fsm.InstanceID, in rekeyRequest) (rekeyReply, error) {
		step := RekeyStep{Change: in.Change, Over: in.Over}
		for _, secret := range in.Keys {
			k, err := newKey(secret)
			if err != nil {
				return rekeyReply{}, badRequest(err)
			}
			step.Keys = append(step.Keys, k)
		}
		all, err := h.Rekey(ctx, from, step)
		return rekeyReply{all}, err
	})
	registerCall(mux, pathPropose,
		func(ctx context.Context, from fsm.InstanceID, in json.RawMessage) (ProposeResult, error) {
			if _, err := fsm.DecodeCommand(in); err != nil {
				return ProposeResult{}, badRequest(err)
			}
			return h.Propose(ctx, from, in)
		})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusal := l.checkRequest(r); refusal != nil {
			refusal.Peer, _ = netip.ParseAddrPort(r.RemoteAddr)
			l.refusals.record(refusal)
			writeError(w, refusal)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxBodySize)
		// If h is an http.Handler, it serves the request itself. That lets it reply without reading
		// a large body from an untrusted caller.
		if custom, ok := h.(http.Handler); ok {
			custom.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// checkRequest checks the caller's identity, by the same rules as for an incoming Raft stream.
func (l *Link) checkRequest(r *http.Request) *RefusedError {
	remote, expect, err := parseIdentityHeaders(r.Header)
	if err != nil {
		return &RefusedError{Reason: BadHello, Detail: err.Error()}
	}
	if id, ok := certInstance(*r.TLS); ok && id != remote.Instance {
		return certMismatch(id, remote.Instance)
	}
	local := l.cfg.Identity()
	return checkIdentity(local, remote, expect, local.Instance)
}

func parseIdentityHeaders(h http.Header) (remote Identity, expect fsm.InstanceID, err error) {
	if remote.Cluster, err = url.QueryUnescape(h.Get(headerCluster)); err != nil {
		return remote, expect, fmt.Errorf("header %s: %w", headerCluster, err)
	}
	for name, id := range map[string]*fsm.InstanceID{
		headerClusterID: &remote.ClusterID, headerInstance: &remote.Instance, headerExpect: &expect,
	} {
		if *id, err = fsm.ParseInstanceID(h.Get(name)); err != nil {
			return remote, expect, fmt.Errorf("header %s: %w", name, err)
		}
	}
	return remote, expect, nil
}

// registerCall registers the handler for one RPC. The request body is decoded by readStrict.
func registerCall[In, Out any](
	mux *http.ServeMux, path string, fn func(context.Context, fsm.InstanceID, In) (Out, error),
) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		from, err := fsm.ParseInstanceID(r.Header.Get(headerInstance))
		var in In
		if err == nil {
			err = readStrict(r.Body, &in)
		}
		var out Out
		if err == nil {
			out, err = fn(r.Context(), from, in)
		}
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, out)
	})
}

// withEmptyReply adapts a handler that returns only an error for use with registerCall.
func withEmptyReply[In any](
	fn func(context.Context, fsm.InstanceID, In) error,
) func(context.Context, fsm.InstanceID, In) (struct{}, error) {
	return func(ctx context.Context, from fsm.InstanceID, in In) (none struct{}, err error) {
		return none, fn(ctx, from, in)
	}
}

// errBadRequest is wrapped by all errors that are the caller's fault.
var errBadRequest = errors.New("malformed request")

func badRequest(err error) error { return fmt.Errorf("%w: %w", errBadRequest, err) }

// readStrict decodes exactly one JSON value. Unknown fields are an error.
func readStrict(r io.Reader, v any) error {
	body, err := io.ReadAll(r)
	if err == nil && !json.Valid(body) { // also rejects two consecutive values
		err = errors.New("the body is not a single JSON value")
	}
	if err == nil {
		d := json.NewDecoder(bytes.NewReader(body))
		d.DisallowUnknownFields()
		err = d.Decode(v)
	}
	if err != nil {
		return badRequest(err)
	}
	return nil
}

func writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	code := codeFailed
	var refused *RefusedError
	var large *http.MaxBytesError
	text := err.Error()
	cluster := ""
	switch {
	case errors.As(err, &refused):
		status = http.StatusForbidden
		code = refused.Reason.String()
		text = refused.Detail
		cluster = refused.localCluster
	case errors.As(err, &large):
		status = http.StatusRequestEntityTooLarge
		code = codeTooLarge
		text = fmt.Sprintf("the body is longer than %d bytes", large.Limit)
	case errors.Is(err, errBadRequest):
		status = http.StatusBadRequest
		code = codeBadRequest
	default:
		for _, c := range errorCodes {
			if errors.Is(err, c.err) {
				status = c.status
				code = c.code
				break
			}
		}
	}
	writeJSON(w, status, errorBody{Error: text, Code: code, Cluster: cluster})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// A write error means that the caller is gone, so it is ignored.
	_ = json.NewEncoder(w).Encode(v)
}
