package raftnode

import (
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A voterLog feeds an election.VoterTrail with what the library stores. The library's GetConfiguration gives no index, and leases
// need the last two sets with their positions (lease.md, V5). Goroutines of the library call its methods, one or more at a time.
type voterTracker struct {
	mu       sync.Mutex
	trail    election.VoterTrail
	onChange func(election.VoterLog) // called under the lock, so that order is kept; nil until attach is called

	configs       []uint64 // the indexes of the configurations in the log, whether the voters changed or not; the last one is in force
	snapshotIndex uint64   // the last entry of the newest snapshot
}

// stored notes entries that are in the log now. They replace everything that was there from the index of the first one on,
// whether or not the library has deleted that before.
func (v *voterTracker) onStored(entries []*raft.Log) {
	if len(entries) == 0 {
		return
	}
	v.update(func(t *election.VoterTrail) bool {
		var sets []election.VoterSet
		v.configs = slices.DeleteFunc(v.configs, func(i uint64) bool { return i >= entries[0].Index })
		for _, e := range entries {
			if e.Type == raft.LogConfiguration {
				v.configs = append(v.configs, e.Index)
				sets = append(sets, election.VoterSet{Term: e.Term, Index: e.Index, Voters: sortedVoters(raft.DecodeConfiguration(e.Data))})
			}
		}
		return t.Stored(entries[0].Index, sets...)
	})
}

// deleted notes entries that are not in the log any more.
func (v *voterTracker) onDeleted(first, last uint64) {
	v.update(func(t *election.VoterTrail) bool {
		if last > v.snapshotIndex { // these were cut off; compacted ones stay in force
			v.configs = slices.DeleteFunc(v.configs, func(i uint64) bool { return i >= first && i <= last })
		}
		return t.Deleted(first, last)
	})
}

// commit notes that all entries up to index are committed.
func (v *voterTracker) onCommit(index uint64) {
	v.update(func(t *election.VoterTrail) bool { return t.Commit(index) })
}

// snapshot notes a snapshot that is on the disk, made here or sent by the leader.
func (v *voterTracker) onSnapshot(meta raft.SnapshotMeta) {
	v.update(func(t *election.VoterTrail) bool {
		v.snapshotIndex = max(v.snapshotIndex, meta.Index)
		later := slices.DeleteFunc(v.configs, func(i uint64) bool { return i <= meta.Index })
		v.configs = slices.Insert(later, 0, meta.ConfigurationIndex)
		return t.Snapshot(meta.Term, meta.Index, election.VoterSet{Index: meta.ConfigurationIndex, Voters: sortedVoters(meta.Configuration)})
	})
}

// update changes the trail under the lock, and calls tell if its view has changed.
func (v *voterTracker) update(change func(*election.VoterTrail) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if change(&v.trail) && v.onChange != nil {
		v.onChange(v.trail.View())
	}
}

// attach sets the function to call for changes, and calls it with the present view.
func (v *voterTracker) attach(onChange func(election.VoterLog)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.onChange = onChange
	onChange(v.trail.View())
}

func (v *voterTracker) current() election.VoterLog {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.trail.View()
}

// inForce returns the index of the configuration in force, if this is still the last set of voters. If anything has changed
// meanwhile, the library refuses a change over that index.
func (v *voterTracker) configIndex(expected election.VoterSet) (index uint64, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	last := v.trail.View().Last
	if last.Term != expected.Term || last.Index != expected.Index || len(v.configs) == 0 {
		return 0, fmt.Errorf("judged by the voters of entry %d of term %d, and they are those of entry %d of term %d now: %w",
			expected.Index, expected.Term, last.Index, last.Term, ErrVotersChanged)
	}
	return v.configs[len(v.configs)-1], nil
}

// votersOf returns the voters of a configuration in order. It leaves out ids that this program could not have made.
func sortedVoters(c raft.Configuration) (voters []fsm.InstanceID) {
	for _, s := range c.Servers {
		if id, err := fsm.ParseInstanceID(string(s.ID)); err == nil && s.Suffrage == raft.Voter {
			voters = append(voters, id)
		}
	}
	slices.SortFunc(voters, fsm.InstanceID.Compare)
	return voters
}
