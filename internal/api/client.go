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
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/humanize"
)

// Errors of a Client that a caller may want to act on.
var (
	// ErrNoDaemon means that nobody listens on the socket.
	ErrNoDaemon = errors.New("no daemon listens there")
	// ErrNoAnswer means that the kernel has accepted the connection, but no answer came.
	ErrNoResponse = errors.New("the daemon does not answer")
)

// An Error is an answer by which the daemon refuses something or reports a failure.
type Error struct {
	Code int    // the HTTP status; 409 is a refusal
	Text string // what the daemon says
}

// Error is what the daemon says.
func (e *Error) Error() string { return e.Text }

const (
	// answerTime is how long a daemon may take to answer a question.
	responseTimeout = 3 * time.Second
	// maxAnswer bounds what a client reads, in bytes.
	maxResponseSize = 16 << 20
)

// A Client asks the daemon that listens on a socket. Its methods may be called concurrently.
type Client struct {
	path        string
	version     string
	baseTimeout time.Duration
	http        *http.Client

	versionMismatch atomic.Pointer[string] // see the method Difference
}

// NewClient returns a client for the socket at path. version is the caller's own version, for errors that come from a daemon of
// another one.
func NewClient(path, version string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		conn, err := d.DialContext(ctx, "unix", path)
		if errors.Is(err, fs.ErrPermission) { // readers have a socket of their own
			if roConn, roErr := d.DialContext(ctx, "unix", readOnlySocketPath(path)); roErr == nil {
				return roConn, nil
			}
		}
		return conn, err
	}
	return &Client{path: path, version: version, baseTimeout: responseTimeout,
		http: &http.Client{Transport: &http.Transport{DialContext: dial, MaxIdleConns: 1, IdleConnTimeout: 10 * time.Second}}}
}

// Difference says that the daemon has another version than the caller, if that may be why the last question failed or its answer
// lacked fields. Otherwise it is empty.
func (c *Client) VersionMismatch() string {
	if d := c.versionMismatch.Load(); d != nil {
		return *d
	}
	return ""
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status asks what the node knows.
func (c *Client) Status(ctx context.Context) (core.Status, error) {
	return doRequest[core.Status](ctx, c, routeStatus, nil)
}

// VRRP asks what the node hears of VRRP.
func (c *Client) VRRP(ctx context.Context) (VRRP, error) {
	return doRequest[VRRP](ctx, c, routeVRRP, nil)
}

// Move makes a node the owner of a group, and returns when that is committed. After an error that is no *Error, the outcome is
// not known.
func (c *Client) Move(ctx context.Context, group, node string) (Moved, error) {
	return doRequest[Moved](ctx, c, routeMove, MoveRequest{group, node})
}

// Release asks the node to let go of every group; Status shows when it has.
func (c *Client) Release(ctx context.Context) (Released, error) {
	return doRequest[Released](ctx, c, routeRelease, struct{}{})
}

// Drain keeps a node from owning groups, or allows it again if yes is false, and returns when that is committed. An empty name
// stands for the daemon's own node. As with every order, the outcome is not known after an error that is no *Error.
func (c *Client) Drain(ctx context.Context, node string, drained bool) (Drained, error) {
	rt := routeDrain
	if !drained {
		rt = routeUndrain
	}
	return doRequest[Drained](ctx, c, rt, NodeRequest{Node: node})
}

// Remove removes a node from the cluster for good.
func (c *Client) Remove(ctx context.Context, req NodeRequest) (Removed, error) {
	return doRequest[Removed](ctx, c, routeRemove, req)
}

// Apply replaces the document.
func (c *Client) Apply(ctx context.Context, req ApplyRequest) (Applied, error) {
	return doRequest[Applied](ctx, c, routeApply, req)
}

// Rollback replaces the document by an earlier one.
func (c *Client) Rollback(ctx context.Context, req RollbackRequest) (Applied, error) {
	return doRequest[Applied](ctx, c, routeRollback, req)
}

// Restore puts back what operators wanted, by a snapshot.
func (c *Client) Restore(ctx context.Context, s Snapshot) (Restored, error) {
	return doRequest[Restored](ctx, c, routeRestore, s)
}

// Keys asks which keys each node has.
func (c *Client) Keys(ctx context.Context) ([]NodeKeys, error) {
	out, err := doRequest[keysResponse](ctx, c, routeKeys, nil)
	return out.Nodes, err
}

// RotateKey gives the cluster a new key.
func (c *Client) RotateKey(ctx context.Context) (KeyRotated, error) {
	return doRequest[KeyRotated](ctx, c, routeRotateKey, struct{}{})
}

// History asks for the revisions that are kept, the oldest first.
func (c *Client) History(ctx context.Context) ([]Revision, error) {
	out, err := doRequest[historyResponse](ctx, c, routeHistory, nil)
	return out.Revisions, err
}

// Revision asks for one revision with its document.
func (c *Client) Revision(ctx context.Context, revision uint64) (Revision, error) {
	return doRequest[Revision](ctx, c, routeRevision.withName(strconv.FormatUint(revision, 10)), nil)
}

// Explain asks why a group is where it is.
func (c *Client) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	return doRequest[fsm.Explanation](ctx, c, routeExplain.withName(group), nil)
}

// Snapshot asks for the replicated state.
func (c *Client) Snapshot(ctx context.Context) (Snapshot, error) {
	return doRequest[Snapshot](ctx, c, routeSnapshot, nil)
}

// State asks for a snapshot, and returns the state that is in it.
func (c *Client) State(ctx context.Context) (*fsm.State, error) {
	s, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return s.DecodeState()
}

// Ask asks another program than the daemon that answers at a socket as the daemon does.
func Request[T any](ctx context.Context, socket, method, path string) (T, error) {
	c := NewClient(socket, "")
	defer c.Close()
	return doRequest[T](ctx, c, route{method: method, path: path, timeout: AdminTimeout}, nil)
}

// call asks one question. The daemon may take its usual time to answer besides that of the route.
func doRequest[T any](ctx context.Context, c *Client, rt route, in any) (out T, err error) {
	if len(c.path) > maxSocketPath {
		return out, fmt.Errorf("socket %s: the path has %d bytes, the kernel's limit is %d", c.path, len(c.path), maxSocketPath)
	}
	timeout := rt.timeout + c.baseTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, ErrNoResponse)
	defer cancel()
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return out, fmt.Errorf("encode the question: %w", err)
		}
	}
	req, err := http.NewRequestWithContext(ctx, rt.method, "http://quorate"+rt.path, bytes.NewReader(body))
	if err != nil {
		return out, fmt.Errorf("make the question: %w", err)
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

// read reads an answer. It ignores fields that this version does not know, which come from a newer daemon.
func (c *Client) decodeResponse(resp *http.Response, body []byte, out any) (err error) {
	var p errorResponse
	detail := ""
	switch {
	case resp.StatusCode/100 == 2:
		if text, is := out.(*[]byte); is {
			*text = body
		} else if err = json.Unmarshal(body, out); err != nil {
			err = fmt.Errorf("read the answer of the daemon at %s: %w", c.path, err)
		} else if missing := missingFields(body, out); missing != nil {
			detail = "; its answer does not have " + humanize.Join(missing)
		}
	case json.Unmarshal(body, &p) != nil || p.Error == "":
		err = fmt.Errorf("whoever listens on %s answers %s and gives no reason: is it quorate?", c.path, resp.Status)
	default:
		err = &Error{Code: resp.StatusCode, Text: p.Error}
	}
	mismatch := ""
	if v := resp.Header.Get(VersionHeader); v != "" && v != c.version && (err != nil || detail != "") {
		mismatch = fmt.Sprintf("the daemon is of version %s and this command of %s%s: restart the daemon with the installed one (systemctl restart quorate)",
			v, c.version, detail)
	}
	c.versionMismatch.Store(&mismatch)
	return err
}

// lacks names the fields of a struct that are always written and are missing in the answer.
func missingFields(body []byte, out any) []string {
	t := reflect.TypeOf(out).Elem()
	var present map[string]json.RawMessage
	if t.Kind() != reflect.Struct || json.Unmarshal(body, &present) != nil {
		return nil
	}
	var missing []string
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if _, ok := present[name]; !ok && name != "" && name != "-" && !strings.Contains(options, "omit") {
			missing = append(missing, name)
		}
	}
	return missing
}

// explain turns an error of the connection into one that says what to do.
func (c *Client) wrapConnError(ctx context.Context, timeout time.Duration, err error) error {
	newError := func(kind error, format string, args ...any) error {
		return &connError{fmt.Sprintf(format, args...), kind}
	}
	const see = "see systemctl status quorate"
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return newError(ErrNoDaemon, "there is no socket %s: is the daemon running? %s, or name another with --socket or --config", c.path, see)
	case errors.Is(err, syscall.ECONNREFUSED):
		return newError(ErrNoDaemon, "nobody listens on %s any more: the daemon has died; %s", c.path, see)
	case errors.Is(err, fs.ErrPermission):
		return newError(fs.ErrPermission, "no permission to use %s: join group %s (usermod -aG %[2]s NAME, and log in anew), or %[3]s to look only, or ask as root", c.path, socketGroup, readGroup)
	case errors.Is(err, syscall.EAGAIN):
		return newError(ErrNoResponse, "the daemon at %s takes no more connections: it is frozen or overloaded; its log may say why", c.path)
	case errors.Is(context.Cause(ctx), ErrNoResponse):
		return newError(ErrNoResponse, "the daemon at %s takes the connection and does not answer within %s: it is frozen or overloaded; its log may say why", c.path, timeout)
	case ctx.Err() != nil:
		return fmt.Errorf("ask the daemon at %s: %w", c.path, err)
	}
	// The library has many errors for a connection that has ended.
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	return newError(ErrNoResponse, "the daemon at %s gives no answer (%v): it is stopping, or has died, or is not quorate; %s", c.path, err, see)
}

// An unreachable is an error whose text says everything. kind is for errors.Is.
type connError struct {
	text string
	kind error
}

func (e *connError) Error() string { return e.text }
func (e *connError) Unwrap() error { return e.kind }
