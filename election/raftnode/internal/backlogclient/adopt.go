package backlogclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
)

// A verifiedBacklog is the part of a backlog that this node lacks. It is a piece of the log of a leader
// of this cluster, but may be of any age.
type verifiedBacklog struct {
	snapshot *plainSnapshot // nil if none is needed
	prev     position       // what the first entry follows
	entries  []*raft.Log    // never empty
}

func (b verifiedBacklog) end() position {
	last := b.entries[len(b.entries)-1]
	return position{Term: last.Term, Index: last.Index}
}

// adoptBacklog verifies the backlog in a reply, adds it to the log, and reports whether it did so.
// Requests from other nodes wait meanwhile, so that none of them changes the log.
func (c *Client) adoptBacklog(ctx context.Context, r *raft.Raft, reply backlog.Reply) (adopted bool, err error) {
	if len(reply.Entries) == 0 {
		return false, nil
	}
	c.cfg.Loop.RunExclusively(ctx, func() {
		c.cfg.Loop.AwaitIdle(ctx)
		if hasLeader(r) || c.cfg.OtherElectionRuns() {
			return // the leader or the winner will replicate its log
		}
		if reply = c.missingPart(r, reply); len(reply.Entries) == 0 {
			return
		}
		var b verifiedBacklog
		if b, err = c.verifyBacklog(reply); err == nil {
			err = c.adopt(ctx, r, b)
			adopted = err == nil
		}
	})
	return adopted, err
}

// missingPart returns the reply without what this node already has. That part is not verified, because it
// may have been sealed before a key rotation.
func (c *Client) missingPart(r *raft.Raft, reply backlog.Reply) backlog.Reply {
	if s := reply.Snapshot; s.Index != 0 && !c.hasEntriesThrough(r, s.Position) {
		return reply
	}
	entries := reply.Entries
	for len(entries) > 0 && c.hasEntriesThrough(r, entries[0].Position) {
		entries = entries[1:]
	}
	return backlog.Reply{Entries: entries}
}

// verifyBacklog opens the seals of a reply that has entries. backlog.ReadReply has checked that its parts
// follow each other, and the seals authenticate their positions.
func (c *Client) verifyBacklog(reply backlog.Reply) (verifiedBacklog, error) {
	s, err := c.sealer()
	if err != nil {
		return verifiedBacklog{}, err
	}
	b := verifiedBacklog{prev: reply.Entries[0].Prev()}
	if reply.Snapshot.Index != 0 {
		if b.snapshot, err = s.openSnapshot(reply.Snapshot); err != nil {
			return verifiedBacklog{}, err
		}
	}
	for _, e := range reply.Entries {
		l, err := s.openEntry(e)
		if err != nil {
			return verifiedBacklog{}, err
		}
		b.entries = append(b.entries, l)
	}
	return b, nil
}

// adopt replaces the end of the log with a backlog, if that makes the log more up to date.
//
// adopt passes the entries to Raft as if a leader had sent them. A failed election may have raised this
// node's term above the term of the entries, so the requests carry this node's own term. Raft then
// cannot reject outdated entries by their term, and backlog.MayAdopt must do that instead. The requests
// name no leader and commit nothing, and no other node sees the responses.
func (c *Client) adopt(ctx context.Context, r *raft.Raft, b verifiedBacklog) error {
	if err := c.checkAdoption(r, b); err != nil {
		return err
	}
	term, err := c.becomeFollower(ctx, r, b.end().Term)
	if err != nil {
		return err
	}
	// This node may have won an election, and extended its log, before it became a follower.
	if err := c.checkAdoption(r, b); err != nil {
		return err
	}
	if s := b.snapshot; s != nil {
		request := &raft.InstallSnapshotRequest{
			RPCHeader:          anonymousHeader,
			SnapshotVersion:    raft.SnapshotVersionMax,
			Term:               term,
			LastLogIndex:       s.Index,
			LastLogTerm:        s.Term,
			Configuration:      s.configuration,
			ConfigurationIndex: s.configurationIndex,
			Size:               int64(len(s.state)),
		}
		if err := c.call(ctx, request, bytes.NewReader(s.state)); err != nil {
			return fmt.Errorf("install the snapshot: %w", err)
		}
	}
	request := &raft.AppendEntriesRequest{
		RPCHeader:    anonymousHeader,
		Term:         term,
		PrevLogEntry: b.prev.Index,
		PrevLogTerm:  b.prev.Term,
		Entries:      b.entries,
	}
	if err := c.call(ctx, request, nil); err != nil {
		return fmt.Errorf("append the entries from %d on: %w", b.entries[0].Index, err)
	}
	return nil
}

// anonymousHeader is the header of a request that names no leader.
var anonymousHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// checkAdoption returns an error if the log must not be replaced with a backlog.
func (c *Client) checkAdoption(r *raft.Raft, b verifiedBacklog) error {
	own, err := c.cfg.Stores.LastPosition()
	if err != nil {
		return err
	}
	end := b.end()
	switch {
	case !backlog.MayAdopt(own, end):
		return fmt.Errorf("they end at entry %d of term %d, and this node already has entry %d of term %d",
			end.Index, end.Term, own.Index, own.Term)
	case b.prev.Index < min(c.cfg.Stores.KnownCommitted, own.Index):
		return fmt.Errorf("they contradict the committed entry %d", b.prev.Index+1)
	case b.snapshot == nil && !c.hasEntriesThrough(r, b.prev):
		return fmt.Errorf("they follow entry %d of term %d, which this node lacks", b.prev.Index, b.prev.Term)
	}
	return nil
}

// becomeFollower makes this node a follower in minTerm or a later term, and returns that term.
//
// The remaining requests of the adoption carry the returned term. If the node wins an election in the
// meantime, its term is higher and Raft rejects them, so they can never overwrite a leader's log.
func (c *Client) becomeFollower(ctx context.Context, r *raft.Raft, minTerm uint64) (term uint64, _ error) {
	term = max(r.CurrentTerm(), minTerm)
	err := c.call(ctx, &raft.AppendEntriesRequest{RPCHeader: anonymousHeader, Term: term}, nil)
	if err == nil && r.State() != raft.Follower { // the candidate of a Campaign yields only to a higher term
		term++
		err = c.call(ctx, &raft.AppendEntriesRequest{RPCHeader: anonymousHeader, Term: term}, nil)
	}
	if err != nil {
		return 0, fmt.Errorf("become a follower in term %d: %w", term, err)
	}
	return term, nil
}

var errRejected = errors.New("the request was rejected by this node's Raft: its term has changed, or its disk has failed")

// call passes a request to this node's Raft, and returns an error unless Raft accepts it.
func (c *Client) call(ctx context.Context, request any, body io.Reader) error {
	accepted, err := c.cfg.Loop.Call(ctx, request, body)
	if err == nil && !accepted {
		return errRejected
	}
	return err
}

func (c *Client) hasEntriesThrough(r *raft.Raft, p position) bool {
	return c.cfg.Stores.HasEntriesThrough(p, r.AppliedIndex())
}
