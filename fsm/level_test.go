package fsm

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

func raise(level uint8) Command { return Command{Raise: &Raise{level}} }

// TestLevel checks that the level only increases, and only when every node is known to support the
// new one.
func TestLevel(t *testing.T) {
	s := formed(t, web)
	if s.Level != 0 {
		t.Fatalf("Level of a new cluster = %d, want 0, which release 8e083f1 supports", s.Level)
	}
	reported := map[InstanceID]uint8{}
	for id := range s.Nodes {
		reported[id] = Level + 1
	}
	can := func(id InstanceID) (uint8, bool) { level, ok := reported[id]; return level, ok }
	if got := s.CommonLevel(can); got != Level {
		t.Errorf("CommonLevel() when all nodes support a later level = %d, want %d", got, Level)
	}
	reported[b] = 0
	if got := s.CommonLevel(can); got != 0 {
		t.Errorf("CommonLevel() when one node supports only level 0 = %d, want 0", got)
	}
	delete(reported, b)
	if got := s.CommonLevel(can); got != 0 {
		t.Errorf("CommonLevel() when one node has not reported = %d, want 0", got)
	}
	s = mustApply(t, s, raise(1))
	if s.Level != 1 || s.CommonLevel(can) != 1 {
		t.Errorf("after a Raise to 1, Level = %d and CommonLevel() = %d; want 1 for both", s.Level, s.CommonLevel(can))
	}
	if _, err := s.Apply(9, 1, raise(1)); !errors.Is(err, ErrStale) {
		t.Errorf("Apply(Raise to the current level) = %v, want ErrStale", err)
	}
	if _, err := DecodeCommand([]byte(`{"Raise":{"Level":250}}`)); err == nil {
		t.Error("DecodeCommand(Raise to level 250) succeeded, want an error")
	}
}

// TestLevelRules checks that the rules of level 1 apply only after the Raise, so that earlier
// entries replay to the same state.
func TestLevelRules(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Document)
	}{
		{"MaxHold of 146 years", func(d *Document) { d.MaxHold = 1 << 62 }},
		{"newline in a group name", func(d *Document) { d.Groups[0].Name = "web\nGROUP db" }},
		{"newline in a health check name", func(d *Document) { d.Checks[0].Name = "up\nGROUP db" }},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := formed(t, web)
			doc := s.Document
			doc.Groups = append([]Group(nil), doc.Groups...)
			doc.Checks = []Check{
				{Name: "up", TCP: "127.0.0.1:80", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1},
			}
			c.change(&doc)
			replace := Command{Replace: &Replace{Seen: s.Document.Revision, Document: doc}}
			before := mustApply(t, s, replace)
			if _, err := mustApply(t, s, raise(1)).Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) {
				t.Errorf("Apply(Replace) at level 1 = %v, want ErrBadDocument", err)
			}
			// A value that was accepted at level 0 does not block the next revision.
			after := mustApply(t, before, raise(1))
			next := doc
			next.Groups = []Group{web}
			next.Checks = nil
			mustApply(t, after, Command{Replace: &Replace{Seen: after.Document.Revision, Document: next}})
		})
	}
}

// TestSnapshotFormats checks that snapshots round-trip at every level, and that unsupported content
// is rejected instead of ignored.
func TestSnapshotFormats(t *testing.T) {
	old := formed(t, web)
	for _, s := range []*State{old, mustApply(t, old, raise(1))} {
		b := must.Get(s.Encode())(t)
		if listed := b[0] == '['; listed != (s.Level > 0) {
			t.Errorf("snapshot at level %d starts with %.20s, want an object at level 0 and an array above", s.Level, b)
		}
		again := must.Get(DecodeState(b))(t)
		if c, err := again.Encode(); err != nil || !bytes.Equal(b, c) {
			t.Errorf("snapshot at level %d after a round trip (error %v):\n got %s\nwant %s", s.Level, err, c, b)
		}
	}
	for text, newer := range map[string]bool{
		`[200,{"Anything":1}]`: true,
		`[200]`:                true,
		`{"Level":200}`:        true,
		`[1,{"Level":0}]`:      false,
		`[1,{"Unknown":1}]`:    false,
		`{"Unknown":1}`:        false,
		`[1]`:                  false,
		`[]`:                   false,
		`["a",{}]`:             false,
		`{} {}`:                false,
		``:                     false,
	} {
		if _, err := DecodeState([]byte(text)); err == nil || errors.Is(err, ErrNewerVersion) != newer {
			t.Errorf("DecodeState(%s) = %v, want an error (ErrNewerVersion: %v)", text, err, newer)
		}
	}
}

// FuzzDecodeState checks that a snapshot is either rejected or round-trips unchanged.
func FuzzDecodeState(f *testing.F) {
	for _, text := range []string{`{"Cluster":"09000000000000000000000000000000","Index":3}`,
		`[1,{"Level":1,"Name":"prod"}]`, `[1,{}]`, `[300,{}]`, `[`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeState(b)
		if err != nil {
			return
		}
		first := must.Get(s.Encode())(t)
		again, err := DecodeState(first)
		if err != nil {
			t.Fatalf("snapshot %s encodes as %s, for which DecodeState() = %v, want nil", b, first, err)
		}
		if second, err := again.Encode(); err != nil || !bytes.Equal(first, second) {
			t.Fatalf("snapshot after a round trip = %s, %v; want %s", second, err, first)
		}
	})
}

// TestLevel9Fixture checks that the log entry and the snapshot of a leaving node stay readable.
func TestLevel9Fixture(t *testing.T) {
	entry, snapshot, _ := bytes.Cut(bytes.TrimSpace(must.Get(os.ReadFile("testdata/level9.txt"))(t)), []byte("\n"))
	command := must.Get(DecodeCommand(entry))(t)
	stored := must.Get(DecodeState(snapshot))(t)
	if got := stored.VotePriorities[command.SetVotePriority.Node]; got != VoteNone {
		t.Errorf("vote priority in the snapshot = %q, want none", got)
	}
	replayed := mustApply(t, mustApply(t, formed(t, web), raise(9)), command)
	if got := must.Get(replayed.Encode())(t); !bytes.Equal(got, snapshot) {
		t.Errorf("snapshot after the log entry:\n got %s\nwant %s", got, snapshot)
	}
}

// TestLevel10Fixture checks that a configuration with vrrp.interface stays readable, in a log entry and
// in a snapshot.
func TestLevel10Fixture(t *testing.T) {
	entry, snapshot, _ := bytes.Cut(bytes.TrimSpace(must.Get(os.ReadFile("testdata/level10.txt"))(t)), []byte("\n"))
	stored := must.Get(DecodeState(snapshot))(t)
	if got := stored.Document.Groups[0].VRRP.Interface; got != "eth1" {
		t.Errorf("vrrp.interface in the snapshot = %q, want eth1", got)
	}
	replayed := mustApply(t, mustApply(t, formed(t, web), raise(10)), must.Get(DecodeCommand(entry))(t))
	if got := must.Get(replayed.Encode())(t); !bytes.Equal(got, snapshot) {
		t.Errorf("snapshot after the log entry:\n got %s\nwant %s", got, snapshot)
	}
}
