package protocol

import "time"

// The waits that depend on the voters' disks. Each function takes the time of one sync on the slowest
// of them, and returns zero for zero. docs/maintainers/raft.md counts the writes.
const (
	// SyncsPerWrite is the number of syncs in one transaction of bbolt.
	SyncsPerWrite = 2

	// voteWrites is the cost of one vote: hashicorp/raft stores the term, the term of the vote and
	// the candidate separately.
	voteWrites = 3
	// electionWrites leads from the start of a campaign to the winner's first entry: the candidate's
	// vote, another voter's, and that entry.
	electionWrites = 2*voteWrites + 1
	// commitWrites is the cost of one entry: the leader stores it, and then a follower.
	commitWrites = 2

	// MaxSyncTime limits the sync time from which waits are derived. The waits then still suffice
	// until a write takes nearly as long as DiskStall.
	MaxSyncTime = DiskStall / (2 * SyncsPerWrite)
)

// waitFor returns how long to wait for consecutive writes. The sync time is a median, so half as
// much is added for the slower ones.
func waitFor(writes int, sync time.Duration) time.Duration {
	return time.Duration(writes*SyncsPerWrite) * min(sync, MaxSyncTime) * 3 / 2
}

// ElectionWait returns how long the disks may need from the start of a campaign until the voters know
// the winner.
func ElectionWait(sync time.Duration) time.Duration { return waitFor(electionWrites, sync) }

// VoteWait is the part of ElectionWait that remains once one node has stored its vote.
func VoteWait(sync time.Duration) time.Duration { return waitFor(electionWrites-voteWrites, sync) }

// CommitWait returns how long the disks may need to commit one entry.
func CommitWait(sync time.Duration) time.Duration { return waitFor(commitWrites, sync) }

// DiskDelay returns the most that the disks add to a failover in which the leader is lost too. The
// first campaign may fail, because its candidate lacks an entry. The second one then ends a pre-vote,
// holds the election, and commits the term's first command and the assignment, which overlap by one
// write.
func DiskDelay(sync time.Duration) time.Duration {
	const writes = 1 + electionWrites + 2*commitWrites - 1
	return ElectionWait(sync) + writes*SyncsPerWrite*sync
}
