package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// A Command is one entry of the Raft log. Exactly one of its pointer fields is set. Commands are
// stored as JSON, because entries are few and small, and JSON keeps a dump of the log readable.
type Command struct {
	Form    *Form    `json:",omitempty"`
	Assign  *Assign  `json:",omitempty"`
	Replace *Replace `json:",omitempty"`
	Enrol   *Enrol   `json:",omitempty"`
	Drain   *Drain   `json:",omitempty"`
	Retire  *Retire  `json:",omitempty"`
	Lead    *Lead    `json:",omitempty"`
	Report  *Report  `json:",omitempty"`
	// Raises the cluster's format version. A node that does not support the new version stops.
	Raise           *Raise           `json:",omitempty"`
	LetGo           *LetGo           `json:",omitempty"`
	SetVotePriority *SetVotePriority `json:",omitempty"`
	// Proposer's wall clock, used for the history and for Assignment.Rank.
	At time.Time `json:",omitzero"`
}

// Form is the command that bootstraps a cluster. It sets the cluster's identity, initial nodes and
// first configuration.
type Form struct {
	Cluster  ClusterID
	Name     string
	Nodes    []Node
	Document Document
}

// Assign sets the owner of a group. It is a compare-and-swap that takes effect only if the group's
// epoch still equals Seen. A decision based on stale state therefore changes nothing, and a new
// leader can act immediately.
type Assign struct {
	Group string
	// The new owner; zero leaves the group without one, which is valid only with
	// ReasonNoHealthyNode.
	Owner  InstanceID
	Seen   uint64 // the Assignment.Epoch that the proposer saw; 0 if the group had none
	Reason Reason
	// Detected and Elected record how long the decision took, for the history. See FailoverPhases.
	Detected time.Duration `json:",omitempty"`
	Elected  time.Duration `json:",omitempty"`
	// StartUnknown means that the proposer does not know when the group went down.
	StartUnknown bool `json:",omitempty"`
}

// Replace installs a new cluster configuration if the current revision still equals Seen.
type Replace struct {
	Seen     uint64
	Document Document // its Revision field is set by Apply
	By       string   // requester, such as root@n1; informational only
}

// Enrol adds a node to the cluster, or updates the name, address or role of a known one. It is
// rejected if the name belongs to another instance, or if the instance was retired.
type Enrol struct{ Node Node }

// Drain excludes a node from owning groups, or lifts the exclusion if Drained is false. Place moves
// the node's groups as soon as other nodes are eligible for them. Drain is idempotent.
type Drain struct {
	Node    InstanceID
	Drained bool
	By      string // requester; see Replace.By
}

// Retire permanently removes a node from the cluster. Its data directory can never rejoin, and
// another instance may reuse its name. Its groups remain assigned to it until Place moves them.
// Retire is idempotent.
//
// The node remains a Raft voter until the leader removes it from the voter set.
type Retire struct {
	Node InstanceID
	By   string // requester; see Replace.By
	// If Running is set, the node's host might still be powered on. The command is then rejected
	// if, at the time it is applied, the node might be serving a VIP without a confirmed lease
	// (QuorumLossHold), because the cluster does not wait for a removed node to release its VIPs.
	Running bool `json:",omitempty"`
	// If KeepDrain is set and the node is drained, the next node that replaces it (Node.Replaces)
	// joins drained.
	KeepDrain bool `json:",omitempty"`
	// AwaitSuccessor adds the node to State.Vacancies.
	AwaitSuccessor bool `json:",omitempty"`
}

// Lead is the first command of every leader's term. Unlike Raft's own no-op entry, it reaches the
// state machine, so every voter learns that its state has reached the new term (lease.md, section
// 3, detail 5).
type Lead struct{ Node InstanceID }

// Encode serialises the command for the Raft log.
func (c Command) Encode() ([]byte, error) { return json.Marshal(c) }

// DecodeCommand parses the output of Command.Encode. An unknown command or field, such as one
// written by a newer version, is an error, because replicas would diverge if one of them ignored
// it.
func DecodeCommand(b []byte) (Command, error) {
	var c Command
	if err := decodeStrict("log entry", b, &c); err != nil {
		return Command{}, err
	}
	n := 0
	for _, set := range []bool{c.Form != nil, c.Assign != nil, c.Replace != nil, c.Enrol != nil, c.Drain != nil,
		c.Retire != nil, c.Lead != nil, c.Report != nil, c.Raise != nil, c.LetGo != nil, c.SetVotePriority != nil} {
		if set {
			n++
		}
	}
	if n != 1 {
		return Command{}, fmt.Errorf("decode log entry: found %d known commands, want exactly one", n)
	}
	if c.Raise != nil && c.Raise.Level > Level {
		return Command{}, fmt.Errorf("decode log entry: the cluster was upgraded to format version %d, but this "+
			"version of quorate supports only up to %d", c.Raise.Level, Level)
	}
	return c, nil
}

// Errors returned by Apply. In each case the command had no effect.
var (
	// ErrAlreadyFormed means that an earlier log entry has already formed the cluster.
	ErrAlreadyFormed = errors.New("the cluster is already formed")
	// ErrNotFormed means that the command precedes the Form command.
	ErrNotFormed = errors.New("the cluster is not formed yet")
	// ErrStale means that the state changed after the proposer read it. The proposer must decide
	// again.
	ErrStale = errors.New("the cluster state changed concurrently")
	// ErrUnknown means that the group or node does not exist.
	ErrUnknown = errors.New("unknown group or node")
	// ErrNameTaken means that the node name belongs to another instance.
	ErrNameTaken = errors.New("the name is in use by another instance")
	// ErrRetired means that the instance was removed from the cluster and cannot rejoin with the
	// same ID.
	ErrRetired = errors.New("this instance was removed from the cluster")
	// ErrBadDocument means that a cluster configuration is invalid.
	ErrBadDocument = errors.New("invalid cluster configuration")
)
