package raftvoter

import (
	"errors"
	"time"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
)

// The follower has two backlogs, which are usually equal. They differ while a leader resends its log
// after the follower's restart, or overwrites the end of the log with entries of an older term. A
// candidate must still reach Record.Last then, so the backlog that ends there stays on disk.
type backlogs struct {
	stored  backlog.Backlog // on disk; has no entries unless they end at Record.Last
	working backlog.Backlog // follows the log in memory
}

// toStore returns the backlog that belongs on disk once the log has reached last.
func (b backlogs) toStore(last Position) backlog.Backlog {
	switch last {
	case b.working.End():
		return b.working
	case b.stored.End():
		return b.stored.WithFloor(b.working.Floor)
	}
	return backlog.Backlog{Floor: b.working.Floor}
}

// persistWithBacklog stores the record together with the backlog that results from working. A backlog that
// cannot be stored never fails the call, because a commit must not wait for space.
func (f *Follower) persistWithBacklog(next Record, working backlog.Backlog) error {
	wanted := backlogs{f.backlogs.stored, working}.toStore(next.Last)
	err := f.persist(next, wanted)
	if err == nil {
		f.backlogs.working = working
		return nil
	}
	fallback := f.backlogs.stored
	if next.Last != f.record.Last {
		fallback = backlog.Backlog{Floor: working.Floor}
	}
	if fallback.Equal(wanted) {
		return err
	}
	if err := f.persist(next, fallback); err != nil {
		return err
	}
	// The next request tries again with the newest entries, which a snapshot can later complete.
	f.backlogs.working = backlog.Backlog{Floor: working.Floor, Entries: working.Entries}.Limit(backlog.GuaranteedSize)
	return nil
}

// BacklogStatus describes the stored backlog.
func (f *Follower) BacklogStatus() backlog.Status {
	stored := f.backlogs.stored
	complete := stored.Reaches(f.record.Last)
	// A snapshot does not help while the leader is still resending entries, or while they cannot be stored.
	isSettled := f.lastPosition() == f.record.Last && stored.Equal(f.backlogs.working)
	return backlog.Status{
		Complete:      complete,
		WantsSnapshot: isSettled && (!complete || stored.Size() > backlog.CompactSize),
	}
}

// BacklogStatusFor is like BacklogStatus for the host that has sent a request. That host may be below the
// floor, for example if its disk was restored from a copy.
func (f *Follower) BacklogStatusFor(r *backlog.FetchRequest) backlog.Status {
	status := f.BacklogStatus()
	if stored := f.backlogs.stored; r.LastLogIndex < stored.Floor && stored.Snapshot.Index == 0 {
		status.Complete = false
	}
	return status
}

// BacklogFor returns the stored backlog if the host's log is the only reason to refuse it the vote, and
// otherwise an empty one. A host that adopts the backlog campaigns at once, which must not disturb a
// working leader or another host's election.
func (f *Follower) BacklogFor(now time.Time, r *backlog.FetchRequest) backlog.Backlog {
	isBehind := Position{Term: r.LastLogTerm, Index: r.LastLogIndex}.Before(f.record.Last)
	awaitsWinner := f.leader.ID.IsZero() && now.Sub(f.lastContact) < protocol.LeaderContactWindow
	otherCampaigns := awaitsWinner && f.record.Vote != string(r.Addr)
	term := max(r.Term, f.record.Term) // the host learns the term with its first request for a vote
	if !isBehind || otherCampaigns || !f.canVoteFor(now, term, r.RPCHeader, f.record.Last, r.LeadershipTransfer) {
		return backlog.Backlog{}
	}
	return f.backlogs.stored
}

var errUselessSnapshot = errors.New("no stored entry follows the snapshot, or every host has it")

// CheckSnapshot returns an error unless a sealed snapshot that ends at p fits the stored backlog.
func (f *Follower) CheckSnapshot(p Position) error {
	if _, ok := f.backlogs.stored.WithSnapshot(p); !ok {
		return errUselessSnapshot
	}
	return nil
}

// AddSnapshot replaces the stored entries up to p with a sealed snapshot, which the caller has stored.
func (f *Follower) AddSnapshot(p Position) error {
	compacted, ok := f.backlogs.stored.WithSnapshot(p)
	if !ok {
		return errUselessSnapshot
	}
	if err := f.persist(f.record, compacted); err != nil {
		return err
	}
	f.backlogs.working = compacted
	return nil
}
