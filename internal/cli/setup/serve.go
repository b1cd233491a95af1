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
	maxMessage = 2 << 20 // in bytes; a configuration file has at most half of that
	talkTime   = 15 * time.Second
	// maxStrangers is how many callers without the secret end an invitation, because somebody may be trying to guess it.
	maxStrangers = 10
	// maxCallers is how many callers may be there at the same time that have not proven yet that they know the secret.
	maxCallers = 128
)

// The reply has what a Joiner needs. By the receipt it confirms that it has stored that.
type (
	reply struct {
		Error  string `json:"error,omitempty"`
		Config string `json:"config,omitempty"`
		Key    string `json:"key,omitempty"`
	}
	receipt struct {
		Kept bool `json:"kept"`
	}
)

// A Cluster is what the daemon of the inviting node knows about its cluster.
type Cluster struct {
	Heard    []netip.AddrPort // the addresses of the members that run
	Document *fsm.Document    // the document in force, with its secrets; nil if the cluster is not formed yet
}

// Missing returns the peers that have not joined yet: all other nodes of the configuration that do not run as members.
func (c Cluster) Missing(cfg *config.Config) []netip.AddrPort {
	return slicesx.Minus(Others(cfg), c.Heard)
}

// A Host serves one invitation.
type Host struct {
	Invitation Invitation
	File       string // the configuration file of the inviting node
	Log        *slog.Logger
	Ask        func(context.Context, *config.Config) Cluster // asks the daemon with this configuration; without one the Cluster is empty

	mu        sync.Mutex
	names     map[string]netip.AddrPort // the addresses of the nodes that have joined, by their names
	strangers int                       // how many callers did not know the secret
	waiting   []netip.AddrPort          // the nodes that have not joined yet
}

// Serve answers callers until all nodes have joined, the invitation's time is over, or too many callers did not know the
// secret. Only the last of these is an error.
func (h *Host) Serve(ctx context.Context, l net.Listener) error {
	defer l.Close()
	cfg, err := config.Load(h.File)
	if err != nil {
		return err
	}
	secure, err := h.Invitation.tls(inviting, joining)
	if err != nil {
		return err
	}
	h.names, h.waiting = map[string]netip.AddrPort{cfg.Node: cfg.Address}, h.Ask(ctx, cfg).Missing(cfg)
	ctx, cancel := context.WithDeadlineCause(ctx, h.Invitation.Until, errEnded)
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(ctx, func() { l.Close() })
	unproven := connlimit.Gate{Most: maxCallers, OfOne: maxCallers / 2}
	err = unproven.Serve(ctx, l, h.Log, func(conn net.Conn, proven func()) {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(talkTime)) // this fails only if the connection is closed already
		caller := tls.Server(conn, secure)
		err := caller.HandshakeContext(ctx) // by which the caller proves that it knows the secret
		proven()
		if why := h.talk(ctx, caller, err); why != nil {
			end(why)
		}
	})
	if why := context.Cause(ctx); err == nil && !errors.Is(why, errEnded) && !errors.Is(why, context.Canceled) {
		return why
	}
	return err
}

var errEnded = errors.New("the invitation has ended")

// talk answers one caller. err says why its handshake failed. If the invitation has to end after this caller, talk returns the reason, and
// else nil.
func (h *Host) talk(ctx context.Context, conn *tls.Conn, err error) error {
	from := conn.RemoteAddr()
	if errors.Is(err, net.ErrClosed) { // it has made room for others
		return nil
	}
	if err != nil {
		h.Log.Warn("a caller did not prove that it was invited", "caller", from, "error", err)
		if !knowsNothing(err) {
			return nil
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.strangers++
		if h.strangers >= maxStrangers {
			return fmt.Errorf("%s did not know the invitation's secret: it has ended; make a new one with `quorate init --invite`",
				humanize.Count(h.strangers, "caller"))
		}
		return nil
	}
	var in Joiner
	in2 := json.NewDecoder(io.LimitReader(conn, maxMessage))
	if err := in2.Decode(&in); err != nil {
		h.Log.Warn("an invited node was not understood", "caller", from, "error", err)
		return nil
	}
	at, out, err := h.admit(ctx, in)
	if err != nil {
		h.Log.Warn("an invited node was refused", "caller", from, "node", in.Node, "error", err)
		out = reply{Error: err.Error()}
	}
	var kept receipt
	if werr := json.NewEncoder(conn).Encode(out); werr != nil || err != nil || in2.Decode(&kept) != nil || !kept.Kept {
		return nil // the node may try again
	}
	h.Log.Info("a node has joined", "node", in.Node, "address", at)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.names[in.Node] = at
	h.waiting = slicesx.Minus(h.waiting, []netip.AddrPort{at})
	if len(h.waiting) == 0 {
		return errEnded
	}
	return nil
}

// knowsNothing reports whether a handshake failed because one side does not know the secret. It returns false if the connection
// ended or the caller spoke another protocol.
func knowsNothing(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err) // the TLS alert by which the other side refused this one
	return errors.Is(err, errStranger) || ok && alert.Op == "remote error"
}

// admit finds out which of the peers the caller is, and makes its configuration from that of this node. The groups, checks and
// hooks come from the daemon, because `quorate apply` changes them there and not in this node's file. The configuration and the
// key are read again for each caller, because they may have changed since the invitation was made.
func (h *Host) admit(ctx context.Context, in Joiner) (at netip.AddrPort, none reply, err error) {
	cfg, err := config.Load(h.File)
	if err != nil {
		return at, none, err
	}
	for _, p := range Others(cfg) {
		if slices.Contains(in.Addresses, p.Addr()) {
			at = p
		}
	}
	if !at.IsValid() {
		return at, none, fmt.Errorf("none of this host's addresses (%s) is one of the other nodes in peers of cluster %s (%s): "+
			"correct peers: in %s on node %s, and run `quorate init --invite` there",
			humanize.All(humanize.Texts(in.Addresses)), cfg.Cluster, humanize.All(humanize.Texts(Others(cfg))), h.File, cfg.Node)
	}
	h.mu.Lock()
	by, taken := h.names[in.Node]
	h.mu.Unlock()
	if taken && by != at {
		return at, none, fmt.Errorf("the name %s is taken by the node at %s: run the same line with --node and another name", in.Node, by)
	}
	if _, err := peerlink.LoadKeys(cfg.KeyFile); err != nil {
		return at, none, err
	}
	key, err := os.ReadFile(cfg.KeyFile)
	if err != nil {
		return at, none, fmt.Errorf("read the cluster's key: %w", err)
	}
	if doc := h.Ask(ctx, cfg).Document; doc != nil {
		cfg.Document = *doc
		cfg.SpeaksFor = slices.DeleteFunc(cfg.SpeaksFor, func(group string) bool { // the group may have been deleted since
			_, there := doc.Group(group)
			return !there
		})
	}
	return at, reply{Config: string(config.Render(forNode(*cfg, in, at))), Key: string(key)}, nil
}

// forNode changes this node's configuration into that of the node that joins at an address.
func forNode(cfg config.Config, in Joiner, at netip.AddrPort) config.Config {
	if web, err := netip.ParseAddrPort(cfg.HTTP); err == nil && web.Addr() == cfg.Address.Addr() {
		cfg.HTTP = netip.AddrPortFrom(at.Addr(), web.Port()).String()
	}
	cfg.Node, cfg.Address, cfg.Role = in.Node, at, fsm.Member
	if in.Witness {
		cfg.Role = fsm.Witness
	}
	return cfg
}

// Others returns the peers of a node without the node itself.
func Others(cfg *config.Config) []netip.AddrPort {
	return slicesx.Minus(cfg.Peers, []netip.AddrPort{cfg.Address})
}
