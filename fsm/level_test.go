package fsm

import (
	"bytes"
	"errors"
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
		t.Fatalf("a cluster begins at level %d; release 8e083f1 must understand it", s.Level)
	}
	said := map[InstanceID]uint8{}
	for id := range s.Nodes {
		said[id] = Level + 1
	}
	can := func(id InstanceID) (uint8, bool) { level, ok := said[id]; return level, ok }
	if got := s.CommonLevel(can); got != Level {
		t.Errorf("all understand more than this version, and it would raise to %d, want %d", got, Level)
	}
	said[b] = 0
	if got := s.CommonLevel(can); got != 0 {
		t.Errorf("one understands level 0 only, and it would raise to %d", got)
	}
	delete(said, b)
	if got := s.CommonLevel(can); got != 0 {
		t.Errorf("one said nothing, and it would raise to %d", got)
	}
	s = applying(t, s, raise(1))
	if s.Level != 1 || s.CommonLevel(can) != 1 {
		t.Errorf("level %d, and agreed are %d, want 1", s.Level, s.CommonLevel(can))
	}
	if _, err := s.Apply(9, 1, raise(1)); !errors.Is(err, ErrStale) {
		t.Errorf("raised to where it is: %v", err)
	}
	if _, err := DecodeCommand([]byte(`{"Raise":{"Level":250}}`)); err == nil {
		t.Error("an unknown level was taken")
	}
}

// TestLevelRules checks that the rules of level 1 apply only after the Raise, so that earlier
// entries replay to the same state.
func TestLevelRules(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Document)
	}{
		{"a bound on leases of 146 years", func(d *Document) { d.MaxHold = 1 << 62 }},
		{"a line end in a group's name", func(d *Document) { d.Groups[0].Name = "web\nGROUP db" }},
		{"a line end in a check's name", func(d *Document) { d.Checks[0].Name = "up\nGROUP db" }},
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
			before := applying(t, s, replace)
			if _, err := applying(t, s, raise(1)).Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) {
				t.Errorf("at level 1 it was taken: %v", err)
			}
			// What is there already does not keep the next document out.
			after := applying(t, before, raise(1))
			next := doc
			next.Groups = []Group{web}
			next.Checks = nil
			applying(t, after, Command{Replace: &Replace{Seen: after.Document.Revision, Document: next}})
		})
	}
}

// TestSnapshotFormats checks that snapshots round-trip at every level, and that unsupported content
// is rejected instead of ignored.
func TestSnapshotFormats(t *testing.T) {
	old := formed(t, web)
	for _, s := range []*State{old, applying(t, old, raise(1))} {
		b := must.Get(s.Encode())(t)
		if listed := b[0] == '['; listed != (s.Level > 0) {
			t.Errorf("level %d: %.20s", s.Level, b)
		}
		again := must.Get(DecodeState(b))(t)
		if c, err := again.Encode(); err != nil || !bytes.Equal(b, c) {
			t.Errorf("level %d: written again it is\n%s\nand was\n%s", s.Level, c, b)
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
		if _, err := DecodeState([]byte(text)); err == nil || errors.Is(err, ErrNewer) != newer {
			t.Errorf("%s: %v", text, err)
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
			t.Fatalf("%s is written as %s, and that is refused: %v", b, first, err)
		}
		if second, err := again.Encode(); err != nil || !bytes.Equal(first, second) {
			t.Fatalf("%s and then %s (%v)", first, second, err)
		}
	})
}
