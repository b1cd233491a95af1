package peerlink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Timeouts for each RPC. The caller's context may end a call earlier.
const (
	helloTimeout    = time.Second
	pledgeTimeout   = 2 * time.Second
	campaignTimeout = time.Second
	proposeTimeout  = 10 * time.Second // a commit on a busy disk was measured at up to 0.3 s
	joinTimeout     = 10 * time.Second
	validateTimeout = 3 * time.Second
	doctorTimeout   = 14 * time.Second // must be shorter than the server's WriteTimeout
	tryTimeout      = doctorTimeout
	rekeyTimeout    = 2 * time.Second
)

// clientIdleTimeout is how long a Client keeps a connection that carries no call.
const clientIdleTimeout = 30 * time.Second

// A Peer identifies a node to call.
type Peer struct {
	Address  netip.AddrPort
	Instance fsm.InstanceID // the instance expected at the address; if zero, any is accepted
}

// A Client makes RPCs to other nodes and reuses connections between calls. Its methods are safe for
// concurrent use. They return a *Refused, a *RemoteError or a network error.
type Client struct {
	link *Link
	http *http.Client
}

// newLink returns a Link that does not listen and can only make outgoing calls.
func newLink(cfg Config) *Link {
	if cfg.Network == nil {
		cfg.Network = HostNetwork(cfg.Address.Addr())
	}
	l := &Link{
		cfg:          cfg,
		refusals:     newRefusalCounter(cfg.Log),
		conns:        newConnTracker(cfg.Credentials),
		witnessConns: newConnTracker(Credentials{}),
	}
	l.client = &Client{link: l, http: &http.Client{
		Transport: &http.Transport{
			// Proxy is unset, because nodes always connect directly, even if the environment names
			// a proxy.
			DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				to, err := netip.ParseAddrPort(addr)
				if err != nil {
					return nil, err
				}
				return l.dial(ctx, to, ProtocolRPC, nil)
			},
			MaxIdleConnsPerHost:    2,
			IdleConnTimeout:        clientIdleTimeout,
			MaxResponseHeaderBytes: 8 << 10,
			DisableCompression:     true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	return l
}

// NewClient returns a Client for a process that does not listen for connections.
func NewClient(cfg Config) *Client { return newLink(cfg).client }

// ReportFailure tells the peer why a node's daemon is not running.
func (c *Client) ReportFailure(ctx context.Context, to Peer, f DaemonFailure) error {
	return c.call(ctx, to, pathFailed, helloTimeout, f, &struct{}{})
}

// callTyped is like Client.call, but returns the reply as a T.
func callTyped[T any](
	ctx context.Context, c *Client, to Peer, path string, timeout time.Duration, request any,
) (reply T, err error) {
	err = c.call(ctx, to, path, timeout, request, &reply)
	return reply, err
}

// Hello asks a node to describe itself. Callers take a failure as a sign that the node is not
// running, so the call is repeated on another connection if the node has closed a reused one.
func (c *Client) Hello(ctx context.Context, to Peer) (election.Hello, error) {
	return callTyped[election.Hello](ctx, c, to, pathHello, helloTimeout, struct{}{})
}

// RequestBootstrapPromise asks a node to promise that it will join the new cluster described by p
// and no other. A nil result means that the node has agreed and has written the promise to disk.
func (c *Client) RequestBootstrapPromise(ctx context.Context, to Peer, p election.BootstrapPromise) error {
	return c.call(ctx, to, pathPledge, pledgeTimeout, p, &struct{}{})
}

// Propose sends an encoded fsm.Command to the leader. A *RemoteError means that the command had no
// effect, unless its code is "timeout" or "failed". After those two codes, and after a network
// error, the command may still be applied.
func (c *Client) Propose(ctx context.Context, to Peer, command []byte) (ProposeResult, error) {
	return callTyped[ProposeResult](ctx, c, to, pathPropose, proposeTimeout, json.RawMessage(command))
}

// Campaign asks a node to start a leader election immediately.
func (c *Client) Campaign(ctx context.Context, to Peer) error {
	return c.call(ctx, to, pathCampaign, campaignTimeout, struct{}{}, &struct{}{})
}

// Join asks the leader to add a node.
func (c *Client) Join(ctx context.Context, to Peer, node fsm.Node) error {
	return c.call(ctx, to, pathJoin, joinTimeout, node, &struct{}{})
}

// Validate asks a node to check a cluster configuration. A node that does not know some part of the
// configuration replies with a *RemoteError.
func (c *Client) Validate(ctx context.Context, to Peer, d fsm.Document) (Validation, error) {
	return callTyped[Validation](ctx, c, to, pathValidate, validateTimeout, d)
}

// Doctor asks a node to take part in a `quorate doctor` test, and returns the node's result when
// the test is over.
func (c *Client) Doctor(ctx context.Context, to Peer, request json.RawMessage) (json.RawMessage, error) {
	return callTyped[json.RawMessage](ctx, c, to, pathDoctor, doctorTimeout, request)
}

// RunDrill asks a node to perform its part of a fault drill, and returns the node's reply.
func (c *Client) RunDrill(ctx context.Context, to Peer, request json.RawMessage) (json.RawMessage, error) {
	return callTyped[json.RawMessage](ctx, c, to, pathTry, tryTimeout, request)
}

// Rekey asks a node to perform one step of a key rotation. It returns the fingerprints of the keys
// that the node has after the step.
func (c *Client) Rekey(ctx context.Context, to Peer, step RekeyStep) ([]string, error) {
	if conns, _ := c.link.route(to.Address); conns == c.link.witnessConns {
		return nil, fmt.Errorf("refusing to send the cluster key to %s: a witness must not have it", to.Address)
	}
	request := rekeyRequest{Change: step.Change, Over: step.Over}
	for _, k := range step.Keys {
		request.Keys = append(request.Keys, k.secret[:])
	}
	reply, err := callTyped[rekeyReply](ctx, c, to, pathRekey, rekeyTimeout, request)
	return reply.Keys, err
}

func (c *Client) call(ctx context.Context, to Peer, path string, timeout time.Duration, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("call %s of node %s: encode: %w", path, to.Address, err)
	}
	if len(body) > maxBodySize {
		return fmt.Errorf("call %s of node %s: the request has %d bytes, the maximum is %d",
			path, to.Address, len(body), maxBodySize)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to.Address.String()+path,
		bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("call %s of node %s: %w", path, to.Address, err)
	}
	id := c.link.cfg.Identity()
	if path == pathHello {
		// Omit the cluster ID, so that a node of a separately formed cluster with the same name
		// replies instead of refusing the call.
		id.ClusterID = fsm.ClusterID{}
		// Allow net/http to repeat the request. A header without a value is not sent.
		r.Header["Idempotency-Key"] = nil
	}
	r.Header.Set("Content-Type", "application/json")
	if c.link.cfg.UserAgent != "" {
		r.Header.Set("User-Agent", c.link.cfg.UserAgent)
	}
	r.Header.Set(headerCluster, url.QueryEscape(id.Cluster))
	r.Header.Set(headerClusterID, id.ClusterID.String())
	r.Header.Set(headerInstance, id.Instance.String())
	r.Header.Set(headerExpect, to.Instance.String())
	resp, err := c.http.Do(r)
	if err != nil {
		err = c.callError(err, to.Address)
		// Other errors, such as a timeout, do not show whether the peer's host has replied. Link.dial
		// knows that, and records its own result even if it outlasts this call.
		if ReasonOf(err) != 0 {
			c.link.dialResults.record(to.Address, err, false)
		}
		return fmt.Errorf("call %s of node %s: %w", path, to.Address, err)
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxBodySize))
	if err != nil {
		return fmt.Errorf("call %s of node %s: read response: %w", path, to.Address, err)
	}
	if resp.StatusCode != http.StatusOK {
		return c.remoteError(respBody, to.Address, path, resp.Status)
	}
	c.link.dialResults.record(to.Address, nil, true)
	// Unknown fields are allowed, because a later version may add some.
	if err := json.Unmarshal(respBody, out); err != nil {
		return fmt.Errorf("call %s of node %s: decode response: %w", path, to.Address, err)
	}
	return nil
}

// callError strips the URL that net/http adds to an error. It also recognises a refusal that
// arrived after this side had completed its handshake.
func (c *Client) callError(err error, to netip.AddrPort) error {
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err
	}
	if ReasonOf(err) != 0 {
		return err // dial has already counted the refusal
	}
	return c.link.refusals.recordError(handshakeError(err, to, c.link.conns.credentials().authoritySetting))
}

func (c *Client) remoteError(respBody []byte, peer netip.AddrPort, path, status string) error {
	var body errorBody
	if err := json.Unmarshal(respBody, &body); err != nil || body.Code == "" {
		return &RemoteError{Peer: peer, Code: codeFailed, Text: fmt.Sprintf("%s: unexpected response %q", path, status)}
	}
	if reason, ok := parseReason(body.Code); ok {
		refused := &RefusedError{
			Reason:  reason,
			Peer:    peer,
			ByPeer:  true,
			Detail:  "peer reports: " + body.Error,
			Cluster: body.Cluster,
		}
		c.link.dialResults.record(peer, refused, true)
		return c.link.refusals.recordError(refused)
	}
	return &RemoteError{Peer: peer, Code: body.Code, Text: body.Error}
}
