package raftnode

import (
	"context"
	"net"
	"net/netip"

	"github.com/quorate/quorate/election/raftnode/internal/backlogclient"
	"github.com/quorate/quorate/fsm"
)

// A BacklogConfig lets a node store log entries on a shared witness, and fetch them from there.
type BacklogConfig struct {
	// Keys returns the current AES-256 keys for the entries. The node seals with the first and accepts
	// all. Every host must have these keys, and the witness must not.
	Keys func() [][]byte
	// Dial opens a Raft connection to the witness, apart from those of Config.Stream.
	Dial func(ctx context.Context, to netip.AddrPort, witness fsm.InstanceID) (net.Conn, error)
	// OnChange is called with each new result of Node.BacklogState. It must not block or call back into
	// the node.
	OnChange func(BacklogState)
}

// A BacklogState says whether a host that lacks log entries could get them from the shared witness.
type BacklogState uint8

// The states of the backlog.
const (
	// BacklogUnknown means that the witness has not replied, or has not been asked. A follower with a
	// leader does not ask.
	BacklogUnknown BacklogState = iota
	// BacklogComplete means that the witness has every entry that a host needs for its vote.
	BacklogComplete
	// BacklogIncomplete means that the witness lacks entries or keeps no backlog, or that this node could
	// not use the backlog.
	BacklogIncomplete
)

// BacklogState returns what this node knows about the backlog on the shared witness.
func (n *Node) BacklogState() BacklogState {
	if n.backlog == nil {
		return BacklogUnknown
	}
	return backlogStates[n.backlog.State()]
}

var backlogStates = map[backlogclient.State]BacklogState{
	backlogclient.Unknown:    BacklogUnknown,
	backlogclient.Complete:   BacklogComplete,
	backlogclient.Incomplete: BacklogIncomplete,
}

// newBacklogClient connects a backlog client to the other parts of the node.
func (n *Node) newBacklogClient(cfg BacklogConfig) *backlogclient.Client {
	return backlogclient.New(backlogclient.Config{
		Stores:            n.stores,
		Loop:              n.loop,
		Log:               n.cfg.Log,
		Witness:           n.witnesses.shared,
		Dial:              cfg.Dial,
		DialTimeout:       TimeoutForLease(n.cfg.Lease),
		Header:            n.local.header,
		Cluster:           n.Cluster,
		Keys:              cfg.Keys,
		AppliedIndex:      n.AppliedIndex,
		OtherElectionRuns: n.campaigns.otherElectionRuns,
		Campaign:          n.campaigns.campaignIfVoter,
		OnChange:          func(s backlogclient.State) { cfg.OnChange(backlogStates[s]) },
	})
}
