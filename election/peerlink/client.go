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

// The longest time for each call. The context of the caller may end it earlier.
const (
	helloTimeout    = time.Second
	pledgeTimeout   = 2 * time.Second
	campaignTimeout = time.Second
	proposeTimeout  = 10 * time.Second // a commit on a busy disk took up to 0.3 s
	joinTimeout     = 10 * time.Second
	validateTimeout = 3 * time.Second
	doctorTimeout   = 14 * time.Second // must be shorter than WriteTimeout of the server
	tryTimeout      = doctorTimeout
	rekeyTimeout    = 2 * time.Second
)

// A Peer is a node to call.
type Peer struct {
	Address  netip.AddrPort
	Instance fsm.InstanceID // the instance expected at the address; if zero, any is accepted
}

// A Client calls other nodes. It keeps connections open between calls. Its methods may be called concurrently. Their errors are a
// *Refused, a *RemoteError or an error of the network.
type Client struct {
	link *Link
	http *http.Client
}

// newLink returns a Link without a port. It can only call others.
func newLink(cfg Config) *Link {
	if cfg.Network == nil {
		cfg.Network = HostNetwork(cfg.Address.Addr())
	}
	l := &Link{cfg: cfg, refusals: newRefusalCounter(cfg.Log), conns: newConnTracker(cfg.Credentials), witnessConns: newConnTracker(Credentials{})}
	l.client = &Client{link: l, http: &http.Client{
		Transport: &http.Transport{
			// There is no Proxy, because nodes always talk directly, even if the environment names a proxy.
			DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				to, err := netip.ParseAddrPort(addr)
				if err != nil {
					return nil, err
				}
				return l.dial(ctx, to, ProtocolRPC, nil)
			},
			MaxIdleConnsPerHost:    2,
			IdleConnTimeout:        30 * time.Second, // shorter than IdleTimeout of the server, so that the client closes first
			MaxResponseHeaderBytes: 8 << 10,
			DisableCompression:     true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	return l
}

// NewCaller returns a client for a process that does not listen.
func NewCaller(cfg Config) *Client { return newLink(cfg).client }

// Failed tells a node why the daemon of another node does not run. Nodes of older versions answer with a *RemoteError.
func (c *Client) Failed(ctx context.Context, to Peer, f Failure) error {
	return c.call(ctx, to, pathFailed, helloTimeout, f, &struct{}{})
}

// ask is call for an answer of type T.
func callTyped[T any](ctx context.Context, c *Client, to Peer, path string, timeout time.Duration, request any) (reply T, err error) {
	err = c.call(ctx, to, path, timeout, request, &reply)
	return reply, err
}

// Hello asks a node who it is.
func (c *Client) Hello(ctx context.Context, to Peer) (election.Hello, error) {
	return callTyped[election.Hello](ctx, c, to, pathHello, helloTimeout, struct{}{})
}

// Pledge asks a node to take part in a formation. If it returns nil, the node has agreed and has written that to its disk.
func (c *Client) Pledge(ctx context.Context, to Peer, p election.Pledge) error {
	return c.call(ctx, to, pathPledge, pledgeTimeout, p, &struct{}{})
}

// Propose sends an encoded fsm.Command to the leader. After a *RemoteError, the command has changed nothing, except if its code
// is “timeout” or “failed”. After those two, and after an error of the network, the command may still be applied.
func (c *Client) Propose(ctx context.Context, to Peer, command []byte) (Proposed, error) {
	return callTyped[Proposed](ctx, c, to, pathPropose, proposeTimeout, json.RawMessage(command))
}

// Campaign asks a node to become leader now.
func (c *Client) Campaign(ctx context.Context, to Peer) error {
	return c.call(ctx, to, pathCampaign, campaignTimeout, struct{}{}, &struct{}{})
}

// Join asks the leader to add a node.
func (c *Client) Join(ctx context.Context, to Peer, node fsm.Node) error {
	return c.call(ctx, to, pathJoin, joinTimeout, node, &struct{}{})
}

// Validate asks a node for its objections to a document. A node of an older version that does not know a part of the document
// answers with a *RemoteError.
func (c *Client) Validate(ctx context.Context, to Peer, d fsm.Document) (Validation, error) {
	return callTyped[Validation](ctx, c, to, pathValidate, validateTimeout, d)
}

// Doctor asks a node to take part in a survey, and returns the node's answer when the survey is over. Nodes of older versions
// without a doctor answer with a *RemoteError.
func (c *Client) Doctor(ctx context.Context, to Peer, request json.RawMessage) (json.RawMessage, error) {
	return callTyped[json.RawMessage](ctx, c, to, pathDoctor, doctorTimeout, request)
}

// Try asks a node to do its part of a deliberate fault, and returns its answer. Nodes of older versions without that call answer
// with a *RemoteError.
func (c *Client) Try(ctx context.Context, to Peer, request json.RawMessage) (json.RawMessage, error) {
	return callTyped[json.RawMessage](ctx, c, to, pathTry, tryTimeout, request)
}

// Rekey asks a node to take one step in a change of the cluster's key. It returns the fingerprints of the keys that the node has
// after the step.
func (c *Client) Rekey(ctx context.Context, to Peer, step Rekeying) ([]string, error) {
	if conns, _ := c.link.route(to.Address); conns == c.link.witnessConns {
		return nil, fmt.Errorf("give the cluster's key to %s: it is a witness, which must not have it", to.Address)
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
		return fmt.Errorf("call %s of node %s: the request has %d bytes, at most %d can be sent", path, to.Address, len(body), maxBodySize)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+to.Address.String()+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("call %s of node %s: %w", path, to.Address, err)
	}
	id := c.link.cfg.Identity()
	if path == pathHello { // hello is answered to nodes of another formation too
		id.ClusterID = fsm.ClusterID{}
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
		c.link.dialResults.record(to.Address, err, false)
		return fmt.Errorf("call %s of node %s: %w", path, to.Address, err)
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxBodySize))
	if err != nil {
		return fmt.Errorf("call %s of node %s: read its answer: %w", path, to.Address, err)
	}
	if resp.StatusCode != http.StatusOK {
		return c.remoteError(respBody, to.Address, path, resp.Status)
	}
	c.link.dialResults.record(to.Address, nil, true)
	if err := json.Unmarshal(respBody, out); err != nil { // not strict: a later version may send more fields
		return fmt.Errorf("call %s of node %s: understand its answer: %w", path, to.Address, err)
	}
	return nil
}

// callError removes the URL that net/http puts before an error. It also recognises a refusal that arrived after this side had
// finished its handshake.
func (c *Client) callError(err error, to netip.AddrPort) error {
	var outer *url.Error
	if errors.As(err, &outer) {
		err = outer.Err
	}
	if ReasonOf(err) != 0 {
		return err // dial has counted it
	}
	return c.link.refusals.recordError(handshakeError(err, to, c.link.conns.credentials().authoritySetting))
}

func (c *Client) remoteError(respBody []byte, peer netip.AddrPort, path, status string) error {
	var body errorBody
	if err := json.Unmarshal(respBody, &body); err != nil || body.Code == "" {
		return &RemoteError{Peer: peer, Code: codeFailed, Text: fmt.Sprintf("%s: answer %q without an explanation", path, status)}
	}
	if reason, ok := parseReason(body.Code); ok {
		refused := &Refused{Reason: reason, Peer: peer, ByPeer: true, Detail: "it says: " + body.Error, Cluster: body.Cluster}
		c.link.dialResults.record(peer, refused, true)
		return c.link.refusals.recordError(refused)
	}
	return &RemoteError{Peer: peer, Code: body.Code, Text: body.Error}
}
