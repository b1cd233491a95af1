package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// A Command is one entry of the log. Exactly one of its fields is set. On disk it is JSON, because entries are few and small, and
// people can read a dump of the log.
type Command struct {
	Form    *Form     `json:",omitempty"`
	Assign  *Assign   `json:",omitempty"`
	Replace *Replace  `json:",omitempty"`
	Enrol   *Enrol    `json:",omitempty"`
	Drain   *Drain    `json:",omitempty"`
	Retire  *Retire   `json:",omitempty"`
	Lead    *Lead     `json:",omitempty"`
	Report  *Report   `json:",omitempty"`
	Raise   *Raise    `json:",omitempty"` // a node whose version does not know it stops
	LetGo   *LetGo    `json:",omitempty"` // from level 4 on
	At      time.Time `json:",omitzero"`  // the proposer's wall clock; for the history only
}

// Form is the first command of a cluster: its identity, nodes and document.
type Form struct {
	Cluster  ClusterID
	Name     string
	Nodes    []Node
	Document Document
}

// Assign names the owner of a group. It only takes effect if the group's epoch is still Seen. So a leader that decides by an old
// state changes nothing, and a new leader can act at once.
type Assign struct {
	Group  string
	Owner  InstanceID // zero for nobody, which needs ReasonAllFail
	Seen   uint64     // the group's epoch by which the proposer decided; 0 if it had none
	Reason Reason
	// Detected and Elected say how long it took to decide this, for the history: see Phases.
	Detected time.Duration `json:",omitempty"`
	Elected  time.Duration `json:",omitempty"`
}

// Replace replaces revision Seen by a new document.
type Replace struct {
	Seen     uint64
	Document Document // Apply sets its Revision
	By       string   // who asked, such as root@n1; for people only
}

// Enrol makes a node known by its name, or changes its address. It is refused if another instance has the name, or if the
// instance was retired.
type Enrol struct{ Node Node }

// Drain keeps a node from owning groups, or allows it again if Drained is false. Place moves its groups as soon as other nodes
// can take them. It is no error to do it twice.
type Drain struct {
	Node    InstanceID
	Drained bool
	By      string // as in Replace
}

// Retire removes a node from the cluster for good. Its data directory cannot come back, and another instance may take its name.
// Its groups stay with it until Place moves them. It is no error to do it twice.
//
// The node keeps its vote until the leader takes that away.
type Retire struct {
	Node InstanceID
	By   string // as in Replace
	// Running says that the node's host may still be on. The node is not removed then if it may hold an address on (QuorumLossHold) by the
	// time at which this is applied, because nobody waits for a removed node. From level 5 on; before, only the proposer looks.
	Running bool `json:",omitempty"`
}

// Lead is the first command in every leader's term. Raft's own empty entry does not reach the state machine, but this one does.
// It tells every voter that the state belongs to the new term (lease.md, section 3, wording 5).
type Lead struct{ Node InstanceID }

// Encode returns the command's form in the log.
func (c Command) Encode() ([]byte, error) { return json.Marshal(c) }

// DecodeCommand reads what Encode wrote. An unknown command or field, such as one of a newer version, is an error, because two
// nodes would differ if one of them skipped it.
func DecodeCommand(b []byte) (Command, error) {
	var c Command
	if err := decodeStrict("log entry", b, &c); err != nil {
		return Command{}, err
	}
	n := 0
	for _, set := range []bool{c.Form != nil, c.Assign != nil, c.Replace != nil, c.Enrol != nil, c.Drain != nil, c.Retire != nil, c.Lead != nil, c.Report != nil, c.Raise != nil, c.LetGo != nil} {
		if set {
			n++
		}
	}
	if n != 1 {
		return Command{}, fmt.Errorf("decode log entry: %d commands in one entry, want exactly one that this version knows", n)
	}
	if c.Raise != nil && c.Raise.Level > Level {
		return Command{}, fmt.Errorf("decode log entry: the cluster goes by level %d from here, and this version knows up to %d", c.Raise.Level, Level)
	}
	return c, nil
}

// Errors of Apply. The command changed nothing.
var (
	// ErrFormed means that the log already formed a cluster.
	ErrFormed = errors.New("the cluster is formed already")
	// ErrNotFormed means a command before the cluster was formed.
	ErrNotFormed = errors.New("the cluster is not formed yet")
	// ErrStale means that the state has changed since the proposer looked at it. It has to decide again.
	ErrStale = errors.New("the state has changed since this was decided")
	// ErrUnknown means that the state does not have such a group or node.
	ErrUnknown = errors.New("unknown group or node")
	// ErrNameTaken means that another instance has the name.
	ErrNameTaken = errors.New("another instance has this name")
	// ErrRetired means that the instance was removed from the cluster and cannot come back as itself.
	ErrRetired = errors.New("this instance was removed from the cluster")
	// ErrBadDocument means a document that breaks a rule of its own.
	ErrBadDocument = errors.New("bad document")
)
