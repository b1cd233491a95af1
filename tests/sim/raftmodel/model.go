// Package raftmodel is an abstract model of Raft for the simulator. It models the terms, votes,
// logs, configurations, snapshots and commits of a few servers, and has no clock, goroutines,
// network or randomness of its own.
//
// Each operation is one exchange between two servers or one step of a single server. The caller
// chooses the order of operations and which messages are lost, so it can produce any sequence of
// events that Raft allows, about a million times faster than with hashicorp/raft. The model
// reproduces the quirks of hashicorp/raft that could affect leases, as noted in the comments. It
// also checks Raft's safety properties; see Cluster.Violation.
package raftmodel

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// MaxServers is the maximum number of servers in a Cluster, including wiped and replaced ones.
const MaxServers = 16

// A Set is a bit set of server numbers.
type Set uint16

// NewSet returns the set of the given servers.
func NewSet(servers ...int) Set {
	var s Set
	for _, i := range servers {
		s = s.With(i)
	}
	return s
}

// Has reports whether server i is in the set.
func (s Set) Has(i int) bool { return s>>i&1 != 0 }

// With returns the set with server i added.
func (s Set) With(i int) Set { return s | 1<<i }

// Without returns the set with server i removed.
func (s Set) Without(i int) Set { return s &^ (1 << i) }

// Len returns the number of servers in the set.
func (s Set) Len() int { return bits.OnesCount16(uint16(s)) }

// first returns the lowest server number in the set, which must not be empty.
func (s Set) first() int { return bits.TrailingZeros16(uint16(s)) }

// rest returns the set without its lowest server number.
func (s Set) rest() Set { return s & (s - 1) }

// A Configuration lists the servers that receive the log. The two sets are disjoint.
type Configuration struct{ Voters, Nonvoters Set }

func (c Configuration) all() Set { return c.Voters | c.Nonvoters }

// majority returns the number of voters that form a quorum.
func (c Configuration) majority() int { return c.Voters.Len()/2 + 1 }

// A Kind is the type of an Entry.
type Kind uint8

// The kinds of entries. Every entry occupies an index, but only commands change the state machine.
const (
	_                 Kind = iota
	KindNoop               // the first entry of a term
	KindCommand            // a command for fsm.State.Apply
	KindConfiguration      // a membership change
)

// String returns the name of the kind for use in traces.
func (k Kind) String() string {
	switch k {
	case KindNoop:
		return "no-op"
	case KindCommand:
		return "command"
	case KindConfiguration:
		return "configuration"
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// A Position is the term and index of a log entry. In a correct Raft cluster it identifies the
// entry uniquely.
type Position struct{ Term, Index uint64 }

// An Entry is a Raft log entry.
type Entry struct {
	Position
	Kind          Kind
	Command       *fsm.Command  // set for KindCommand
	Configuration Configuration // set for KindConfiguration
}

// A Snapshot replaces all log entries up to and including its position.
type Snapshot struct {
	Position
	State         *fsm.State
	Configuration Configuration
	ConfiguredAt  uint64 // index of the entry that set Configuration
}

// A Cluster is a set of Raft servers, numbered from 0, together with a safety checker. It is not
// safe for concurrent use.
type Cluster struct {
	// Trailing is the number of log entries that a server retains after taking a snapshot, for
	// followers that lag slightly.
	Trailing uint64
	// LostConfigurations makes a late snapshot roll back the configuration, as it does in
	// hashicorp/raft. Raft's safety properties then no longer hold. See InstallSnapshot.
	LostConfigurations bool
	// OnVoters, if set, is called during any operation that changes a server's view of the voter
	// sets. It must not call methods of the Cluster.
	OnVoters func(server int, log election.VoterLog)

	servers    []*server
	empty      *fsm.State
	voters     map[Set][]fsm.InstanceID // cache for sortedIDs
	applyCache []applyResult            // most recent result for each log index
	out        []Applied
	safety     safetyChecker
}

// An applyResult caches the result of applying a command, so that servers with the same log share
// their states.
type applyResult struct {
	from    *fsm.State
	command *fsm.Command
	pos     Position
	to      *fsm.State
	err     error
}

type role uint8

const (
	_ role = iota
	follower
	candidate
	leader
)

const noServer = -1

// A server is the persistent and volatile state of one Raft instance.
type server struct {
	id fsm.InstanceID

	// Persistent state.
	term      uint64
	votedTerm uint64
	votedFor  int
	log       []Entry     // contiguous
	snapshots []*Snapshot // newest first, at most maxSnapshots

	// Volatile state.
	up          bool
	role        role
	leader      int // the leader known to this server, or noServer
	latest      indexedConfiguration
	committed   indexedConfiguration // latest configuration known to be committed
	commit      uint64
	dispatched  uint64 // highest index passed to the state machine
	applied     uint64 // highest index that the state machine has processed
	state       *fsm.State
	lastSeen    Position // last applied entry that is not a no-op
	voterSets   election.VoterSetTracker
	replication // valid only on a leader
}

// An indexedConfiguration is a configuration and the index of the entry that set it.
type indexedConfiguration struct {
	Configuration
	index uint64
}

// replication is the state that only a leader keeps.
type replication struct {
	termStart    uint64 // first index of the leader's term
	leadAppended bool   // the fsm.Lead command of this term has been appended
	next         [MaxServers]uint64
	match        [MaxServers]uint64 // voters only
}

const maxSnapshots = 2

// New returns a cluster of stopped servers with empty disks, one for each id.
func New(ids ...fsm.InstanceID) *Cluster {
	c := &Cluster{empty: &fsm.State{}, voters: map[Set][]fsm.InstanceID{}}
	for _, id := range ids {
		c.AddServer(id)
	}
	return c
}

// AddServer adds a stopped server with an empty disk and returns its number. Use it also for a host
// that returns after losing its disk.
func (c *Cluster) AddServer(id fsm.InstanceID) int {
	if len(c.servers) == MaxServers {
		panic(fmt.Sprintf("raftmodel: more than %d servers in one cluster", MaxServers))
	}
	s := &server{id: id}
	s.wipe()
	c.servers = append(c.servers, s)
	return len(c.servers) - 1
}

// Len returns the number of servers.
func (c *Cluster) Len() int { return len(c.servers) }

// ID returns the instance ID of a server.
func (c *Cluster) ID(s int) fsm.InstanceID { return c.servers[s].id }

// IsUp reports whether a server is running.
func (c *Cluster) IsUp(s int) bool { return c.servers[s].up }

// Term returns a server's current term.
func (c *Cluster) Term(s int) uint64 { return c.servers[s].term }

// Last returns the position of the last entry in a server's log or snapshot.
func (c *Cluster) Last(s int) Position { return c.servers[s].last() }

// CommitIndex returns the highest index that a server knows to be committed. It is 0 after a start.
func (c *Cluster) CommitIndex(s int) uint64 { return c.servers[s].commit }

// Pending returns the number of entries that a server knows to be committed but has not applied.
func (c *Cluster) Pending(s int) int {
	if sv := c.servers[s]; sv.dispatched > sv.applied {
		return int(sv.dispatched - sv.applied)
	}
	return 0
}

// State returns a server's applied state. It is shared with other servers and must not be modified.
func (c *Cluster) State(s int) *fsm.State { return c.servers[s].state }

// Configuration returns the latest configuration in a server's log, whether committed or not.
func (c *Cluster) Configuration(s int) Configuration { return c.servers[s].latest.Configuration }

// Voters returns the voter sets according to a server's log (lease.md, V5).
func (c *Cluster) Voters(s int) election.VoterLog { return c.servers[s].voterSets.View() }

// Snapshot returns the newest snapshot on a server's disk, or nil.
func (c *Cluster) Snapshot(s int) *Snapshot {
	if l := c.servers[s].snapshots; len(l) > 0 {
		return l[0]
	}
	return nil
}

// Log returns the entries of a server's log that have not been compacted. The slice is valid until
// the next operation and must not be modified.
func (c *Cluster) Log(s int) []Entry { return c.servers[s].log }

// Leader is one server's view of who the leader is.
type Leader struct {
	Server int // -1 if no leader is known
	Self   bool
	Term   uint64
}

// Leader returns the leader known to s, and the term of s.
func (c *Cluster) Leader(s int) Leader {
	sv := c.servers[s]
	return Leader{Server: sv.leader, Self: sv.role == leader, Term: sv.term}
}

// IsLeader reports whether a server considers itself the leader. Several servers can do so at once,
// in different terms.
func (c *Cluster) IsLeader(s int) bool { return c.servers[s].role == leader }

// last returns the position of the server's last entry, in either its log or its snapshot.
func (s *server) last() Position {
	top := s.snapshotPosition()
	if n := len(s.log); n > 0 && s.log[n-1].Index >= top.Index {
		return s.log[n-1].Position
	}
	return top
}

// snapshotPosition returns the position of the newest snapshot, or the zero Position if there is
// none.
func (s *server) snapshotPosition() Position {
	if len(s.snapshots) == 0 {
		return Position{}
	}
	return s.snapshots[0].Position
}

// entryAt returns the entry at index, or nil if it is not in the log.
func (s *server) entryAt(index uint64) *Entry {
	if len(s.log) == 0 || index < s.log[0].Index || index > s.log[len(s.log)-1].Index {
		return nil
	}
	return &s.log[index-s.log[0].Index]
}

// becomeFollower makes the server a follower with no known leader.
func (s *server) becomeFollower() {
	s.role = follower
	s.leader = noServer
}

// wipe erases the disk and stops the server.
func (s *server) wipe() {
	*s = server{id: s.id, votedFor: noServer, leader: noServer}
}

// sortedIDs returns the instance IDs of a set in ascending order, as package election requires.
func (c *Cluster) sortedIDs(set Set) []fsm.InstanceID {
	if v, ok := c.voters[set]; ok {
		return v
	}
	var v []fsm.InstanceID
	for r := set; r != 0; r = r.rest() {
		v = append(v, c.servers[r.first()].id)
	}
	slices.SortFunc(v, fsm.InstanceID.Compare)
	c.voters[set] = v
	return v
}

func (c *Cluster) voterSet(e *Entry) election.VoterSet {
	return election.VoterSet{Term: e.Term, Index: e.Index, Voters: c.sortedIDs(e.Configuration.Voters)}
}

// notifyVoters calls OnVoters for s if changed is true.
func (c *Cluster) notifyVoters(s int, changed bool) {
	if changed && c.OnVoters != nil {
		c.OnVoters(s, c.servers[s].voterSets.View())
	}
}
