package peerlink

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// Proposed is the result of a command that the leader has committed and applied.
type Proposed struct {
	Index uint64 `json:"index"` // index of the command in the Raft log
}

// ErrNotLeader means that the node is not the leader, or is no longer the leader.
var ErrNotLeader = errors.New("this node is not the leader")

// Handlers answer the calls of other nodes. Each may be called from any number of goroutines at once. ctx ends when the caller is
// gone or this node stops. from is the instance of the caller. The caller receives the text of an error. errors.Is also works on
// its side for the errors of package fsm, the errors of a pledge in package election, ErrNotLeader and context.DeadlineExceeded.
type Handlers interface {
	// Hello returns who this node is.
	Hello(ctx context.Context) (election.Hello, error)
	// Pledge asks this node to take part in the formation of one cluster and of no other. If it returns nil, the node has agreed
	// and has written that to its disk.
	Pledge(ctx context.Context, from fsm.InstanceID, p election.Pledge) error
	// Propose puts an encoded fsm.Command into the log. Its syntax has been checked.
	Propose(ctx context.Context, from fsm.InstanceID, command []byte) (Proposed, error)
	// Campaign asks this node to become leader now.
	Campaign(ctx context.Context, from fsm.InstanceID) error
	// Join asks the leader to add a node.
	Join(ctx context.Context, from fsm.InstanceID, node fsm.Node) error
	Operator
}

// An Operator answers the calls for what an operator has asked of another node.
type Operator interface {
	// Validate returns this node's objections to a document that somebody wants to apply, as far as its own devices and files are
	// concerned.
	Validate(ctx context.Context, from fsm.InstanceID, d fsm.Document) (Validation, error)
	// Doctor asks this node to take part in a survey, and returns what it found. This package does not interpret question and
	// answer.
	Doctor(ctx context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error)
	// Try asks this node to do its part of a deliberate fault. This package does not interpret question and answer.
	Try(ctx context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error)
}

// A Rekeyer can change the cluster's key. It is not a part of Handlers, because programs of version 8e083f1 implement Handlers
// without it.
type Rekeyer interface {
	// Rekey takes one step in a change of the cluster's key. It returns the fingerprints of the keys that this node has after the
	// step. The first is that of the key it sends with.
	Rekey(ctx context.Context, from fsm.InstanceID, step Rekeying) ([]string, error)
}

// A Failure says why the daemon of a node does not run.
type Failure struct {
	Node  string `json:"node"` // name of the node
	Error string `json:"error"`
}

// FailureHandlers is implemented by Handlers that also want to hear of daemons that could not start.
type FailureHandlers interface {
	Failed(ctx context.Context, f Failure) error
}

// A Validation lists the objections of one node to a document. Each has one line.
type Validation struct {
	Errors   []string `json:"errors,omitempty"`   // reasons why the document must not be applied
	Warnings []string `json:"warnings,omitempty"` // things that are allowed but probably not intended
}

// A Rekeying is one step in a change of the cluster's key. The zero value changes nothing and only asks for the fingerprints.
type Rekeying struct {
	Change uint64 // identifies the change; steps of other changes are refused until it is over
	Keys   Keys   // the keys that the node must have after the step; if empty, it keeps its keys
	Over   bool   // this is the last step
}

// rekeyRequest and rekeyReply are the JSON of Rekey. The request has the keys themselves, the reply only fingerprints.
type (
	rekeyRequest struct {
		Change uint64   `json:"change,omitempty"`
		Keys   [][]byte `json:"keys,omitempty"`
		Over   bool     `json:"over,omitempty"`
	}
	rekeyReply struct {
		Keys []string `json:"keys"`
	}
)

// maxBody is the size limit for requests and answers. A document with a thousand groups has about 300 KiB.
const maxBodySize = 1 << 20

// The paths contain the version of the calls.
const (
	pathHello    = "/peer/1/hello"
	pathPledge   = "/peer/1/pledge"
	pathPropose  = "/peer/1/propose"
	pathCampaign = "/peer/1/campaign"
	pathJoin     = "/peer/1/join"
	pathValidate = "/peer/1/validate"
	pathDoctor   = "/peer/1/doctor"
	pathTry      = "/peer/1/try"
	pathRekey    = "/peer/1/rekey"
	pathFailed   = "/peer/1/failed"
)

// Every request has these headers. They name the caller, and the instance that it wants to call.
const (
	headerCluster   = "Quorate-Cluster" // the name, percent-encoded
	headerClusterID = "Quorate-Cluster-Id"
	headerInstance  = "Quorate-Instance"
	headerExpect    = "Quorate-Expect"
)

// An errorBody is the JSON of every answer that reports an error.
type errorBody struct {
	Error string `json:"error"`
	Code  string `json:"code"`
	// Cluster is the name of the answering node's cluster, if the caller belongs to another one.
	Cluster string `json:"cluster,omitempty"`
}

// These codes stand for errors that have no sentinel. The reasons of *Refused are codes too.
const (
	codeBadRequest = "bad-request"
	codeTooLarge   = "too-large"
	codeFailed     = "failed"
)

// errorCodes lists the errors that callers test for, with their codes in the JSON.
var errorCodes = []struct {
	err    error
	code   string
	status int
}{
	{fsm.ErrStale, "stale", http.StatusConflict},
	{fsm.ErrUnknown, "unknown", http.StatusNotFound},
	{fsm.ErrNameTaken, "name-taken", http.StatusConflict},
	{fsm.ErrRetired, "retired", http.StatusConflict},
	{fsm.ErrFormed, "formed", http.StatusConflict},
	{fsm.ErrNotFormed, "not-formed", http.StatusConflict},
	{fsm.ErrBadDocument, "bad-document", http.StatusUnprocessableEntity},
	{election.ErrHasState, "has-state", http.StatusConflict},
	{election.ErrPledged, "pledged", http.StatusConflict},
	{election.ErrBadPledge, "bad-pledge", http.StatusUnprocessableEntity},
	{ErrNotLeader, "not-leader", http.StatusMisdirectedRequest},
	{context.DeadlineExceeded, "timeout", http.StatusGatewayTimeout},
}

// A RemoteError is an error that another node returned.
type RemoteError struct {
	Peer netip.AddrPort
	Code string // from errorCodes, or one of bad-request, too-large, failed
	Text string
}

// Error returns the address of the node and the text of its error.
func (e *RemoteError) Error() string { return "node " + e.Peer.String() + ": " + e.Text }

// Unwrap returns the sentinel for the code, so that errors.Is works for errors of other nodes.
func (e *RemoteError) Unwrap() error {
	for _, c := range errorCodes {
		if c.code == e.Code {
			return c.err
		}
	}
	return nil
}
