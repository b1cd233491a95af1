// Package peerlink provides the TCP port through which the nodes of a cluster talk to each other. It carries Raft streams, gossip
// streams and the peer RPC, always protected by mutual TLS 1.3.
//
// ALPN selects the protocol, so one listener serves all three. A connection is handed on only after its handshake, when the other
// side is known to be a node of this cluster. So the receiver needs no deadlines against strangers.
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

// The protocols on the port, by their ALPN names.
const (
	ProtocolRaft   = "quorate-raft/1"
	ProtocolGossip = "quorate-gossip/1"
	ProtocolRPC    = "http/1.1"
)

const (
	// handshakeTimeout limits TLS handshake and hello together, on both sides. A node under full load needs some ten
	// milliseconds.
	handshakeTimeout = 2 * time.Second
	// deadPeer is how long the kernel waits for a peer that does not answer at all.
	deadPeerTimeout = 2 * time.Second
	// backlog is how many ready connections may wait to be accepted.
	backlog = 16
	// These are how many unfinished handshakes there may be, and how many of one address.
	maxHandshakes        = 128
	maxHandshakesPerAddr = 16
)

// Config contains what Listen needs. A field is required unless its comment says what happens without it.
type Config struct {
	// Address is the address to listen on, and the source of outgoing connections. With port 0, the kernel chooses a port, and
	// Link.Address returns it.
	Address netip.AddrPort
	// Credentials come from Keys.Credentials or TLSFiles.Credentials. See SetCredentials.
	Credentials Credentials
	// Identity returns who this node is. It is called for every connection, from any goroutine. The cluster id may be zero at
	// first and be set later.
	Identity func() Identity
	// Admit reports whether this node may speak Raft with an instance that calls and whose hello was accepted. It is called from
	// any goroutine. If Admit is nil, all are admitted.
	Admit func(fsm.InstanceID) bool
	// Memory returns what this node's disk contains at least. It is sent to nodes that open a Raft stream. If Memory is nil,
	// zeros are sent.
	Memory func() Memory
	// Recall is called before another node is dialled for Raft, and returns a function that judges the Memory with which that node
	// answers. The function returns an error if the node had shown a greater one before the call. What it shows during the call may
	// be newer than its answer. If Recall is nil, nobody checks that.
	Recall func(fsm.InstanceID) func(Memory) error
	// UserAgent names the program to the other nodes, such as quorate/1.0.0. If it is empty, net/http sends its own name.
	UserAgent string
	// Network makes the connections. If it is nil, they use TCP on this host.
	Network Network
	Log     *slog.Logger
}

// A Link is this node's side of all connections between the nodes. Its methods may be called concurrently.
type Link struct {
	cfg         Config
	tcp         net.Listener
	refusals    *refusalCounter
	dialResults dialResults
	handshakes  connlimit.Limiter // the unfinished handshakes
	raft        *connlimit.Queue
	gossip      *connlimit.Queue
	rpc         *connlimit.Queue
	client      *Client
	conns       *connTracker
	// witness is the one address that has credentials and a network of its own, or nil. See SetWitness.
	witness      atomic.Pointer[witnessRoute]
	witnessConns *connTracker // the connections to it, those with earlier credentials too
}

// SetCredentials replaces the credentials. Connections whose other side is no longer accepted end soon after. SetCredentials
// returns how many these are.
func (l *Link) SetCredentials(c Credentials) (revoked int) {
	revoked = l.conns.setCredentials(c)
	l.client.http.CloseIdleConnections() // the next call makes a new one
	return revoked
}

// Listen opens the port. Connections are accepted only after a call of Run.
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
	l.handshakes = connlimit.Limiter{MaxTotal: maxHandshakes, MaxPerAddr: maxHandshakesPerAddr, OnDrop: func(conn net.Conn) {
		l.refusals.record(&Refused{Reason: TooMany, Peer: AddrOf(conn), Detail: "too many unfinished handshakes at once"})
	}}
	for _, q := range []**connlimit.Queue{&l.raft, &l.gossip, &l.rpc} {
		*q = connlimit.NewQueue(l.tcp, backlog)
	}
	return l, nil
}

// Address returns the address and port that the Link listens on.
func (l *Link) Address() netip.AddrPort {
	return l.tcp.Addr().(*net.TCPAddr).AddrPort()
}

// Raft returns a listener for Raft streams whose hello is done. After it is closed, further streams are refused.
func (l *Link) Raft() net.Listener { return l.raft }

// Gossip returns a listener for gossip streams. After it is closed, further streams are refused.
func (l *Link) Gossip() net.Listener { return l.gossip }

// Client returns the client that calls the other nodes.
func (l *Link) Client() *Client { return l.client }

// Refusals returns how many connections and calls were refused so far, in both directions, by reason.
func (l *Link) Refusals() map[Reason]uint64 { return l.refusals.snapshot() }

// Close closes the port. Only a Link that never runs needs it, because Run closes the port at its end.
func (l *Link) Close() error {
	return errors.Join(l.tcp.Close(), l.raft.Close(), l.gossip.Close(), l.rpc.Close())
}

// Run accepts connections and answers the peer RPC with h until ctx ends. Then it closes the port, waits for everything that it
// started, and returns nil. Connections that were handed out belong to their receivers. Call it once.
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

// admit does the handshake of an accepted connection and puts the connection into the queue of its protocol.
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
			l.cfg.Log.Debug("node turned away, this part is not running", "peer", peer)
			return
		}
		err = &Refused{Reason: BadHello, Detail: "it asked for no protocol of ours"}
	}
	if ctx.Err() != nil {
		return
	}
	if ReasonOf(err) == 0 && errors.Is(err, context.DeadlineExceeded) {
		err = &Refused{Reason: TooSlow, Detail: fmt.Sprintf("its handshake was not done after %s", handshakeTimeout)}
	}
	if err = l.refusals.recordError(handshakeError(err, peer, l.conns.credentials().authoritySetting)); ReasonOf(err) == 0 {
		l.cfg.Log.Debug("handshake with a peer failed", "peer", peer, "error", err)
	}
}

// handshake does the TLS handshake of an accepted connection and, for Raft, the hello.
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
		memory := Memory{}
		if l.cfg.Memory != nil {
			memory = l.cfg.Memory()
		}
		err := acceptHello(secure, l.cfg.Identity(), id, ok, l.cfg.Admit, memory)
		if err != nil {
			secure.CloseWrite() // so that the refusal arrives before the connection ends
		}
		return err
	})
}

// greet does the TLS handshake of a connection, and then hello. After an error it closes the connection; a TLS alert has been sent by then.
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
	if !stop() && err == nil || ctx.Err() != nil && ReasonOf(err) == 0 {
		err = ctx.Err()
	}
	if err != nil {
		c.Close()
	}
	return err
}

// AddrOf returns the address of the other side. It is not valid if that is none of TCP.
func AddrOf(conn net.Conn) netip.AddrPort {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		ap := a.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}
