package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// Client errors that callers can test for with errors.Is.
var (
	// ErrNoDaemon means that no process is listening on the socket.
	ErrNoDaemon = errors.New("no daemon is listening")
	// ErrNoResponse means that the socket is open but the daemon did not respond.
	ErrNoResponse = errors.New("the daemon does not respond")
)

// An Error is an error response from the daemon: a rejected or failed request.
type Error struct {
	Code int        // the HTTP status; 409 means that the request was rejected
	Text string     // the daemon's error message
	Keys []KeyError // the offending keys of a rejected configuration
}

// Error returns the daemon's error message.
func (e *Error) Error() string { return e.Text }

const (
	// responseTimeout is how long a client waits for a response, in addition to the route's
	// timeout.
	responseTimeout = 3 * time.Second
	// maxResponseSize is the maximum number of bytes that a client reads from a response.
	maxResponseSize = 16 << 20
)

// A Client sends requests to the daemon over its Unix socket. It is safe for concurrent use.
type Client struct {
	path        string
	version     string
	baseTimeout time.Duration
	http        *http.Client

	versionMismatch atomic.Pointer[string] // see VersionMismatch
}

// NewClient returns a client for the socket at path. The version argument is the caller's own
// version, which is used to detect a daemon of a different version.
func NewClient(path, version string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "unix", path)
		if errors.Is(err, fs.ErrPermission) { // fall back to the read-only socket
			if roConn, roErr := d.DialContext(ctx, "unix", readOnlySocketPath(path)); roErr == nil {
				return roConn, nil
			}
		}
		return conn, err
	}
	return &Client{
		path:        path,
		version:     version,
		baseTimeout: responseTimeout,
		http: &http.Client{
			Transport: &http.Transport{DialContext: dial, MaxIdleConns: 1, IdleConnTimeout: 10 * time.Second},
		},
	}
}

// VersionMismatch returns a message if the last response was an error or lacked fields, and the
// daemon's version differs from the caller's. Otherwise it returns "".
func (c *Client) VersionMismatch() string {
	if d := c.versionMismatch.Load(); d != nil {
		return *d
	}
	return ""
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status returns the node's status.
func (c *Client) Status(ctx context.Context) (nodestatus.Status, error) {
	return doRequest[nodestatus.Status](ctx, c, routeStatus, nil)
}

// VRRP returns the node's virtual routers and the VRRP neighbours that it has seen.
func (c *Client) VRRP(ctx context.Context) (VRRP, error) {
	return doRequest[VRRP](ctx, c, routeVRRP, nil)
}

// Move assigns a group to a node and returns once the assignment is committed. If the error is not
// an *Error, the outcome is unknown.
func (c *Client) Move(ctx context.Context, group, node string) (Moved, error) {
	return doRequest[Moved](ctx, c, routeMove, MoveRequest{group, node})
}

// Release asks the node to release all its groups. It does not wait; use Status to see when they
// are released.
func (c *Client) Release(ctx context.Context) (Released, error) {
	return doRequest[Released](ctx, c, routeRelease, struct{}{})
}

// Drain prevents a node from owning groups, or undrains it if drained is false, and returns once
// the change is committed. An empty name means the daemon's own node. As with all commands, the
// outcome is unknown if the error is not an *Error.
func (c *Client) Drain(ctx context.Context, node string, drained bool) (Drained, error) {
	rt := routeDrain
	if !drained {
		rt = routeUndrain
	}
	return doRequest[Drained](ctx, c, rt, NodeRequest{Node: node})
}

// Remove permanently removes a node from the cluster.
func (c *Client) Remove(ctx context.Context, req NodeRequest) (Removed, error) {
	return doRequest[Removed](ctx, c, routeRemove, req)
}

// Apply replaces the cluster configuration.
func (c *Client) Apply(ctx context.Context, req ApplyRequest) (Applied, error) {
	return doRequest[Applied](ctx, c, routeApply, req)
}

// Rollback restores an earlier revision of the cluster configuration.
func (c *Client) Rollback(ctx context.Context, req RollbackRequest) (Applied, error) {
	return doRequest[Applied](ctx, c, routeRollback, req)
}

// Restore restores the configuration and drain flags from a snapshot.
func (c *Client) Restore(ctx context.Context, s Snapshot) (Restored, error) {
	return doRequest[Restored](ctx, c, routeRestore, s)
}

// Subnets returns the subnets of each member that answers.
func (c *Client) Subnets(ctx context.Context) ([]NodeSubnets, error) {
	out, err := doRequest[subnetsResponse](ctx, c, routeSubnets, nil)
	return out.Nodes, err
}

// Keys returns the cluster key fingerprints on each node.
func (c *Client) Keys(ctx context.Context) ([]NodeKeys, error) {
	out, err := doRequest[keysResponse](ctx, c, routeKeys, nil)
	return out.Nodes, err
}

// RotateKey replaces the cluster key on all nodes.
func (c *Client) RotateKey(ctx context.Context) (KeyRotated, error) {
	return doRequest[KeyRotated](ctx, c, routeRotateKey, struct{}{})
}

// History returns the retained configuration revisions, oldest first.
func (c *Client) History(ctx context.Context) ([]Revision, error) {
	out, err := doRequest[historyResponse](ctx, c, routeHistory, nil)
	return out.Revisions, err
}

// Revision returns one configuration revision, including its contents.
func (c *Client) Revision(ctx context.Context, revision uint64) (Revision, error) {
	return doRequest[Revision](ctx, c, routeRevision.withName(strconv.FormatUint(revision, 10)), nil)
}

// Explain returns the reasons for a group's current placement.
func (c *Client) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	return doRequest[fsm.Explanation](ctx, c, routeExplain.withName(group), nil)
}

// Snapshot returns a snapshot of the replicated state. Without a quorum, it sets Snapshot.Unconfirmed.
func (c *Client) Snapshot(ctx context.Context) (Snapshot, error) {
	return doRequest[Snapshot](ctx, c, routeSnapshot, nil)
}

// State returns the node's copy of the replicated state, which may be out of date. It waits for no other node.
func (c *Client) State(ctx context.Context) (*fsm.State, error) {
	rt := routeSnapshot
	rt.path += "?local=true"
	s, err := doRequest[Snapshot](ctx, c, rt, nil)
	if err != nil {
		return nil, err
	}
	return s.DecodeState()
}

// Request sends one request without a body to a Unix socket and decodes the response. It is for
// servers other than the daemon, such as the shared witness, that follow the conventions of this
// API.
func Request[T any](ctx context.Context, socket, method, path string) (T, error) {
	c := NewClient(socket, "")
	defer c.Close()
	return doRequest[T](ctx, c, route{method: method, path: path, timeout: AdminTimeout}, nil)
}

// doRequest sends one request and decodes the response. The time limit is the route's timeout plus
// the client's base timeout.
func doRequest[T any](ctx context.Context, c *Client, rt route, in any) (out T, err error) {
	if len(c.path) > maxSocketPath {
		return out, fmt.Errorf("socket %s: the path has %d bytes, the kernel's limit is %d",
			c.path, len(c.path), maxSocketPath)
	}
	timeout := rt.timeout + c.baseTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrNoResponse)
	defer cancel()
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return out, fmt.Errorf("encode the request: %w", err)
		}
	}
	req, err := http.NewRequestWithContext(ctx, rt.method, "http://quorate"+rt.path, bytes.NewReader(body))
	if err != nil {
		return out, fmt.Errorf("create the request: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(req)
	if err != nil {
		return out, c.wrapConnError(ctx, timeout, err)
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize))
	if err != nil {
		return out, c.wrapConnError(ctx, timeout, err)
	}
	err = c.decodeResponse(resp, respBody, &out)
	return out, err
}

// decodeResponse decodes a response body into out, or returns the error that it contains. Unknown
// fields are ignored, because a newer daemon may send them.
func (c *Client) decodeResponse(resp *http.Response, body []byte, out any) (err error) {
	var p rejection
	detail := ""
	switch {
	case resp.StatusCode/100 == 2:
		if text, ok := out.(*[]byte); ok {
			*text = body
		} else if err = json.Unmarshal(body, out); err != nil {
			err = fmt.Errorf("read the response from the daemon at %s: %w", c.path, err)
		} else if missing := missingFields(body, out); missing != nil {
			detail = "; the response lacks " + humanize.Join(missing)
		}
	case json.Unmarshal(body, &p) != nil || p.Error == "":
		err = fmt.Errorf("unexpected response on %s (%s without an error message): is it a quorate socket?",
			c.path, resp.Status)
	case resp.Header.Get(waitingHeader) != "":
		err = &connError{p.Error, ErrWaiting}
	default:
		err = &Error{Code: resp.StatusCode, Text: p.Error, Keys: p.Keys}
	}
	mismatch := ""
	v := resp.Header.Get(VersionHeader)
	otherVersion := v != "" && v != c.version
	if otherVersion && (err != nil || detail != "") {
		mismatch = fmt.Sprintf("the daemon is version %s but this command is version %s%s: to switch to the "+
			"installed version, %s", v, c.version, detail, initsys.Daemon.Restart())
	}
	c.versionMismatch.Store(&mismatch)
	return err
}

// missingFields returns the JSON names of the fields of the struct *out that are never omitted when
// encoding but are absent from body.
func missingFields(body []byte, out any) []string {
	t := reflect.TypeOf(out).Elem()
	if t.Kind() != reflect.Struct {
		return nil
	}
	var present map[string]json.RawMessage
	if err := json.Unmarshal(body, &present); err != nil {
		return nil
	}
	var missing []string
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		required := name != "" && name != "-" && !strings.Contains(options, "omit")
		if _, ok := present[name]; required && !ok {
			missing = append(missing, name)
		}
	}
	return missing
}

// wrapConnError converts a connection error into an error that includes a troubleshooting hint.
func (c *Client) wrapConnError(ctx context.Context, timeout time.Duration, err error) error {
	newError := func(kind error, format string, args ...any) error {
		return &connError{fmt.Sprintf(format, args...), kind}
	}
	see := "see " + initsys.Daemon.Status()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return newError(ErrNoDaemon, "socket %s does not exist: is the daemon running? %s, or select another daemon "+
			"with --socket or --config", c.path, see)
	case errors.Is(err, syscall.ECONNREFUSED):
		return newError(ErrNoDaemon, "connection to %s refused: the daemon has died; %s", c.path, see)
	case errors.Is(err, fs.ErrPermission):
		return newError(fs.ErrPermission, "no permission to use %s: run as root, or join group %s (usermod -aG "+
			"%[2]s NAME, then log in again), or group %[3]s for read-only access", c.path, socketGroup, readGroup)
	case errors.Is(err, syscall.EAGAIN):
		return newError(ErrNoResponse,
			"the daemon at %s is not accepting connections (%v): it is frozen or overloaded; check its log",
			c.path, syscall.EAGAIN)
	case errors.Is(context.Cause(ctx), ErrNoResponse):
		return newError(ErrNoResponse, "the daemon at %s accepted the connection but did not respond within %s: it "+
			"is frozen or overloaded; check its log", c.path, timeout)
	case ctx.Err() != nil:
		return fmt.Errorf("query the daemon at %s: %w", c.path, err)
	}
	// net/http reports a closed connection with many different errors, so treat them all alike.
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	return newError(ErrNoResponse,
		"no response from the daemon at %s (%v): it is stopping, has died, or is not quorate; %s",
		c.path, err, see)
}

// A connError is a connection error with a self-contained message. Its kind is only for errors.Is
// and does not appear in the message.
type connError struct {
	text string
	kind error
}

func (e *connError) Error() string { return e.text }
func (e *connError) Unwrap() error { return e.kind }
