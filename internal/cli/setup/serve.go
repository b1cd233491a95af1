package setup

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/connlimit"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/regularfile"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	maxMessageBytes = 2 << 20 // twice the maximum size of a configuration file
	exchangeTimeout = 15 * time.Second
	// maxAuthFailures is the number of handshakes with a wrong secret after which the join token is
	// revoked, because an attacker may be trying to guess it.
	maxAuthFailures = 10
	// maxUnauthenticatedConns limits the concurrent connections that have not completed the TLS
	// handshake.
	maxUnauthenticatedConns = 128
)

// The server answers a JoinRequest with a joinResponse, which carries the configuration and the
// key. The joining node sends a joinAck once it has stored them.
type (
	joinResponse struct {
		Error  string `json:"error,omitempty"`
		Config string `json:"config,omitempty"`
		Key    string `json:"key,omitempty"`
	}
	joinAck struct {
		Stored bool `json:"kept"`
	}
)

// ClusterInfo is the state of the cluster as reported by the daemon on the issuing node.
type ClusterInfo struct {
	Reachable []netip.AddrPort // the node addresses of the running members
	// The active cluster configuration, including secrets; nil if the cluster has not formed yet.
	Document *fsm.Document
}

// MissingPeers returns the peers that still have to join: the other nodes in cfg that are not
// running cluster members.
func (c ClusterInfo) MissingPeers(cfg *config.Config) []netip.AddrPort {
	return slicesx.Difference(OtherPeers(cfg), c.Reachable)
}

// A JoinServer hands out the cluster key and a configuration to the hosts that present one join
// token.
type JoinServer struct {
	Token      token.Join
	ConfigFile string // the configuration file of the issuing node
	Log        *slog.Logger
	// Queries the daemon for the given configuration; the result is empty if no daemon runs.
	QueryCluster func(context.Context, *config.Config) ClusterInfo

	mu           sync.Mutex
	addrsByName  map[string]netip.AddrPort // the nodes that have joined
	authFailures int                       // the number of handshakes with a wrong secret
	pendingPeers []netip.AddrPort          // the nodes that have not joined yet
}

// Serve handles join requests on l until all nodes have joined, the token expires, or too many
// handshakes have used a wrong secret. Of these three, only the last is reported as an error.
func (s *JoinServer) Serve(ctx context.Context, l net.Listener) error {
	// A second Close would return while the first is in progress, and the port still accepts connections.
	closeListener := sync.OnceFunc(func() { l.Close() })
	defer closeListener()
	cfg, err := config.Load(s.ConfigFile)
	if err != nil {
		return config.WithoutSecrets(err)
	}
	tlsCfg, err := joinTLSConfig(s.Token.ServerKey(), s.Token.ClientKey())
	if err != nil {
		return err
	}
	s.addrsByName = map[string]netip.AddrPort{cfg.Node: cfg.Address}
	s.pendingPeers = s.QueryCluster(ctx, cfg).MissingPeers(cfg)
	ctx, cancel := context.WithDeadlineCause(ctx, s.Token.Expires, errJoinClosed)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	context.AfterFunc(ctx, closeListener)
	limiter := connlimit.Limiter{MaxTotal: maxUnauthenticatedConns, MaxPerAddr: maxUnauthenticatedConns / 2}
	err = limiter.Serve(ctx, l, s.Log, func(conn net.Conn, handshakeDone func()) {
		defer conn.Close()
		// Fails only if the connection is already closed.
		_ = conn.SetDeadline(time.Now().Add(exchangeTimeout))
		tlsConn := tls.Server(conn, tlsCfg)
		err := tlsConn.HandshakeContext(ctx) // proves that the client knows the secret
		handshakeDone()
		if cause := s.handleConn(ctx, tlsConn, err); cause != nil {
			stop(cause)
		}
	})
	cause := context.Cause(ctx)
	if err == nil && !errors.Is(cause, errJoinClosed) && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

var errJoinClosed = errors.New("the join token is no longer valid")

// handleConn serves one connection, whose TLS handshake returned err. It returns a non-nil error
// only if the server must stop after this connection.
func (s *JoinServer) handleConn(ctx context.Context, conn *tls.Conn, err error) error {
	from := conn.RemoteAddr()
	if errors.Is(err, net.ErrClosed) { // the connection limiter evicted this connection
		return nil
	}
	if err != nil {
		s.Log.Warn("rejected a connection without a valid join token", "caller", from, "error", err)
		if !isAuthFailure(err) {
			return nil
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.authFailures++
		if s.authFailures >= maxAuthFailures {
			return fmt.Errorf("the join token was revoked after %s used a wrong secret; "+
				"create a new one with `quorate init --invite`", humanize.Count(s.authFailures, "caller"))
		}
		return nil
	}
	var req JoinRequest
	dec := json.NewDecoder(io.LimitReader(conn, maxMessageBytes))
	if err := dec.Decode(&req); err != nil {
		s.Log.Warn("received an invalid join request", "caller", from, "error", err)
		return nil
	}
	addr, resp, err := s.admit(ctx, req)
	if err != nil {
		s.Log.Warn("rejected a join request", "caller", from, "node", req.Node, "error", err)
		resp = joinResponse{Error: err.Error()}
	}
	writeErr := json.NewEncoder(conn).Encode(resp)
	if writeErr != nil || err != nil {
		return nil // the node may retry
	}
	var ack joinAck
	if err := dec.Decode(&ack); err != nil || !ack.Stored {
		return nil // the node may retry
	}
	s.Log.Info("node joined", "node", req.Node, "address", addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addrsByName[req.Node] = addr
	s.pendingPeers = slicesx.Difference(s.pendingPeers, []netip.AddrPort{addr})
	if len(s.pendingPeers) == 0 {
		return errJoinClosed
	}
	return nil
}

// isAuthFailure reports whether a handshake failed because the two sides have different secrets. It
// returns false if the connection was closed or the client used another protocol.
func isAuthFailure(err error) bool {
	// A TLS alert means that the client rejected our key.
	alert, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, errWrongSecret) || ok && alert.Op == "remote error"
}

// admit matches the joining host to one of the configured peers, and derives its configuration from
// this node's. The groups, health checks and hooks come from the daemon, because `quorate apply`
// updates them there and not in this node's file. The configuration and the key are reread for each
// request, because they may have changed since the token was issued.
func (s *JoinServer) admit(ctx context.Context, req JoinRequest) (addr netip.AddrPort, none joinResponse, err error) {
	files, err := LoadConfig(s.ConfigFile)
	if err != nil {
		return addr, none, config.WithoutSecrets(err) // the error is logged
	}
	cfg := files.Config
	cluster := s.QueryCluster(ctx, cfg)
	addr, err = s.matchPeer(files, cluster, req)
	if err != nil {
		return addr, none, err
	}
	if _, err := peerlink.LoadKeys(cfg.KeyFile); err != nil {
		return addr, none, err
	}
	key, err := regularfile.Read(cfg.KeyFile)
	if err != nil {
		return addr, none, fmt.Errorf("read the cluster key: %w", err)
	}
	if doc := cluster.Document; doc != nil {
		cfg.Document = *doc
		// SpeaksFor lists groups by name. Drop those that were deleted from the cluster since the
		// configuration file was written.
		cfg.SpeaksFor = slices.DeleteFunc(cfg.SpeaksFor, func(group string) bool {
			_, exists := doc.Group(group)
			return !exists
		})
	}
	files.Config = new(configForJoiner(*cfg, req, addr))
	return addr, joinResponse{Config: files.renderConfig(), Key: string(key)}, nil
}

// matchPeer returns the peer address of the joining host, or an error if the host is no peer or must not
// use the name that it asks for.
func (s *JoinServer) matchPeer(files Files, cluster ClusterInfo, req JoinRequest) (addr netip.AddrPort, err error) {
	cfg := files.Config
	for _, p := range OtherPeers(cfg) {
		if slices.Contains(req.Addresses, p.Addr()) {
			addr = p
		}
	}
	if !addr.IsValid() {
		return addr, fmt.Errorf("none of this host's addresses (%s) is listed in peers of cluster %s (%s): "+
			"correct peers: in %s on node %s, and run `quorate init --invite` there",
			humanize.Join(humanize.Strings(req.Addresses)), cfg.Cluster,
			humanize.Join(humanize.Strings(OtherPeers(cfg))), s.ConfigFile, cfg.Node)
	}
	if err := files.checkIdentity(req, addr.Addr(), cluster, s.ConfigFile); err != nil {
		return addr, err
	}
	s.mu.Lock()
	holder, taken := s.addrsByName[req.Node]
	s.mu.Unlock()
	if taken && holder != addr {
		return addr, fmt.Errorf("the name %s is taken by the node at %s: "+
			"run the same command with --node and another name", req.Node, holder)
	}
	return addr, nil
}

// configForJoiner adapts this node's configuration for the node that joins at addr.
func configForJoiner(cfg config.Config, req JoinRequest, addr netip.AddrPort) config.Config {
	if web, err := netip.ParseAddrPort(cfg.HTTP); err == nil && web.Addr() == cfg.Address.Addr() {
		cfg.HTTP = netip.AddrPortFrom(addr.Addr(), web.Port()).String()
	}
	cfg.Node = req.Node
	cfg.Address = addr
	cfg.Role = fsm.Member
	if req.Witness {
		cfg.Role = fsm.Witness
	}
	return cfg
}

// OtherPeers returns the configured peers except the node itself.
func OtherPeers(cfg *config.Config) []netip.AddrPort {
	return slicesx.Difference(cfg.Peers, []netip.AddrPort{cfg.Address})
}
