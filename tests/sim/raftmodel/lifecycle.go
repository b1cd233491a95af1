package raftmodel

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/election"
)

// Started is the state that a server loads from its disk at startup.
type Started struct {
	AtStart election.StartupLogPosition
	// Applied holds the restored snapshot, if any. It is valid until the next operation on the
	// Cluster.
	Applied []Applied
	Voters  election.VoterLog
}

// Start starts a stopped server, and panics if it is already running. The server has forgotten its
// commit index and its leader. It applies the entries after its snapshot again once a leader tells
// it that they are committed.
func (c *Cluster) Start(s int) Started {
	sv := c.servers[s]
	if sv.up {
		panic(fmt.Sprintf("raftmodel: Start called on the running server %d", s))
	}
	sv.up = true
	sv.state = c.empty
	sv.becomeFollower()
	c.out = c.out[:0]
	snap := c.Snapshot(s)
	if snap != nil {
		sv.restore(snap)
		c.out = append(c.out, Applied{State: snap.State, Restored: true, Position: snap.Position})
	}
	sv.readConfigurations()
	c.loadVoterSets(sv, snap)
	return Started{AtStart: sv.atStart(), Applied: c.out, Voters: sv.voterSets.View()}
}

// loadVoterSets loads the voter sets as raftnode does when it opens its stores. Log entries covered
// by the snapshot are read first, because a snapshot does not record the term of its voter set.
func (c *Cluster) loadVoterSets(sv *server, snap *Snapshot) {
	sv.voterSets = election.VoterSetTracker{}
	from := uint64(0)
	if snap != nil {
		from = snap.Index + 1
		sv.voterSets.RecordAppend(0, c.voterSetsIn(sv.log, 0, from)...)
		sv.voterSets.RecordSnapshot(snap.Term, snap.Index, c.snapshotVoterSet(snap))
	}
	sv.voterSets.RecordAppend(from, c.voterSetsIn(sv.log, from, ^uint64(0))...)
}

func (c *Cluster) snapshotVoterSet(snap *Snapshot) election.VoterSet {
	return election.VoterSet{Index: snap.ConfiguredAt, Voters: c.sortedIDs(snap.Configuration.Voters)}
}

// voterSetsIn returns the voter sets of the configuration entries with an index in [from, before).
func (c *Cluster) voterSetsIn(log []Entry, from, before uint64) []election.VoterSet {
	var sets []election.VoterSet
	for i := range log {
		if e := &log[i]; e.Kind == KindConfiguration && e.Index >= from && e.Index < before {
			sets = append(sets, c.voterSet(e))
		}
	}
	return sets
}

// atStart corresponds to Node.StartupLogPosition in raftnode. Only commands count as entries that
// must be replayed, not no-ops or configurations.
func (s *server) atStart() election.StartupLogPosition {
	at := election.StartupLogPosition{LastTerm: s.snapshotPosition().Term, LastCommand: s.state.Index}
	for i := range s.log {
		e := &s.log[i]
		if e.Index > s.snapshotPosition().Index && e.Kind == KindCommand {
			at.LastCommand = e.Index
		}
		at.LastTerm = max(at.LastTerm, e.Term)
	}
	return at
}

// Crash stops a server and keeps its disk. It has no effect on a stopped server.
func (c *Cluster) Crash(s int) {
	sv := c.servers[s]
	*sv = server{
		id:        sv.id,
		leader:    noServer,
		term:      sv.term,
		votedTerm: sv.votedTerm,
		votedFor:  sv.votedFor,
		log:       sv.log,
		snapshots: sv.snapshots,
	}
}

// Wipe stops a server and erases its disk. A voter that returns in this state violates Raft's
// assumptions, and quorate rejects it. A host that lost its disk normally returns as a new
// instance; see AddServer.
func (c *Cluster) Wipe(s int) { c.servers[s].wipe() }

// HasState reports whether a server has any Raft state on its disk.
func (c *Cluster) HasState(s int) bool {
	sv := c.servers[s]
	return sv.term > 0 || len(sv.log) > 0 || len(sv.snapshots) > 0
}

// ErrHasState means that Bootstrap was called on a server that already has state.
var ErrHasState = errors.New("the server already has state")

// Bootstrap writes the first configuration to the empty disk of a running server.
func (c *Cluster) Bootstrap(s int, conf Configuration) error {
	sv := c.servers[s]
	if !sv.up {
		return ErrDown
	}
	if c.HasState(s) {
		return ErrHasState
	}
	sv.term = 1
	c.store(s, Entry{Position: Position{Term: 1, Index: 1}, Kind: KindConfiguration, Configuration: conf})
	return nil
}

// ErrDown means that the server is not running.
var ErrDown = errors.New("the server is not running")

// Compact takes a snapshot of the state that s has applied and discards the log up to it, except
// for the last Trailing entries. It returns false if nothing new was applied, or if a configuration
// known to be committed is not applied yet, which a snapshot could not represent.
func (c *Cluster) Compact(s int) bool {
	sv := c.servers[s]
	if !sv.up || sv.lastSeen.Index <= sv.snapshotPosition().Index || sv.lastSeen.Index < sv.committed.index {
		return false
	}
	snap := &Snapshot{
		Position:      sv.lastSeen,
		State:         sv.state,
		Configuration: sv.committed.Configuration,
		ConfiguredAt:  sv.committed.index,
	}
	c.storeSnapshot(s, snap)
	c.compactLog(s, snap.Index)
	return true
}

// storeSnapshot writes a snapshot to the server's disk, retaining only the newest maxSnapshots.
func (c *Cluster) storeSnapshot(s int, snap *Snapshot) {
	sv := c.servers[s]
	i := 0
	for i < len(sv.snapshots) && isNewer(sv.snapshots[i].Position, snap.Position) {
		i++
	}
	all := append(append(sv.snapshots[:i:i], snap), sv.snapshots[i:]...)
	sv.snapshots = all[:min(len(all), maxSnapshots)]
	c.notifyVoters(s, sv.voterSets.RecordSnapshot(snap.Term, snap.Index, c.snapshotVoterSet(snap)))
}

// isNewer reports whether a is more up to date than b, comparing terms and then indexes as Raft
// does.
func isNewer(a, b Position) bool {
	return a.Term > b.Term || a.Term == b.Term && a.Index > b.Index
}

// compactLog discards the log entries up to index, except for the last Trailing entries of the log.
func (c *Cluster) compactLog(s int, index uint64) {
	sv := c.servers[s]
	if len(sv.log) == 0 {
		return
	}
	first, last := sv.log[0].Index, sv.log[len(sv.log)-1].Index
	if last <= c.Trailing {
		return
	}
	if to := min(index, last-c.Trailing); to >= first {
		sv.log = sv.log[:copy(sv.log, sv.log[to-first+1:])]
		c.notifyVoters(s, sv.voterSets.RecordDeletion(first, to))
	}
}

// restore replaces the server's state with snap. Like hashicorp/raft, it leaves the commit index
// unchanged and does not check whether the snapshot is older than the state.
func (s *server) restore(snap *Snapshot) {
	s.lastSeen = snap.Position
	s.state = snap.State
	s.dispatched = snap.Index
	s.applied = snap.Index
	s.latest = indexedConfiguration{snap.Configuration, snap.ConfiguredAt}
	s.committed = s.latest
}

// readConfigurations recomputes the latest and the committed configuration from the newest snapshot
// and the log entries after it.
func (s *server) readConfigurations() {
	s.latest = indexedConfiguration{}
	s.committed = indexedConfiguration{}
	if len(s.snapshots) > 0 {
		snap := s.snapshots[0]
		s.latest = indexedConfiguration{snap.Configuration, snap.ConfiguredAt}
		s.committed = s.latest
	}
	for i := range s.log {
		if e := &s.log[i]; e.Index > s.snapshotPosition().Index && e.Kind == KindConfiguration {
			s.reconfigure(e)
		}
	}
	if s.latest.index <= s.commit {
		s.committed = s.latest
	}
}

// reconfigure adopts the configuration in a newly stored entry. The previous one must be committed,
// because a leader waits for that before it makes another change.
func (s *server) reconfigure(e *Entry) {
	s.committed = s.latest
	s.latest = indexedConfiguration{e.Configuration, e.Index}
}
