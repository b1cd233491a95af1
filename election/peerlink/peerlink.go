// Package peerlink provides the TCP port over which the nodes of a cluster communicate. The port
// carries Raft streams, gossip streams and peer RPCs, all protected by mutual TLS 1.3.
//
// [Listen] returns a [Link], and [Link.Run] accepts connections and dispatches RPCs to [Handlers].
// [Client] makes RPCs to other nodes. A node's TLS [Credentials] are either derived from the shared
// cluster key ([Keys]) or read from files ([TLSFiles]).
//
// ALPN selects the protocol, so one listener serves all three. A connection is handed to its
// consumer only after the handshake has authenticated the peer as a node of this cluster, so
// consumers need no deadlines to defend against unauthenticated clients.
package peerlink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/connlimit"
)

// ALPN names of the protocols on the port.
const (
	ProtocolRaft   = "quorate-raft/1"
	ProtocolGossip = "quorate-gossip/1"
	ProtocolRPC    = "http/1.1"
)

const (
	// handshakeTimeout limits the TLS handshake and the identity exchange that follows it, together
	// and on both sides. A fully loaded node needs on the order of ten milliseconds.
	handshakeTimeout = 2 * time.Second
	// deadPeerTimeout is how long the kernel waits for an unresponsive peer before it drops the
	// connection.
	deadPeerTimeout = 2 * time.Second
	// backlog is the number of authenticated connections that may wait to be accepted.
	backlog = 16
	// Limits on the number of handshakes in progress, in total and per remote address.
	maxHandshakes        = 128
	maxHandshakesPerAddr = 16
)

// Config configures a Link. A field is required unless its comment describes a default.
type Config struct {
	// Address is the address to listen on, and the source address of outgoing connections. With
	// port 0, the kernel chooses a port, which Link.Address returns.
	Address netip.AddrPort
	// Credentials is the node's TLS identity, from Keys.Credentials or TLSFiles.Credentials.
	// Link.SetCredentials can replace it later.
	Credentials Credentials
	// Identity returns this node's identity. It is called for every connection, from any goroutine.
	// The cluster ID may be zero at first and set later.
	Identity func() Identity
	// Admit reports whether to accept a Raft stream from an instance whose identity has passed all
	// other checks. It is called from any goroutine. If Admit is nil, all instances are admitted.
	Admit func(fsm.InstanceID) bool
	// Memory returns the high-water mark of this node's Raft state, which is sent to nodes that
	// open a Raft stream. If Memory is nil, zeros are sent.
	Memory func() RaftPosition
	// Recall is used to detect that a peer's disk was restored from an earlier copy. It is called
	// before the peer is dialled for Raft, and returns a function that checks the RaftPosition in
	// the peer's reply. That function must return an error if the peer had reported higher values
	// before the dial began. It must ignore values reported during the dial, which can legitimately
	// be newer than the reply. If Recall is nil, the check is skipped.
	Recall func(fsm.InstanceID) func(RaftPosition) error
	// UserAgent identifies the program to other nodes, for example "quorate/1.0.0". If it is empty,
	// the default of net/http is sent.
	UserAgent string
	// Network provides the connections. If it is nil, this host's TCP stack is used.
	Network Network
	Log     *slog.Logger
}

// A Link is this node's endpoint for all TCP connections between nodes. Its methods are safe for
// concurrent use.
type Link struct {
	cfg         Config
	tcp         net.Listener
	refusals    *refusalCounter
	dialResults dialResults
	handshakes  connlimit.Limiter // limits the handshakes in progress
	raft        *connlimit.Queue
	gossip      *connlimit.Queue
	rpc         *connlimit.Queue
	client      *Client
	conns       *connTracker
	// witness is the one address that is dialled with separate credentials and a separate network,
	// or nil. See SetWitness.
	witness atomic.Pointer[witnessRoute]
	// The connections to the witness, including those with earlier credentials.
	witnessConns *connTracker
}

// SetCredentials replaces the credentials. Connections to peers that the new credentials reject are
// closed shortly afterwards, and SetCredentials returns their number.
func (l *Link) SetCredentials(c Credentials) (revoked int) {
	revoked = l.conns.setCredentials(c)
	l.client.http.CloseIdleConnections() // the next call opens a new connection
	return revoked
}

// Listen opens the port. Connections are not accepted until Run is called.
func Listen(cfg Config) (*Link, error) {
	id := cfg.Identity()
	if n := len(id.Cluster); n == 0 || n > MaxClusterName {
		return nil, fmt.Errorf("cluster name %q has %d bytes, want 1 to %d", id.Cluster, n, MaxClusterName)
	}
	if id.Instance.IsZero() {
		return nil, errors.New("listen for nodes: this node's instance id is zero")
	}
	l := newLink(cfg)
	var err error
	if l.tcp, err = l.cfg.Network.Listen(cfg.Address); err != nil {
		return nil, err
	}
	l.handshakes = connlimit.Limiter{
		MaxTotal:   maxHandshakes,
		MaxPerAddr: maxHandshakesPerAddr,
		OnDrop: func(conn net.Conn) {
			l.refusals.record(&RefusedError{
				Reason: TooManyHandshakes,
				Peer:   AddrOf(conn),
				Detail: "too many concurrent handshakes",
			})
		},
	}
	for _, q := range []**connlimit.Queue{&l.raft, &l.gossip, &l.rpc} {
		*q = connlimit.NewQueue(l.tcp, backlog)
	}
	return l, nil
}

// Address returns the address and port that the Link listens on.
func (l *Link) Address() netip.AddrPort {
	return l.tcp.Addr().(*net.TCPAddr).AddrPort()
}

// RaftListener returns a listener for incoming Raft streams whose peer's identity has been checked.
// Once it is closed, further streams are refused.
func (l *Link) RaftListener() net.Listener { return l.raft }

// GossipListener returns a listener for incoming gossip streams. Once it is closed, further streams
// are refused.
func (l *Link) GossipListener() net.Listener { return l.gossip }

// Client returns the client for RPCs to other nodes.
func (l *Link) Client() *Client { return l.client }

// Refusals returns the number of connections and calls refused so far, in either direction, by
// reason.
func (l *Link) Refusals() map[Reason]uint64 { return l.refusals.snapshot() }

// Close closes the port. It is needed only if Run is never called, because Run closes the port when
// it returns.
func (l *Link) Close() error {
	return errors.Join(l.tcp.Close(), l.raft.Close(), l.gossip.Close(), l.rpc.Close())
}

// Run accepts connections and serves peer RPCs with h until ctx is done. It then closes the port,
// waits for its goroutines, and returns nil. Connections that were already handed out stay open and
// belong to their consumers. Run may be called only once.
func (l *Link) Run(ctx context.Context, h Handlers) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return l.handshakes.Serve(ctx, l.tcp, l.cfg.Log, func(conn net.Conn, _ func()) { l.handleConn(ctx, conn) })
	})
	g.Go(func() error { return l.serveRPC(ctx, h) })
	g.Go(func() error {
		<-ctx.Done()
		l.client.http.CloseIdleConnections()
		return l.Close()
	})
	return g.Wait()
}

// handleConn performs the handshake on an accepted connection, and queues the connection for the
// negotiated protocol.
func (l *Link) handleConn(ctx context.Context, conn net.Conn) {
	peer := AddrOf(conn)
	secure, err := l.handshake(ctx, conn)
	if err == nil {
		to := map[string]*connlimit.Queue{ProtocolRaft: l.raft, ProtocolGossip: l.gossip, ProtocolRPC: l.rpc}
		q := to[secure.ConnectionState().NegotiatedProtocol]
		if q != nil && q.Put(secure) {
			return
		}
		secure.Close()
		if q != nil {
			l.cfg.Log.Debug("rejected connection: the requested service is not running", "peer", peer)
			return
		}
		err = &RefusedError{Reason: BadHello, Detail: "the peer requested an unknown protocol"}
	}
	if ctx.Err() != nil {
		return
	}
	if ReasonOf(err) == 0 && errors.Is(err, context.DeadlineExceeded) {
		err = &RefusedError{
			Reason: HandshakeTimedOut,
			Detail: fmt.Sprintf("the handshake timed out after %s", handshakeTimeout),
		}
	}
	err = l.refusals.recordError(handshakeError(err, peer, l.conns.credentials().authoritySetting))
	if ReasonOf(err) == 0 {
		l.cfg.Log.Debug("peer handshake failed", "peer", peer, "error", err)
	}
}

// handshake performs the TLS handshake on an accepted connection and, for a Raft stream, exchanges
// identities with the peer.
func (l *Link) handshake(ctx context.Context, conn net.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	tracked := &trackedConn{Conn: conn, tracker: l.conns, server: true}
	secure := tls.Server(tracked, l.conns.credentials().tlsConfig(true, ProtocolRaft, ProtocolGossip, ProtocolRPC))
	return secure, tracked.handshake(ctx, secure, func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != ProtocolRaft {
			return nil
		}
		id, ok := certInstance(state)
		position := RaftPosition{}
		if l.cfg.Memory != nil {
			position = l.cfg.Memory()
		}
		err := acceptHello(secure, l.cfg.Identity(), id, ok, l.cfg.Admit, position)
		if err != nil {
			secure.CloseWrite() // lets the refusal arrive before the connection closes
		}
		return err
	})
}

// handshake performs the TLS handshake, registers the connection, and calls hello to exchange
// identities. On error it closes the connection; any TLS alert has been sent by then.
func (c *trackedConn) handshake(ctx context.Context, secure *tls.Conn, hello func(tls.ConnectionState) error) error {
	stop := context.AfterFunc(ctx, func() { c.Conn.Close() })
	defer stop()
	err := secure.HandshakeContext(ctx)
	if err == nil {
		err = c.tracker.register(c, secure.ConnectionState())
	}
	if err == nil {
		err = hello(secure.ConnectionState())
	}
	closed := !stop()
	closedAfterSuccess := closed && err == nil
	canceled := ctx.Err() != nil && ReasonOf(err) == 0
	if closedAfterSuccess || canceled {
		err = ctx.Err()
	}
	if err != nil {
		c.Close()
	}
	return err
}

// AddrOf returns the remote address of conn. The result is invalid if that is not a TCP address.
func AddrOf(conn net.Conn) netip.AddrPort {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		ap := a.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}
