package fsm

import (
	"slices"
	"testing"
	"time"
)

func TestHadFullWeights(t *testing.T) {
	weighted := func(edit func(*Document)) Document {
		d := doc(web)
		d.Checks = []Check{{Name: "app", Process: "app", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1, Weight: -20}}
		d.Groups = slices.Clone(d.Groups)
		d.Groups[0].Checks = []string{"app"}
		edit(&d)
		return d
	}
	replace := func(s *State, d Document) *State {
		return mustApply(t, s, Command{Replace: &Replace{Seen: s.Document.Revision, Document: d}})
	}
	report := func(s *State, revision uint64) *State {
		return mustApply(t, s, Command{Report: &Report{FullWeights: &FullWeights{revision, []string{"web", "gone"}}}})
	}
	before := replace(mustApply(t, formed(t, web), Command{Raise: &Raise{Level: Level}}), weighted(func(*Document) {}))
	if got := report(before, 1).HadFullWeights; got != nil {
		t.Errorf("HadFullWeights after a report about an earlier revision = %v, want nil", got)
	}
	recorded := report(before, 2)
	if got := recorded.HadFullWeights; len(got) != 1 || !got["web"] || before.HadFullWeights != nil {
		t.Fatalf("HadFullWeights = %v after the report and %v before, want only web and nil", got, before.HadFullWeights)
	}
	for name, tt := range map[string]struct {
		edit            func(*Document)
		kept, mayRecord bool
	}{
		"another priority":     {func(d *Document) { d.Groups[0].Priority = map[string]uint8{"n1": 7} }, true, true},
		"another program":      {func(d *Document) { d.Checks[0].Process = "other" }, false, true},
		"a tracked interface":  {func(d *Document) { d.Groups[0].TrackInterfaces = []TrackedInterface{{Interface: "eth1"}} }, false, true},
		"selects_role":         {func(d *Document) { d.Checks[0].SelectsRole = true }, false, false},
		"no weight":            {func(d *Document) { d.Checks[0].Weight = 0 }, false, false},
		"the group's deletion": {func(d *Document) { d.Groups = nil }, false, false},
	} {
		s := replace(recorded, weighted(tt.edit))
		if got := s.HadFullWeights; (got != nil) != tt.kept {
			t.Errorf("HadFullWeights after %s = %v, want the record kept: %t", name, got, tt.kept)
		}
		if got := report(s, 3).HadFullWeights["web"]; got != tt.mayRecord {
			t.Errorf("after %s, a new report is recorded: %t, want %t", name, got, tt.mayRecord)
		}
	}
}
