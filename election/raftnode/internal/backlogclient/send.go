package backlogclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/util/syncx"
)

// WithEnvelope returns a copy of a request to the witness that also carries the backlog. floor is the
// index up to which every host has the log. The witness gets a sealed copy of each later entry.
func (c *Client) WithEnvelope(a *raft.AppendEntriesRequest, floor uint64) *raft.AppendEntriesRequest {
	if c.cfg.Cluster().IsZero() {
		return a // the cluster is being formed, which needs every host
	}
	getSealer := sync.OnceValues(c.sealer) // derives keys, which most requests do not need
	envelope := backlog.Envelope{Floor: floor, Entries: backlog.UnsealedEntries(a)}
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

// OnStatus handles the status in the witness's response to a request with an envelope.
func (c *Client) OnStatus(s backlog.Status) {
	c.setState(stateOf(s))
	if s.WantsSnapshot {
		c.snapshotWanted.Notify()
	}
}

// SendSnapshots sends the witness a snapshot whenever it asks for one, until ctx is done.
func (c *Client) SendSnapshots(ctx context.Context, r *raft.Raft) {
	var pause time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.snapshotWanted:
		}
		err := c.sendSnapshot(ctx, r)
		if err == nil || errors.Is(err, raft.ErrNotLeader) {
			pause = 0
		} else if ctx.Err() == nil {
			c.cfg.Log.Warn("failed to store a snapshot on the witness; retrying", "error", err)
		}
		pause = backlogBackoff.Next(pause)
		syncx.Sleep(ctx, pause)
		select {
		case <-c.snapshotWanted: // may be outdated; the witness repeats it within seconds
		default:
		}
	}
}

func (c *Client) sendSnapshot(ctx context.Context, r *raft.Raft) error {
	if r.State() != raft.Leader {
		return raft.ErrNotLeader
	}
	// A hung disk must not hold up the shutdown.
	snapshot, err := syncx.Await(ctx, func() (backlog.Snapshot, error) {
		if err := c.prepareSnapshot(r); err != nil {
			return backlog.Snapshot{}, err
		}
		return c.sealNewestSnapshot()
	})
	if err != nil {
		return err
	}
	request := &backlog.SnapshotRequest{RPCHeader: c.cfg.Header(), Snapshot: snapshot}
	reply, err := c.callWitness(ctx, backlog.KindSnapshot, request, backlogTimeout)
	if err != nil {
		return err
	}
	c.setState(stateOf(reply.Status))
	if reply.Status.WantsSnapshot {
		return errors.New("the witness has not stored the snapshot; if this persists, check the log of the witness")
	}
	return nil
}

// barrierTimeout limits how long a barrier entry waits for Raft's main loop.
const barrierTimeout = time.Second

// prepareSnapshot ensures that the newest snapshot contains the applied state, and that a committed entry
// follows it; see backlog.Backlog.Snapshot. It writes nothing if that is already so.
func (c *Client) prepareSnapshot(r *raft.Raft) error {
	if c.cfg.Stores.SnapshotIndex() < c.cfg.AppliedIndex() {
		if err := r.Snapshot().Error(); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
	}
	if r.CommitIndex() > c.cfg.Stores.SnapshotIndex() {
		return nil
	}
	if err := r.Barrier(barrierTimeout).Error(); err != nil {
		return fmt.Errorf("commit an entry after the snapshot: %w", err)
	}
	return nil
}

func (c *Client) sealNewestSnapshot() (backlog.Snapshot, error) {
	s, err := c.sealer()
	if err != nil {
		return backlog.Snapshot{}, err
	}
	list, err := c.cfg.Stores.Snapshots.List()
	if err != nil || len(list) == 0 {
		return backlog.Snapshot{}, errors.Join(errors.New("found no snapshot"), err)
	}
	meta, data, err := c.cfg.Stores.Snapshots.Open(list[0].ID)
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
