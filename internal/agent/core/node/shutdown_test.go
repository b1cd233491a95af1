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
		"another is well":  {func(*coretest.Cluster) {}, true},
		"both are drained": {func(c *coretest.Cluster) { c.Drain(1); c.Drain(2) }, false},
		"neither is to have it": {func(c *coretest.Cluster) {
			doc := c.State.Document
			doc.Groups[0].Priority = map[string]uint8{"n2": 0, "n3": 0}
			c.ReplaceConfig(doc)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			c.Step(LeaderChanged{ID: c.Nodes[1].ID, Term: 2}) // this leader does nothing here
			c.Assign(0)
			tt.do(c)
			c.Run(time.Second)
			if v := c.VIP(); v.State != "active" {
				t.Fatalf("the group is %s", v.State)
			}
			c.Step(Stop{})
			c.Run(reassignTimeout / 2)
			if waits := c.VIP().State == "active"; waits != tt.waits {
				t.Fatalf("a second after it is asked to stop it waits: %v, want %v", waits, tt.waits)
			}
			c.Run(reassignTimeout)
			if c.VIP().State == "active" {
				t.Fatal("it waits for ever")
			}
		})
	}
}
