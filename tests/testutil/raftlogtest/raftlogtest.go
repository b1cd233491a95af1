// Package raftlogtest builds, damages and compares Raft log entries for tests.
//
// A string of voters has one byte for each instance: "abc" stands for Instance('a'), Instance('b') and
// Instance('c').
package raftlogtest

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Instance returns an ID whose first byte is b.
func Instance(b byte) fsm.InstanceID { return fsm.InstanceID{b} }

// Configuration returns a Raft configuration with the given servers.
func Configuration(voters string, nonvoters ...byte) raft.Configuration {
	var c raft.Configuration
	add := func(b byte, s raft.ServerSuffrage) {
		c.Servers = append(c.Servers, raft.Server{
			Suffrage: s,
			ID:       raft.ServerID(Instance(b).String()),
			Address:  raft.ServerAddress(string(b)),
		})
	}
	for _, b := range []byte(voters) {
		add(b, raft.Voter)
	}
	for _, b := range nonvoters {
		add(b, raft.Nonvoter)
	}
	return c
}

// VoterSet returns the set of an entry from Members.
func VoterSet(term, index uint64, voters string) election.VoterSet {
	s := election.VoterSet{Term: term, Index: index}
	for _, b := range []byte(voters) {
		s.Voters = append(s.Voters, Instance(b))
	}
	return s
}

// Members returns a configuration entry.
func Members(term, index uint64, voters string, nonvoters ...byte) *raft.Log {
	data := raft.EncodeConfiguration(Configuration(voters, nonvoters...))
	return &raft.Log{Term: term, Index: index, Type: raft.LogConfiguration, Data: data}
}

// Noop returns the entry with which a leader begins its term.
func Noop(term, index uint64) *raft.Log {
	return &raft.Log{Term: term, Index: index, Type: raft.LogNoop}
}

// Command returns an entry with an empty command.
func Command(term, index uint64) *raft.Log {
	return &raft.Log{Term: term, Index: index, Type: raft.LogCommand, Data: []byte("{}")}
}

// Commands returns the entries from first to last, all of one term.
func Commands(term, first, last uint64) (entries []*raft.Log) {
	for i := first; i <= last; i++ {
		entries = append(entries, Command(term, i))
	}
	return entries
}

// Entries returns all entries that can be read from a store.
func Entries(t *testing.T, store raft.LogStore) (entries []*raft.Log) {
	t.Helper()
	for i := range must.Get(store.LastIndex())(t) {
		if e := new(raft.Log); store.GetLog(i+1, e) == nil {
			entries = append(entries, e)
		}
	}
	return entries
}

// WantEntries fails the test unless the entries in a store have the terms and indexes of want.
func WantEntries(t *testing.T, what string, store raft.LogStore, want []*raft.Log) {
	t.Helper()
	positions := func(entries []*raft.Log) (out []raftentry.Position) {
		for _, e := range entries {
			out = append(out, raftentry.Position{Term: e.Term, Index: e.Index})
		}
		return out
	}
	if got := positions(Entries(t, store)); !slices.Equal(got, positions(want)) {
		t.Errorf("positions of %s = %+v, want %+v", what, got, positions(want))
	}
}

// Corrupt changes the data of a stored entry but keeps its checksum. It returns the changed entry.
func Corrupt(t *testing.T, store raft.LogStore, index uint64) *raft.Log {
	t.Helper()
	e := new(raft.Log)
	must.Do(t, store.GetLog(index, e))
	e.Data = append([]byte(" "), e.Data...)
	must.Do(t, store.StoreLog(e))
	return e
}
