package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// ErrVotersChanged is the error of VoterTracker.ConfigIndex.
var ErrVotersChanged = errors.New("the set of voters changed concurrently")

// A VoterTracker feeds an election.VoterSetTracker with the entries and snapshots that
// hashicorp/raft stores. Leases need the last two voter sets with their log positions (lease.md,
// V5), and Raft.GetConfiguration returns no index. A VoterTracker is safe for concurrent use.
type VoterTracker struct {
	mu      sync.Mutex
	tracker election.VoterSetTracker
	// Called with mu held, which keeps the reports in order; nil until Attach is called.
	onChange func(election.VoterLog)

	// The indexes of all configurations in the log, including those that change no voter; the last
	// is current.
	configs       []uint64
	snapshotIndex uint64 // the index of the last entry in the newest snapshot
}

// onStored records entries that were written to the log. They replace all entries from the first
// one's index on, whether or not Raft has deleted those first.
func (v *VoterTracker) onStored(entries []*raft.Log) {
	if len(entries) == 0 {
		return
	}
	v.update(func(t *election.VoterSetTracker) bool {
		var sets []election.VoterSet
		v.configs = slices.DeleteFunc(v.configs, func(i uint64) bool { return i >= entries[0].Index })
		for _, e := range entries {
			if e.Type == raft.LogConfiguration {
				v.configs = append(v.configs, e.Index)
				sets = append(sets, election.VoterSet{
					Term:   e.Term,
					Index:  e.Index,
					Voters: sortedVoters(raft.DecodeConfiguration(e.Data)),
				})
			}
		}
		return t.RecordAppend(entries[0].Index, sets...)
	})
}

// onDeleted records that entries were removed from the log.
func (v *VoterTracker) onDeleted(first, last uint64) {
	v.update(func(t *election.VoterSetTracker) bool {
		// Forget the deleted configurations only if the log's tail was truncated. Those compacted
		// into a snapshot remain in effect.
		if last > v.snapshotIndex {
			v.configs = slices.DeleteFunc(v.configs, func(i uint64) bool { return i >= first && i <= last })
		}
		return t.RecordDeletion(first, last)
	})
}

// OnCommit records that all entries up to index are committed.
func (v *VoterTracker) OnCommit(index uint64) {
	v.update(func(t *election.VoterSetTracker) bool { return t.Commit(index) })
}

// onSnapshot records a durable snapshot, whether taken locally or received from the leader.
func (v *VoterTracker) onSnapshot(meta raft.SnapshotMeta) {
	v.update(func(t *election.VoterSetTracker) bool {
		v.snapshotIndex = max(v.snapshotIndex, meta.Index)
		later := slices.DeleteFunc(v.configs, func(i uint64) bool { return i <= meta.Index })
		v.configs = slices.Insert(later, 0, meta.ConfigurationIndex)
		return t.RecordSnapshot(meta.Term, meta.Index, election.VoterSet{
			Index:  meta.ConfigurationIndex,
			Voters: sortedVoters(meta.Configuration),
		})
	})
}

// update applies change to the VoterSetTracker with v.mu held, and calls onChange if the resulting
// VoterLog has changed.
func (v *VoterTracker) update(change func(*election.VoterSetTracker) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if change(&v.tracker) && v.onChange != nil {
		v.onChange(v.tracker.View())
	}
}

// Attach sets the callback for changes and immediately calls it with the current VoterLog.
func (v *VoterTracker) Attach(onChange func(election.VoterLog)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onChange = onChange
	onChange(v.tracker.View())
}

// Current returns the last two voter sets in the log.
func (v *VoterTracker) Current() election.VoterLog {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.tracker.View()
}

// ConfigIndex returns the log index of the current configuration, or ErrVotersChanged if expected
// is no longer the last voter set. hashicorp/raft rejects a change based on that index if the
// configuration changes in the meantime.
func (v *VoterTracker) ConfigIndex(expected election.VoterSet) (index uint64, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	last := v.tracker.View().Last
	if last.Term != expected.Term || last.Index != expected.Index || len(v.configs) == 0 {
		return 0, fmt.Errorf("the change is based on the voters of entry %d, term %d, but the current voters are "+
			"those of entry %d, term %d: %w",
			expected.Index, expected.Term, last.Index, last.Term, ErrVotersChanged)
	}
	return v.configs[len(v.configs)-1], nil
}

// sortedVoters returns the voters of a configuration in sorted order. It skips server IDs that are
// not valid instance IDs.
func sortedVoters(c raft.Configuration) (voters []fsm.InstanceID) {
	for _, s := range c.Servers {
		if id, err := fsm.ParseInstanceID(string(s.ID)); err == nil && s.Suffrage == raft.Voter {
			voters = append(voters, id)
		}
	}
	slices.SortFunc(voters, fsm.InstanceID.Compare)
	return voters
}
