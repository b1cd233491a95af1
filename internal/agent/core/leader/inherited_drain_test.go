package leader_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// In a cluster with nodes of an earlier release, a removal cannot store the drain. The leader must
// then drain the successor before it adds it to Raft, whichever node committed the earlier steps.
func TestDrainIsInheritedFromHistory(t *testing.T) {
	const automatic = AutoRejoinRequester + "n2"
	for name, tc := range map[string]struct {
		drains    []bool // the drain commands for the predecessor
		removedBy string
		want      bool
	}{
		"drained and replaced":            {[]bool{true}, automatic, true},
		"undrained again and replaced":    {[]bool{true, false}, automatic, false},
		"never drained":                   {nil, automatic, false},
		"drained and removed by operator": {[]bool{true}, "root@n1", false},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			c.Apply(fsm.Command{Raise: &fsm.Raise{Level: 7}})
			old := c.Nodes[2]
			for _, drained := range tc.drains {
				c.Apply(fsm.Command{Drain: &fsm.Drain{Node: old.ID, Drained: drained}})
			}
			c.Apply(fsm.Command{Retire: &fsm.Retire{Node: old.ID, By: tc.removedBy}})
			c.Dead[old.ID] = true
			c.Run(2 * changeInterval)
			successor := old
			successor.ID = fsm.InstanceID{0x77}
			c.Emitted = nil
			c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: successor}})
			c.Run(time.Second)
			drain := fsm.InheritedDrain(successor)
			proposed := slices.ContainsFunc(coretest.Effects[Propose](c.Emitted), func(p Propose) bool {
				return p.Command.Drain != nil && *p.Command.Drain == drain
			})
			added := len(coretest.Effects[AddNonvoter](c.Emitted)) > 0
			if proposed != tc.want || added == tc.want {
				t.Fatalf("after the join: drain proposed = %v, added to Raft = %v; want %v and %v",
					proposed, added, tc.want, !tc.want)
			}
			if !tc.want {
				return
			}
			c.Apply(fsm.Command{Drain: &drain})
			c.Run(time.Second)
			if len(coretest.Effects[AddNonvoter](c.Emitted)) == 0 {
				t.Error("the successor was not added to Raft after its drain was committed, want it added")
			}
		})
	}
}
