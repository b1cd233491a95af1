package raftnode

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/util/pace"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A shared witness never leads, so it cannot replicate the entries that a host lacks, and must refuse that
// host its vote. The witness therefore stores a backlog: sealed copies of those entries. The leader supplies
// them (backlog_send.go), and a host without a leader fetches and adopts them (backlog_fetch.go).
// docs/maintainers/backlog.md describes the protocol.

// backlogTimeout limits one request to the witness, which may carry backlog.MaxSnapshotSize bytes.
const backlogTimeout = 30 * time.Second

// backlogBackoff is the pause after a transfer that was of no use, since each may have megabytes.
var backlogBackoff = pace.Backoff{First: time.Second, Max: time.Minute}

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

// A backlogClient is this node's side of the backlog protocol.
type backlogClient struct {
	voteRefused     syncx.Signal // wakes catchUp
	campaignRefused atomic.Bool  // the witness has refused the vote for a Campaign since the last fetch
	snapshotWanted  syncx.Signal // wakes sendSnapshots

	mu    sync.Mutex
	state BacklogState
}

// BacklogState returns what this node knows about the backlog on the shared witness.
func (n *Node) BacklogState() BacklogState {
	n.backlog.mu.Lock()
	defer n.backlog.mu.Unlock()
	return n.backlog.state
}

func (n *Node) setBacklogState(state BacklogState) {
	n.backlog.mu.Lock()
	defer n.backlog.mu.Unlock()
	if state != n.backlog.state {
		n.backlog.state = state
		n.cfg.Backlog.OnChange(state)
	}
}

func backlogStateOf(s backlog.Status) BacklogState {
	if s.Complete {
		return BacklogComplete
	}
	return BacklogIncomplete
}

// storesBacklog reports whether a server is the witness on which this node keeps a backlog.
func (n *Node) storesBacklog(id raft.ServerID) bool {
	return n.cfg.Backlog != nil && n.isSharedWitness(id)
}

// backlogWitness returns the instance and the address of that witness, or false if it is not in the newest
// configuration.
func (n *Node) backlogWitness() (_ fsm.InstanceID, _ netip.AddrPort, ok bool) {
	id := n.cfg.Dir.cachedWitnessPosition().Instance
	text, _ := n.serverAddress(serverID(id))
	addr, err := netip.ParseAddrPort(string(text))
	return id, addr, err == nil
}

var errNoReply = errors.New("the witness does not reply")

// callWitness sends one request of package backlog on a new connection, and returns the reply, which must
// begin within replyTimeout. The reply is zero if the witness keeps no backlog.
func (n *Node) callWitness(ctx context.Context, kind byte, request any, replyTimeout time.Duration) (backlog.Reply, error) {
	conn, err := n.dialWitness(ctx)
	if err != nil {
		return backlog.Reply{}, fmt.Errorf("%w: %w", errNoReply, err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, backlogTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	out := bufio.NewWriter(conn)
	_ = out.WriteByte(kind) // Flush returns the error
	if err = codec.NewEncoder(out, new(codec.MsgpackHandle)).Encode(request); err == nil {
		err = out.Flush()
	}
	if err != nil {
		return backlog.Reply{}, fmt.Errorf("%w: %w", errNoReply, err)
	}
	in := bufio.NewReader(conn)
	silence := time.AfterFunc(replyTimeout, cancel)
	_, err = in.Peek(1)
	silence.Stop()
	if errors.Is(err, io.EOF) { // a witness of an earlier release
		return backlog.Reply{}, nil
	}
	if err != nil {
		return backlog.Reply{}, fmt.Errorf("%w: %w", errNoReply, err)
	}
	reply, err := backlog.ReadReply(in)
	if err != nil {
		return backlog.Reply{}, fmt.Errorf("read the reply of the witness: %w", err)
	}
	return reply, nil
}

func (n *Node) dialWitness(ctx context.Context) (net.Conn, error) {
	id, addr, ok := n.backlogWitness()
	if !ok {
		return nil, fmt.Errorf("the witness %s is not a member of the cluster", id.Short())
	}
	ctx, cancel := context.WithTimeout(ctx, TimeoutForLease(n.cfg.Lease))
	defer cancel()
	return n.cfg.Backlog.Dial(ctx, addr, id)
}
