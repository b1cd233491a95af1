package raftnode

import (
	"bytes"
	"context"
	"fmt"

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

// adoptBacklog verifies the backlog in a reply, and reports whether it has become a part of the log. It
// runs in serialTransport.forward, so that no other node's request changes the log meanwhile.
func (n *Node) adoptBacklog(ctx context.Context, r *raft.Raft, reply backlog.Reply) (adopted bool, err error) {
	if len(reply.Entries) == 0 {
		return false, nil
	}
	n.requests.runExclusively(ctx, func() {
		n.requests.awaitMainLoop(ctx)
		running := n.runningElection()
		if hasLeader(r) || running != nil && running.candidate != n.addr {
			return // the leader or the winner will replicate its log
		}
		if reply = n.missingPart(reply); len(reply.Entries) == 0 {
			return
		}
		var b verifiedBacklog
		if b, err = n.verifyBacklog(reply); err == nil {
			err = n.requests.adopt(ctx, r, b)
			adopted = err == nil
		}
	})
	return adopted, err
}

// missingPart returns the reply without what this node already has. That part is not verified, because it
// may have been sealed before a key rotation.
func (n *Node) missingPart(reply backlog.Reply) backlog.Reply {
	if s := reply.Snapshot; s.Index != 0 && !n.hasEntriesThrough(s.Index, s.Term) {
		return reply
	}
	entries := reply.Entries
	for len(entries) > 0 && n.hasEntriesThrough(entries[0].Index, entries[0].Term) {
		entries = entries[1:]
	}
	return backlog.Reply{Entries: entries}
}

// verifyBacklog opens the seals of a reply that has entries. backlog.ReadReply has checked that its parts
// follow each other, and the seals authenticate their positions.
func (n *Node) verifyBacklog(reply backlog.Reply) (verifiedBacklog, error) {
	s, err := n.sealer()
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
// The requests to Raft carry this node's own term, because a Campaign may have raised it above that of
// the backlog's leader. Raft's check of the term therefore protects nothing here, and backlog.MayAdopt
// replaces it. The requests name no leader and commit nothing, and no other node sees the responses.
func (t serialTransport) adopt(ctx context.Context, r *raft.Raft, b verifiedBacklog) error {
	if err := t.n.checkAdoption(b); err != nil {
		return err
	}
	term, err := t.becomeFollower(ctx, r, b.end().Term)
	if err != nil {
		return err
	}
	// This node may have won an election, and extended its log, before it became a follower.
	if err := t.n.checkAdoption(b); err != nil {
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
		if err := t.call(ctx, request, bytes.NewReader(s.state)); err != nil {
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
	if err := t.call(ctx, request, nil); err != nil {
		return fmt.Errorf("append the entries from %d on: %w", b.entries[0].Index, err)
	}
	return nil
}

// anonymousHeader is the header of a request that names no leader.
var anonymousHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// checkAdoption returns an error if the log must not be replaced with a backlog.
func (n *Node) checkAdoption(b verifiedBacklog) error {
	own, err := n.stores.lastPosition()
	if err != nil {
		return err
	}
	end := b.end()
	switch {
	case !backlog.MayAdopt(own, end):
		return fmt.Errorf("they end at entry %d of term %d, and this node already has entry %d of term %d",
			end.Index, end.Term, own.Index, own.Term)
	case b.prev.Index < min(n.stores.knownCommitted, own.Index):
		return fmt.Errorf("they contradict the committed entry %d", b.prev.Index+1)
	case b.snapshot == nil && !n.hasEntriesThrough(b.prev.Index, b.prev.Term):
		return fmt.Errorf("they follow entry %d of term %d, which this node lacks", b.prev.Index, b.prev.Term)
	}
	return nil
}

// becomeFollower makes this node a follower in minTerm or a later term, which it returns. The node can then
// lead only in a term after that one, in which Raft rejects the remaining requests of the adoption.
func (t serialTransport) becomeFollower(ctx context.Context, r *raft.Raft, minTerm uint64) (term uint64, _ error) {
	term = max(r.CurrentTerm(), minTerm)
	err := t.call(ctx, &raft.AppendEntriesRequest{RPCHeader: anonymousHeader, Term: term}, nil)
	if err == nil && r.State() != raft.Follower { // the candidate of a Campaign yields only to a higher term
		term++
		err = t.call(ctx, &raft.AppendEntriesRequest{RPCHeader: anonymousHeader, Term: term}, nil)
	}
	if err != nil {
		return 0, fmt.Errorf("become a follower in term %d: %w", term, err)
	}
	return term, nil
}
