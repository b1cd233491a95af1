package node_test

import (
	"testing"
	"time"

	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// reassignTimeout is how long a stopping node waits for the others.
const reassignTimeout = 2 * time.Second

// A stopping node must wait until its group is reassigned if any node would take it. That depends
// on the configured placement and on the reports of the other nodes.
func TestStopWaitsForTakeoverCandidate(t *testing.T) {
	for name, tt := range map[string]struct {
		do    func(c *coretest.Cluster)
		waits bool
	}{
		"another node is eligible":    {func(*coretest.Cluster) {}, true},
		"the other nodes are drained": {func(c *coretest.Cluster) { c.Drain(1); c.Drain(2) }, false},
		"the other nodes have priority 0": {func(c *coretest.Cluster) {
			doc := c.State.Document
			doc.Groups[0].Priority = map[string]uint8{"n2": 0, "n3": 0}
			c.ReplaceConfig(doc)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			c.Step(LeaderChanged{ID: c.Nodes[1].ID, Term: 2}) // the simulated leader never reassigns the group
			c.Assign(0)
			tt.do(c)
			c.Run(time.Second)
			if v := c.VIP(); v.State != "active" {
				t.Fatalf("setup: the group's state = %q, want active", v.State)
			}
			c.Step(Stop{})
			c.Run(reassignTimeout / 2)
			if waits := c.VIP().State == "active"; waits != tt.waits {
				t.Fatalf("1s after Stop the node still serves its group = %t, want %t", waits, tt.waits)
			}
			c.Run(reassignTimeout)
			if c.VIP().State == "active" {
				t.Fatal("the node still serves its group 3s after Stop, want it released after the 2s timeout")
			}
		})
	}
}
