package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/util/syncx"
)

// withEnvelope returns a copy of a request to the witness with the floor, and with a sealed copy of each
// entry above the floor.
func (n *Node) withEnvelope(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if n.Cluster().IsZero() {
		return a // the cluster is being formed, which needs every host
	}
	getSealer := sync.OnceValues(n.sealer) // derives keys, which most requests do not need
	envelope := backlog.Envelope{Floor: n.backlogFloor(a.Term), Entries: backlog.UnsealedEntries(a)}
	for i, l := range a.Entries {
		if l.Index <= envelope.Floor || len(l.Data) > backlog.MaxEntryData {
			continue
		}
		s, err := getSealer()
		if err != nil {
			return a
		}
		envelope.Entries[i].Sealed = s.sealEntry(envelope.Entries[i], l)
	}
	return envelope.AttachTo(a)
}

// backlogFloor returns an index up to which the log is committed, and acknowledged in the given term by
// every host that votes. A non-voter counts while it runs, because it may be about to get a vote.
func (n *Node) backlogFloor(term uint64) uint64 {
	r := n.raft.Load()
	if r == nil {
		return 0
	}
	floor := r.CommitIndex()
	for _, s := range n.servers() {
		if s.ID == n.id || n.isSharedWitness(s.ID) {
			continue
		}
		if id, _ := fsm.ParseInstanceID(string(s.ID)); s.Suffrage == raft.Voter || n.isRenewing(id) {
			floor = min(floor, n.peer(s.ID).matchIn(term))
		}
	}
	return floor
}

// onBacklogStatus handles the status in the witness's response to a request with an envelope.
func (n *Node) onBacklogStatus(s backlog.Status) {
	n.setBacklogState(backlogStateOf(s))
	if s.WantsSnapshot {
		n.backlog.snapshotWanted.Notify()
	}
}

// sendSnapshots sends the witness a snapshot whenever it asks for one, until ctx is done.
func (n *Node) sendSnapshots(ctx context.Context, r *raft.Raft) {
	var pause time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.backlog.snapshotWanted:
		}
		err := n.sendSnapshot(ctx, r)
		if err == nil || errors.Is(err, ErrNotLeader) {
			pause = 0
		} else if ctx.Err() == nil {
			n.cfg.Log.Warn("failed to store a snapshot on the witness; retrying", "error", err)
		}
		pause = backlogBackoff.Next(pause)
		syncx.Sleep(ctx, pause)
		select {
		case <-n.backlog.snapshotWanted: // may be outdated; the witness repeats it within seconds
		default:
		}
	}
}

func (n *Node) sendSnapshot(ctx context.Context, r *raft.Raft) error {
	if r.State() != raft.Leader {
		return ErrNotLeader
	}
	var snapshot backlog.Snapshot
	err := runWithContext(ctx, func() (err error) { // a hung disk must not hold up the shutdown
		if err = n.prepareSnapshot(r); err == nil {
			snapshot, err = n.sealNewestSnapshot()
		}
		return err
	})
	if err != nil {
		return err
	}
	request := &backlog.SnapshotRequest{RPCHeader: n.rpcHeader(n.id, n.addr), Snapshot: snapshot}
	reply, err := n.callWitness(ctx, backlog.KindSnapshot, request, backlogTimeout)
	if err != nil {
		return err
	}
	n.setBacklogState(backlogStateOf(reply.Status))
	if reply.Status.WantsSnapshot {
		return errors.New("the witness has not stored the snapshot; if this persists, check the log of the witness")
	}
	return nil
}

// prepareSnapshot ensures that the newest snapshot contains the applied state, and that a committed entry
// follows it; see backlog.Backlog.Snapshot. It writes nothing if that is already so.
func (n *Node) prepareSnapshot(r *raft.Raft) error {
	if n.stores.stale.stored.Load().Index < n.AppliedIndex() {
		if err := r.Snapshot().Error(); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
	}
	if r.CommitIndex() > n.stores.stale.stored.Load().Index {
		return nil
	}
	return translateError(r.Barrier(enqueueTimeout).Error())
}

func (n *Node) sealNewestSnapshot() (backlog.Snapshot, error) {
	s, err := n.sealer()
	if err != nil {
		return backlog.Snapshot{}, err
	}
	list, err := n.stores.snaps.List()
	if err != nil || len(list) == 0 {
		return backlog.Snapshot{}, errors.Join(errors.New("found no snapshot"), err)
	}
	meta, data, err := n.stores.snaps.Open(list[0].ID)
	if err != nil {
		return backlog.Snapshot{}, fmt.Errorf("open snapshot %s: %w", list[0].ID, err)
	}
	defer data.Close()
	state, err := io.ReadAll(data)
	if err != nil {
		return backlog.Snapshot{}, fmt.Errorf("read snapshot %s: %w", meta.ID, err)
	}
	return s.sealSnapshot(plainSnapshot{
		position:           position{Term: meta.Term, Index: meta.Index},
		configurationIndex: meta.ConfigurationIndex,
		configuration:      raft.EncodeConfiguration(meta.Configuration),
		state:              state,
	})
}
