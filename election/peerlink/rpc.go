package peerlink

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// ProposeResult is the result of a command that the leader has committed and applied.
type ProposeResult struct {
	Index uint64 `json:"index"` // index of the command in the Raft log
}

// ErrNotLeader means that the node is not the leader, or is no longer the leader.
var ErrNotLeader = errors.New("this node is not the leader")

// ErrOtherRotation means that a node has refused a RekeyStep, because it takes part in another rotation.
var ErrOtherRotation = errors.New("another key rotation is running")

// Handlers serves the RPCs from other nodes. Each method may be called from many goroutines at
// once. ctx is cancelled when the caller disconnects or this node stops, and from is the caller's
// instance ID.
//
// The caller receives the text of a returned error. On the caller's side, errors.Is also works for
// the errors of package fsm, the errors of election.CheckBootstrapPromise, ErrNotLeader,
// ErrOtherRotation and context.DeadlineExceeded.
type Handlers interface {
	// Hello returns this node's description of itself.
	Hello(ctx context.Context, from fsm.InstanceID) (election.Hello, error)
	// Pledge asks this node for a bootstrap promise: to help form the given cluster and no other.
	// It must return nil only after the node has agreed and has written the promise to disk.
	Pledge(ctx context.Context, from fsm.InstanceID, p election.BootstrapPromise) error
	// Propose appends an encoded fsm.Command to the log. The command's syntax has already been
	// checked.
	Propose(ctx context.Context, from fsm.InstanceID, command []byte) (ProposeResult, error)
	// Campaign asks this node to start a leader election immediately.
	Campaign(ctx context.Context, from fsm.InstanceID) error
	// Join asks the leader to add a node.
	Join(ctx context.Context, from fsm.InstanceID, node fsm.Node) error
	// Rekey performs one step of a key rotation. It returns the fingerprints of this node's keys
	// after the step, starting with the key that the node sends with.
	Rekey(ctx context.Context, from fsm.InstanceID, step RekeyStep) ([]string, error)
	// Failed tells this node why the daemon of another node could not start.
	Failed(ctx context.Context, f DaemonFailure) error
	OperatorHandlers
}

// An OperatorHandlers serves the RPCs that result from an operator's command on another node.
type OperatorHandlers interface {
	// Validate checks a proposed cluster configuration against this node's interfaces and files.
	Validate(ctx context.Context, from fsm.InstanceID, d fsm.Document) (Validation, error)
	// Doctor makes this node take part in a `quorate doctor` test, and returns its findings. The
	// request and the reply are opaque to this package.
	Doctor(ctx context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error)
	// Try makes this node perform its part of a fault drill. The request and the reply are opaque
	// to this package.
	Try(ctx context.Context, from fsm.InstanceID, question json.RawMessage) (json.RawMessage, error)
}

// A DaemonFailure says why a node's daemon is not running.
type DaemonFailure struct {
	Node  string `json:"node"` // name of the node
	Error string `json:"error"`
}

// A Validation lists the problems that one node found in a cluster configuration, one line each.
type Validation struct {
	// Reasons why the configuration must not be applied.
	Errors []string `json:"errors,omitempty"`
	// Settings that are allowed but probably not intended.
	Warnings []string `json:"warnings,omitempty"`
	// The path of the key that each of Errors concerns, or "" if it concerns none.
	ErrorKeys []string `json:"error_keys,omitempty"`
	// The machine-readable kind of each of Errors. An entry can be empty or missing.
	ErrorCodes []string `json:"error_codes,omitempty"`
	// The node's subnets, by interface name.
	Subnets map[string][]netip.Prefix `json:"subnets,omitempty"`
}

// A RekeyStep is one step of a key rotation. The zero value changes nothing and only requests the
// fingerprints.
type RekeyStep struct {
	Change uint64 // identifies the rotation; steps of other rotations are refused until it is over
	Keys   Keys   // the node's keys after the step; if empty, its keys do not change
	Over   bool   // true for the last step
}

// rekeyRequest and rekeyReply are the JSON bodies of Rekey. The request contains the keys
// themselves, and the reply only their fingerprints.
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

// maxBodySize is the size limit for requests and replies, in bytes.
const maxBodySize = protocol.MaxRPCBodySize

// RPC paths. Each includes the protocol version.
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

// Every request has these headers. They identify the caller and the instance that it expects to
// reach.
const (
	headerCluster   = "Quorate-Cluster" // the cluster name, percent-encoded
	headerClusterID = "Quorate-Cluster-Id"
	headerInstance  = "Quorate-Instance"
	headerExpect    = "Quorate-Expect"
)

// An errorBody is the JSON body of every error reply.
type errorBody struct {
	Error string `json:"error"`
	Code  string `json:"code"`
	// Cluster is the cluster name of the replying node. It is set if the caller belongs to a
	// different cluster.
	Cluster string `json:"cluster,omitempty"`
}

// Codes for errors that have no sentinel. The names of the Reason values are used as codes too.
const (
	codeBadRequest = "bad-request"
	codeTooLarge   = "too-large"
	codeFailed     = "failed"
)

// errorCodes maps the sentinel errors that callers test for to their JSON codes and HTTP statuses.
var errorCodes = []struct {
	err    error
	code   string
	status int
}{
	{fsm.ErrStale, "stale", http.StatusConflict},
	{fsm.ErrUnknown, "unknown", http.StatusNotFound},
	{fsm.ErrNameTaken, "name-taken", http.StatusConflict},
	{fsm.ErrRetired, "retired", http.StatusConflict},
	{fsm.ErrAlreadyFormed, "formed", http.StatusConflict},
	{fsm.ErrNotFormed, "not-formed", http.StatusConflict},
	{fsm.ErrBadDocument, "bad-document", http.StatusUnprocessableEntity},
	{election.ErrHasState, "has-state", http.StatusConflict},
	{election.ErrAlreadyPromised, "pledged", http.StatusConflict},
	{election.ErrBadPromise, "bad-pledge", http.StatusUnprocessableEntity},
	{ErrNotLeader, "not-leader", http.StatusMisdirectedRequest},
	{ErrOtherRotation, "other-rotation", http.StatusConflict},
	{context.DeadlineExceeded, "timeout", http.StatusGatewayTimeout},
}

// A RemoteError is an error that another node returned.
type RemoteError struct {
	Peer netip.AddrPort
	Code string // the code of a sentinel error, or "bad-request", "too-large" or "failed"
	Text string
}

// Error returns the address of the node and the text of its error.
func (e *RemoteError) Error() string { return "node " + e.Peer.String() + ": " + e.Text }

// Unwrap returns the sentinel error for the code, if there is one, so that errors.Is works on
// errors from other nodes.
func (e *RemoteError) Unwrap() error {
	for _, c := range errorCodes {
		if c.code == e.Code {
			return c.err
		}
	}
	return nil
}
