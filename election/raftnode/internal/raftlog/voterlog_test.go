package raftlog

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func TestVoterTracker(t *testing.T) {
	store := func(e ...*raft.Log) func(*VoterTracker) { return func(v *VoterTracker) { v.onStored(e) } }
	del := func(first, last uint64) func(*VoterTracker) {
		return func(v *VoterTracker) { v.onDeleted(first, last) }
	}
	commit := func(i uint64) func(*VoterTracker) { return func(v *VoterTracker) { v.OnCommit(i) } }
	snap := func(term, index, at uint64, voters string) func(*VoterTracker) {
		return func(v *VoterTracker) {
			v.onSnapshot(raft.SnapshotMeta{
				Term:               term,
				Index:              index,
				ConfigurationIndex: at,
				Configuration:      raftlogtest.Configuration(voters),
			})
		}
	}
	tests := []struct {
		name  string
		steps []func(*VoterTracker)
		want  election.VoterLog
	}{
		{"empty log", nil, election.VoterLog{}},
		{"bootstrapped, not committed", []func(*VoterTracker){store(raftlogtest.Members(1, 1, "abc"))},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc")}},
		{"committed by a later entry",
			[]func(*VoterTracker){store(raftlogtest.Members(1, 1, "abc"), raftlogtest.Noop(2, 2)), commit(2)},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}},
		{"the order of servers does not matter",
			[]func(*VoterTracker){store(raftlogtest.Members(1, 1, "abc")), store(raftlogtest.Members(1, 4, "cab"))},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc")}},
		{"adding a non-voter keeps the set and its commit status", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abc")), commit(1), store(raftlogtest.Members(2, 5, "abc", 'd'))},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}},
		{"an appended set has its predecessor",
			[]func(*VoterTracker){store(raftlogtest.Members(1, 1, "abc")), commit(3), store(raftlogtest.Members(2, 5, "abcd"))},
			election.VoterLog{Last: raftlogtest.VoterSet(2, 5, "abcd"), Previous: raftlogtest.VoterSet(1, 1, "abc")}},
		{"only the last two are remembered", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abc")), store(raftlogtest.Members(1, 2, "abcd")), commit(2), store(raftlogtest.Members(1, 3, "abcde")),
			commit(3), store(raftlogtest.Members(1, 4, "abcdef"))},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 4, "abcdef"), Previous: raftlogtest.VoterSet(1, 3, "abcde")}},
		{"truncation restores the previous set", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abcd")), commit(3), store(raftlogtest.Members(2, 5, "abc")), del(4, 9)},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abcd"), LastCommitted: true}},
		{"truncation after the set keeps it",
			[]func(*VoterTracker){store(raftlogtest.Members(1, 1, "abcd"), raftlogtest.Members(2, 5, "abc")), del(6, 9)},
			election.VoterLog{Last: raftlogtest.VoterSet(2, 5, "abc"), Previous: raftlogtest.VoterSet(1, 1, "abcd")}},
		{"overwritten without truncation", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abcd")), commit(3), store(raftlogtest.Members(2, 5, "abc")), store(raftlogtest.Members(3, 5, "bcd"))},
			election.VoterLog{Last: raftlogtest.VoterSet(3, 5, "bcd"), Previous: raftlogtest.VoterSet(1, 1, "abcd")}},
		{"compaction keeps the current set", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abc"), raftlogtest.Noop(1, 2), raftlogtest.Noop(1, 3)), commit(3), snap(1, 3, 1, "abc"), del(1, 2)},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}},
		{"compaction keeps the predecessor of an uncommitted set", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abc"), raftlogtest.Noop(1, 2), raftlogtest.Noop(1, 3)), commit(3), store(raftlogtest.Members(1, 4, "ab")),
			snap(1, 3, 1, "abc"), del(1, 3)},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 4, "ab"), Previous: raftlogtest.VoterSet(1, 1, "abc")}},
		{"restart after compaction uses the snapshot's set", []func(*VoterTracker){snap(4, 90, 60, "abc")},
			election.VoterLog{Last: raftlogtest.VoterSet(4, 60, "abc"), LastCommitted: true}},
		{"leader's snapshot with an unknown set",
			[]func(*VoterTracker){store(raftlogtest.Members(1, 1, "abc")), commit(1), snap(4, 90, 60, "abcd")},
			election.VoterLog{Last: raftlogtest.VoterSet(4, 60, "abcd"), LastCommitted: true}},
		{"leader's snapshot replaces another leader's set", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abcd")), commit(3), store(raftlogtest.Members(2, 50, "abc")), snap(3, 55, 1, "abcd")},
			election.VoterLog{Last: raftlogtest.VoterSet(3, 1, "abcd"), LastCommitted: true}},
		{"a set after the snapshot with an earlier term is dropped", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abcd")), commit(3), store(raftlogtest.Members(2, 58, "abc")), snap(3, 55, 1, "abcd")},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abcd"), LastCommitted: true}},
		{"a set after the snapshot with the same term is kept", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abcd")), commit(3), store(raftlogtest.Members(3, 58, "abc")), snap(3, 55, 1, "abcd")},
			election.VoterLog{Last: raftlogtest.VoterSet(3, 58, "abc"), Previous: raftlogtest.VoterSet(1, 1, "abcd")}},
		{"a delayed old snapshot is ignored", []func(*VoterTracker){
			store(raftlogtest.Members(1, 1, "abc")), commit(1), store(raftlogtest.Members(1, 60, "abcd")), commit(70), snap(1, 55, 1, "abc")},
			election.VoterLog{Last: raftlogtest.VoterSet(1, 60, "abcd"), Previous: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := &VoterTracker{}
			var reports []election.VoterLog
			v.Attach(func(l election.VoterLog) { reports = append(reports, l) })
			for _, step := range tt.steps {
				step(v)
			}
			if got := v.Current(); !got.Equal(tt.want) {
				t.Errorf("current voter log:\n got %+v\nwant %+v", got, tt.want)
			}
			if last := reports[len(reports)-1]; !last.Equal(tt.want) {
				t.Errorf("last reported voter log:\n got %+v\nwant %+v", last, tt.want)
			}
			distinct := slices.CompactFunc(slices.Clone(reports), election.VoterLog.Equal)
			if repeats := len(reports) - len(distinct); repeats != 0 {
				t.Errorf("the tracker reported an unchanged voter log %d times, want 0", repeats)
			}
		})
	}
}

// The index of the current configuration stays correct after every kind of change to the log.
func TestCurrentConfigurationIndex(t *testing.T) {
	config := func(index uint64) *raft.Log {
		var c raft.Configuration
		for i := range 1 + index%3 {
			c.Servers = append(c.Servers, raft.Server{
				ID:      raft.ServerID(raftlogtest.Instance(byte('a' + i)).String()),
				Address: raft.ServerAddress(fmt.Sprint(index)),
			})
		}
		return &raft.Log{Index: index, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
	}
	entry := func(index uint64) *raft.Log { return raftlogtest.Command(1, index) }
	v := &VoterTracker{}
	for _, step := range []struct {
		what string
		do   func()
		want uint64
	}{
		{"the first configuration", func() { v.onStored([]*raft.Log{config(1), entry(2), entry(3)}) }, 1},
		{"two more configurations", func() { v.onStored([]*raft.Log{config(4), entry(5), config(6)}) }, 6},
		{"a truncation", func() { v.onDeleted(6, 6) }, 4},
		{"an overwrite", func() { v.onStored([]*raft.Log{entry(4)}) }, 1},
		{"a new configuration", func() { v.onStored([]*raft.Log{entry(5), config(6), entry(7)}) }, 6},
		{"a snapshot that includes the configuration", func() {
			v.onSnapshot(raft.SnapshotMeta{Index: 7, Term: 1, ConfigurationIndex: 6})
		}, 6},
		{"a compaction", func() { v.onDeleted(1, 7) }, 6},
		{"a snapshot that precedes the configuration", func() {
			v.onStored([]*raft.Log{entry(8), config(9)})
			v.onSnapshot(raft.SnapshotMeta{Index: 8, Term: 1, ConfigurationIndex: 6})
		}, 9},
		{"a truncation after the snapshot", func() { v.onDeleted(9, 9) }, 6},
		{"the leader's snapshot", func() {
			v.onSnapshot(raft.SnapshotMeta{Index: 20, Term: 2, ConfigurationIndex: 15})
		}, 15},
	} {
		step.do()
		if got, err := v.ConfigIndex(v.Current().Last); err != nil || got != step.want {
			t.Fatalf("ConfigIndex() after %s = %d, %v; want %d", step.what, got, err, step.want)
		}
	}
}
