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
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/connlimit"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	maxMessageBytes = 2 << 20 // in bytes; a configuration file has at most half of that
	exchangeTimeout = 15 * time.Second
	// maxStrangers is how many callers without the secret end an invitation, because somebody may be trying to guess it.
	maxAuthFailures = 10
	// maxCallers is how many callers may be there at the same time that have not proven yet that they know the secret.
	maxUnauthenticatedConns = 128
)

// The reply has what a Joiner needs. By the receipt it confirms that it has stored that.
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

// A Cluster is what the daemon of the inviting node knows about its cluster.
type ClusterInfo struct {
	Reachable []netip.AddrPort // the addresses of the members that run
	Document  *fsm.Document    // the document in force, with its secrets; nil if the cluster is not formed yet
}

// Missing returns the peers that have not joined yet: all other nodes of the configuration that do not run as members.
func (c ClusterInfo) MissingPeers(cfg *config.Config) []netip.AddrPort {
	return slicesx.Difference(OtherPeers(cfg), c.Reachable)
}

// A Host serves one invitation.
type JoinServer struct {
	Token        JoinToken
	ConfigFile   string // the configuration file of the inviting node
	Log          *slog.Logger
	QueryCluster func(context.Context, *config.Config) ClusterInfo // asks the daemon with this configuration; without one the Cluster is empty

	mu           sync.Mutex
	addrsByName  map[string]netip.AddrPort // the addresses of the nodes that have joined, by their names
	authFailures int                       // how many callers did not know the secret
	pendingPeers []netip.AddrPort          // the nodes that have not joined yet
}

// Serve answers callers until all nodes have joined, the invitation's time is over, or too many callers did not know the
// secret. Only the last of these is an error.
func (s *JoinServer) Serve(ctx context.Context, l net.Listener) error {
	defer l.Close()
	cfg, err := config.Load(s.ConfigFile)
	if err != nil {
		return err
	}
	tlsCfg, err := s.Token.tlsConfig(serverSide, clientSide)
	if err != nil {
		return err
	}
	s.addrsByName, s.pendingPeers = map[string]netip.AddrPort{cfg.Node: cfg.Address}, s.QueryCluster(ctx, cfg).MissingPeers(cfg)
	ctx, cancel := context.WithDeadlineCause(ctx, s.Token.Expires, errJoinClosed)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	context.AfterFunc(ctx, func() { l.Close() })
	limiter := connlimit.Limiter{MaxTotal: maxUnauthenticatedConns, MaxPerAddr: maxUnauthenticatedConns / 2}
	err = limiter.Serve(ctx, l, s.Log, func(conn net.Conn, handshakeDone func()) {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(exchangeTimeout)) // this fails only if the connection is closed already
		tlsConn := tls.Server(conn, tlsCfg)
		err := tlsConn.HandshakeContext(ctx) // by which the caller proves that it knows the secret
		handshakeDone()
		if cause := s.handleConn(ctx, tlsConn, err); cause != nil {
			stop(cause)
		}
	})
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, errJoinClosed) && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

var errJoinClosed = errors.New("the invitation has ended")

// talk answers one caller. err says why its handshake failed. If the invitation has to end after this caller, talk returns the reason, and
// else nil.
func (s *JoinServer) handleConn(ctx context.Context, conn *tls.Conn, err error) error {
	from := conn.RemoteAddr()
	if errors.Is(err, net.ErrClosed) { // it has made room for others
		return nil
	}
	if err != nil {
		s.Log.Warn("a caller did not prove that it was invited", "caller", from, "error", err)
		if !isAuthFailure(err) {
			return nil
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.authFailures++
		if s.authFailures >= maxAuthFailures {
			return fmt.Errorf("%s did not know the invitation's secret: it has ended; make a new one with `quorate init --invite`",
				humanize.Count(s.authFailures, "caller"))
		}
		return nil
	}
	var req JoinRequest
	dec := json.NewDecoder(io.LimitReader(conn, maxMessageBytes))
	if err := dec.Decode(&req); err != nil {
		s.Log.Warn("an invited node was not understood", "caller", from, "error", err)
		return nil
	}
	addr, resp, err := s.admit(ctx, req)
	if err != nil {
		s.Log.Warn("an invited node was refused", "caller", from, "node", req.Node, "error", err)
		resp = joinResponse{Error: err.Error()}
	}
	var ack joinAck
	if werr := json.NewEncoder(conn).Encode(resp); werr != nil || err != nil || dec.Decode(&ack) != nil || !ack.Stored {
		return nil // the node may try again
	}
	s.Log.Info("a node has joined", "node", req.Node, "address", addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addrsByName[req.Node] = addr
	s.pendingPeers = slicesx.Difference(s.pendingPeers, []netip.AddrPort{addr})
	if len(s.pendingPeers) == 0 {
		return errJoinClosed
	}
	return nil
}

// knowsNothing reports whether a handshake failed because one side does not know the secret. It returns false if the connection
// ended or the caller spoke another protocol.
func isAuthFailure(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err) // the TLS alert by which the other side refused this one
	return errors.Is(err, errWrongSecret) || ok && alert.Op == "remote error"
}

// admit finds out which of the peers the caller is, and makes its configuration from that of this node. The groups, checks and
// hooks come from the daemon, because `quorate apply` changes them there and not in this node's file. The configuration and the
// key are read again for each caller, because they may have changed since the invitation was made.
func (s *JoinServer) admit(ctx context.Context, req JoinRequest) (addr netip.AddrPort, none joinResponse, err error) {
	cfg, err := config.Load(s.ConfigFile)
	if err != nil {
		return addr, none, err
	}
	for _, p := range OtherPeers(cfg) {
		if slices.Contains(req.Addresses, p.Addr()) {
			addr = p
		}
	}
	if !addr.IsValid() {
		return addr, none, fmt.Errorf("none of this host's addresses (%s) is one of the other nodes in peers of cluster %s (%s): "+
			"correct peers: in %s on node %s, and run `quorate init --invite` there",
			humanize.Join(humanize.Strings(req.Addresses)), cfg.Cluster, humanize.Join(humanize.Strings(OtherPeers(cfg))), s.ConfigFile, cfg.Node)
	}
	s.mu.Lock()
	holder, taken := s.addrsByName[req.Node]
	s.mu.Unlock()
	if taken && holder != addr {
		return addr, none, fmt.Errorf("the name %s is taken by the node at %s: run the same line with --node and another name", req.Node, holder)
	}
	if _, err := peerlink.LoadKeys(cfg.KeyFile); err != nil {
		return addr, none, err
	}
	key, err := os.ReadFile(cfg.KeyFile)
	if err != nil {
		return addr, none, fmt.Errorf("read the cluster's key: %w", err)
	}
	if doc := s.QueryCluster(ctx, cfg).Document; doc != nil {
		cfg.Document = *doc
		cfg.SpeaksFor = slices.DeleteFunc(cfg.SpeaksFor, func(group string) bool { // the group may have been deleted since
			_, exists := doc.Group(group)
			return !exists
		})
	}
	return addr, joinResponse{Config: string(config.Render(configForJoiner(*cfg, req, addr))), Key: string(key)}, nil
}

// forNode changes this node's configuration into that of the node that joins at an address.
func configForJoiner(cfg config.Config, req JoinRequest, addr netip.AddrPort) config.Config {
	if web, err := netip.ParseAddrPort(cfg.HTTP); err == nil && web.Addr() == cfg.Address.Addr() {
		cfg.HTTP = netip.AddrPortFrom(addr.Addr(), web.Port()).String()
	}
	cfg.Node, cfg.Address, cfg.Role = req.Node, addr, fsm.Member
	if req.Witness {
		cfg.Role = fsm.Witness
	}
	return cfg
}

// Others returns the peers of a node without the node itself.
func OtherPeers(cfg *config.Config) []netip.AddrPort {
	return slicesx.Difference(cfg.Peers, []netip.AddrPort{cfg.Address})
}
