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
	Links   func(fsm.Document) ([]config.Link, error)
	Kernel  *kernel.Kernel
	Speaker *vrrpspeaker.Speaker
	Routers *bgp.Speaker // nil: the node's file names none
	Agent   *agent.Agent
	Secrets *cluster.Secrets // nil with election: vrrp
	Member  *cluster.Member  // nil with election: vrrp
	Shadow  bool             // the node only watches
	// Status is what this node tells people: the agent's status, with what the other parts of the node add to it.
	Status func(context.Context) (core.Status, error)

	measuring sync.Mutex // held while a survey or a fault on purpose is measured here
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
func (n *Node) by(user string) string { return user + "@" + n.Config.Node }

// each calls do for all of them at the same time, and returns when that is done.
func each[T any](all []T, do func(T)) {
	var work sync.WaitGroup
	for _, x := range all {
		work.Go(func() { do(x) })
	}
	work.Wait()
}

// Peers answers the questions of other nodes.
type Peers struct{ Faults *Faults }

// Validate returns what speaks against a document on this host.
func (p Peers) Validate(_ context.Context, _ fsm.InstanceID, doc fsm.Document) (out peerlink.Validation, err error) {
	if err := doc.Check(); err != nil {
		return out, err
	}
	return Orders{p.Faults.Node}.validate(doc), nil
}

// Doctor does this node's part in a survey.
func (p Peers) Doctor(ctx context.Context, _ fsm.InstanceID, question json.RawMessage) (json.RawMessage, error) {
	return answer(ctx, question, Surveys{p.Faults.Node}.answer)
}

// Try does this node's part in a fault on purpose.
func (p Peers) Try(ctx context.Context, _ fsm.InstanceID, question json.RawMessage) (json.RawMessage, error) {
	return answer(ctx, question, p.Faults.answer)
}

func answer[Q, A any](ctx context.Context, question json.RawMessage, do func(context.Context, Q) (A, error)) (json.RawMessage, error) {
	var q Q
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("understand the question: %w", err)
	}
	a, err := do(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// A call is a call between nodes whose question and answer only this package knows.
type call func(c *peerlink.Client, ctx context.Context, to peerlink.Peer, question json.RawMessage) (json.RawMessage, error)

// ask asks another node. It ignores what a later version has added to the answer.
func ask[A any](ctx context.Context, n *Node, instance string, by call, question any) (a A, err error) {
	peer, err := n.Member.Peer(instance)
	if err != nil {
		return a, err
	}
	b, err := json.Marshal(question)
	if err != nil {
		return a, err
	}
	if b, err = by(n.Member.Client(), ctx, peer, b); err != nil {
		return a, err
	}
	if err := json.Unmarshal(b, &a); err != nil {
		return a, fmt.Errorf("understand its answer: %w", err)
	}
	return a, nil
}
