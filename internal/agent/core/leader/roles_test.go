package leader

import (
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

func TestHasOtherRole(t *testing.T) {
	const index = 10
	c := New(core.NewNodeState(core.Config{}), nil)
	c.shared.State = &fsm.State{Index: index, Document: fsm.Document{
		Checks: []fsm.Check{{Name: "primary", SelectsRole: true}, {Name: "alive"}},
		Groups: []fsm.Group{
			{Name: "db", Checks: []string{"alive", "primary"}},
			{Name: "web", Checks: []string{"alive"}},
		},
	}}
	c.OnDocumentChanged(fsm.Document{})
	failing := election.GroupState{Group: "db", Unfit: election.UnfitCheckFailed}
	for _, tt := range []struct {
		name    string
		level   uint8
		applied uint64
		report  election.GroupState
		want    bool
	}{
		{"healthy primary", 7, index, election.GroupState{Group: "db"}, false},
		{"replica", 7, index, election.GroupState{Group: "db", Unfit: election.UnfitRoleCheckFailed}, true},
		{"failure may hide the role", 7, index, failing, true},
		{"no advert source", 7, index, election.GroupState{Group: "db", Unfit: election.UnfitNoAdvertSource}, true},
		{"no role check", 7, index, election.GroupState{Group: "web", Unfit: election.UnfitCheckFailed}, false},
		{"failing primary", 8, index, failing, false},
		{"sender may be at version 7", 8, index - 1, failing, true},
		{"no result", 8, index, election.GroupState{Group: "db", Checks: election.CheckReport{OtherRole: true}}, true},
	} {
		c.shared.State.Level = tt.level
		if got := c.hasOtherRole(tt.report, tt.applied); got != tt.want {
			t.Errorf("%s: hasOtherRole() at format version %d = %t, want %t", tt.name, tt.level, got, tt.want)
		}
	}
}
