// Package admin does what an operator asks of the cluster through any of its nodes: orders and documents, a survey of whether
// a failover would work, and a fault on purpose. For each of these it has what the API calls, and this node's answer if another
// node does it.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/bgp"
	"github.com/quorate/quorate/internal/announce/vrrpspeaker"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A Node has the parts of this node that the requests need. All are there before the first request.
type Node struct {
	Config  *config.Config
	Version string
	Log     *slog.Logger
	// Links lists the devices of this host, except those that belong to groups, with what a document could collide with.
	Links      func(fsm.Document) ([]config.Link, error)
	Kernel     *kernel.Kernel
	Speaker    *vrrpspeaker.Speaker
	BGPSpeaker *bgp.Speaker // nil: the node's file names none
	Agent      *agent.Agent
	Secrets    *cluster.Secrets // nil with election: vrrp
	Member     *cluster.Member  // nil with election: vrrp
	Shadow     bool             // the node only watches
	// Status is what this node tells people: the agent's status, with what the other parts of the node add to it.
	Status func(context.Context) (core.Status, error)

	measureMu sync.Mutex // held while a survey or a fault on purpose is measured here
}

// errShadow is the answer to requests in which a shadow takes no part.
var errShadow = errors.New("this node is a shadow: it sends nothing to the LAN and changes nothing on this host, and this would; " +
	"it can be done when quorate run has taken its place")

// Document returns the last document on which the cluster has agreed. A router of its own, and a node that has not joined yet,
// returns what it knows.
func (n *Node) Document() fsm.Document {
	if n.Member == nil {
		return n.Config.Document
	}
	return n.Member.Raft().State().Document
}

// by returns who gave an order, as the history has it.
func (n *Node) formatRequester(user string) string { return user + "@" + n.Config.Node }

// each calls do for all of them at the same time, and returns when that is done.
func forEachParallel[T any](all []T, fn func(T)) {
	var wg sync.WaitGroup
	for _, x := range all {
		wg.Go(func() { fn(x) })
	}
	wg.Wait()
}

// Peers answers the questions of other nodes.
type PeerHandler struct{ Drills *Drills }

// Validate returns what speaks against a document on this host.
func (p PeerHandler) Validate(_ context.Context, _ fsm.InstanceID, doc fsm.Document) (out peerlink.Validation, err error) {
	if err := doc.Check(); err != nil {
		return out, err
	}
	return Commands{p.Drills.Node}.validateLocally(doc), nil
}

// Doctor does this node's part in a survey.
func (p PeerHandler) Doctor(ctx context.Context, _ fsm.InstanceID, request json.RawMessage) (json.RawMessage, error) {
	return serveJSON(ctx, request, Diagnostics{p.Drills.Node}.handlePeerRequest)
}

// Try does this node's part in a fault on purpose.
func (p PeerHandler) Try(ctx context.Context, _ fsm.InstanceID, request json.RawMessage) (json.RawMessage, error) {
	return serveJSON(ctx, request, p.Drills.handleRequest)
}

func serveJSON[Q, A any](ctx context.Context, request json.RawMessage, handle func(context.Context, Q) (A, error)) (json.RawMessage, error) {
	var q Q
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, fmt.Errorf("understand the question: %w", err)
	}
	a, err := handle(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// A call is a call between nodes whose question and answer only this package knows.
type peerMethod func(c *peerlink.Client, ctx context.Context, to peerlink.Peer, question json.RawMessage) (json.RawMessage, error)

// ask asks another node. It ignores what a later version has added to the answer.
func callPeer[A any](ctx context.Context, n *Node, instance string, method peerMethod, request any) (a A, err error) {
	peer, err := n.Member.Peer(instance)
	if err != nil {
		return a, err
	}
	b, err := json.Marshal(request)
	if err != nil {
		return a, err
	}
	if b, err = method(n.Member.Client(), ctx, peer, b); err != nil {
		return a, err
	}
	if err := json.Unmarshal(b, &a); err != nil {
		return a, fmt.Errorf("understand its answer: %w", err)
	}
	return a, nil
}
