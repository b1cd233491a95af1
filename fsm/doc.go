// Package fsm implements the replicated state machine of a quorate cluster, and the placement logic
// that decides which node owns each group of VIPs (virtual IP addresses).
//
// The package is deterministic. It does no I/O, reads no clock and depends on no other module, so
// the same log produces the same state on every node. Package election/raftnode feeds it committed
// Raft entries, and the agent reads the result.
//
// # State and commands
//
// A [State] holds the cluster's identity, its nodes, the cluster configuration (a [Document]), the
// [Assignment] of each [Group], and a bounded history of events. The zero State is a cluster that
// has not been formed yet. Each Raft log entry is a [Command], and [State.Apply] returns the state
// that follows from it. States are immutable and safe for concurrent reads. [Command.Encode] and
// [DecodeCommand] convert log entries; [State.Encode] and [DecodeState] convert snapshots.
//
// An assignment's epoch is the log index of the entry that created it. [Assign] is a
// compare-and-swap on the epoch, and [Replace] on the configuration's revision, so a proposal based
// on an outdated state fails with [ErrStale]. An assignment alone does not entitle a node to serve:
// the owner also needs a lease from a majority of voters (see package election).
//
// # Placement
//
// [Place] compares a State with a [PlacementView], the leader's unreplicated knowledge of each
// node's health, and returns the assignments to propose. [ExplainMoves] takes those assignments
// and describes the decision for one group in human-readable form.
//
// # Validation
//
// [Document.Problems] lists the errors in a configuration, and [State.Check] adds the rules that
// depend on the cluster. [Document.Actions] lists the side effects of a configuration, such as
// running programs, so that callers can authorise them.
//
// # Compatibility
//
// Commands and snapshots are stored as JSON under their Go field names, so those names are part of
// the stored format. Decoding rejects unknown fields. To allow rolling upgrades, the cluster uses a
// new field only after all nodes support the format version that introduced it; see [Level].
//
// # Use in other programs
//
// This package is meant for use in other programs, by itself or together with package election. It
// has no subpackages.
//
// # Terms used in names
//
//   - Document: the cluster configuration.
//   - Level: the cluster format version.
//   - Fit, Unfit (in fields and in ReasonUnfit): eligible or ineligible to own a group.
//   - Opened, Reopened (in the history): the owner has started or resumed serving its group.
//   - Enrol, Retire: to add a node, or to remove it permanently.
package fsm
