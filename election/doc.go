// Package election implements the lease protocol that lets a cluster of hosts share virtual IP
// addresses (VIPs) so that at most one host serves each VIP at a time. It also contains the failure
// detector and the rules for forming a cluster.
//
// The package is pure. It does no I/O, starts no goroutines and reads no clock: the caller passes
// in the current time as an [Instant] and acts on the returned values. The stateful types are not
// safe for concurrent use.
//
// # Concepts
//
// VIPs that move together form a group. Raft assigns each group an owner, and the log index of that
// assignment is the group's epoch (see package fsm). Being the owner is not enough to serve a
// group, because the previous owner may not know yet that it was replaced. The owner also needs a
// lease: permission to serve until a deadline, granted by a majority of the Raft voters. Leases are
// renewed by datagram and do not go through the Raft log. In quorate, the fence (package
// vipctl/fence) enforces the deadline in the kernel.
//
// Frames can still leave a host for a short grace period after its deadline. Lease plus grace is
// the lease bound, which [fsm.Document.MaxHold] limits.
//
// # Leases
//
// [Holder] is the owner's side of the protocol, and [Voter] is the voter's side.
//
//	owner                                         each voter
//	  | ---- Renewal: groups, epochs, lease ---->   | Voter.HandleRenewal checks the epoch
//	  |                                             | and stores a lease record
//	  | <--- Answer: verdict, time blocked ------   |
//	  | Holder.Confirm, Holder.Deadline             |
//	  | ---- Release, after the VIPs are gone -->   | Voter.HandleRelease drops the record
//
// A voter confirms only the epoch and owner in its own applied state. Its reply also says how much
// longer its lease records for other instances block the group's VIPs. The owner may serve once a
// majority has confirmed the epoch and those records have expired.
//
// A node that owns groups must:
//
//   - create one Holder per group with [NewHolder], and call [Holder.SetEpoch] when it applies an
//     assignment;
//   - send a [Renewal] with a fresh [Timestamp] to all voters, including itself, every renewal
//     interval;
//   - pass each reply to [Holder.Confirm], and serve only until the time that [Holder.Deadline]
//     returns;
//   - call [Holder.RecordRelease] and send a [Release] after it has stopped serving, so that the next
//     owner need not wait for the lease to expire.
//
// A node that votes must:
//
//   - create a Voter with [NewVoter], and call [Voter.SetAppliedState] with each new state;
//   - pass incoming messages to [Voter.HandleRenewal] and [Voter.HandleRelease], and send the replies;
//   - write a new maximum lease bound to disk when the Voter asks for that, and call
//     [Voter.SetMaxLeaseBound];
//   - call [Voter.RetryDeferred] after applying entries or writing a bound, to reply to deferred
//     requests.
//
// [AppendRenewal], [AppendAnswer] and [AppendRelease] encode the messages, and [Decode] parses
// them. The transport may lose, delay, duplicate and reorder datagrams, but must authenticate them.
// [GroupListCache] and [Digest] shorten renewals whose groups have not changed.
//
// # Clocks and voter sets
//
// Clocks need not be synchronised, but the clock rates of any two hosts must differ by no more than
// 1 % (see [AddDriftMargin]), and a clock must keep running while its host is suspended. A
// restarted voter has lost its lease records, and confirms nothing until they would have expired
// (see [WaitAfterRestart]).
//
// While the set of voters changes, an owner may need a majority of both the old and the new set.
// [VoterSetTracker] tracks the sets in the Raft log, [RequiredVoterSets] selects those that count,
// and [MayChangeVoters] tells a leader when the next change is safe.
//
// # Failure detection
//
// Renewals also report which nodes their sender receives from. [FailureDetector] combines these
// reports to decide when a node is lost and when to campaign for Raft leadership. Its decisions
// affect how fast a failover is, but never its safety.
//
// # Forming a cluster
//
// [DecideFormation] tells a node without Raft state whether to wait, join an existing cluster or
// bootstrap a new one, based on each peer's [Hello]. Bootstrapping requires a [BootstrapPromise]
// from every peer. If two clusters with the same name and key exist nevertheless,
// [ResolveClusterConflict] decides which one is superseded.
//
// # Use in other programs
//
// This package is meant for use in other programs, together with package fsm. So are three
// subpackages, which provide the I/O:
//
//   - raftnode runs Raft and owns the data directory;
//   - gossip carries encrypted datagrams;
//   - peerlink carries TLS streams and RPCs.
//
// They implement quorate's own wire and disk formats, and are not general-purpose libraries. The
// subpackage durable exists for quorate's own use.
//
// docs/maintainers/lease.md specifies the protocol. Each safety rule in it is one small function,
// marked with a quorate:rule directive.
package election
