package node

import (
	"maps"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// firstContactTime is how long after a node has started or joined all nodes know whom it reaches. A
// shared witness is the last to learn of a new node, and reports rarely.
const firstContactTime = 4 * time.Second

// isStarting reports whether a node is too new for missing contacts to be a fault.
func (c *Clustered) isStarting(now election.Instant, id fsm.InstanceID) bool {
	since, known := c.startedAt[id]
	return known && now.Sub(since) < max(firstContactTime, c.Shared.Detector.SilenceTimeout(id))
}

// trackJoins updates startedAt for the nodes that have joined or left since the state prev.
func (c *Clustered) trackJoins(prev *fsm.State) {
	nodes := c.Shared.State.Nodes
	for id := range nodes {
		if _, wasKnown := prev.Nodes[id]; !wasKnown {
			mapsx.Set(&c.startedAt, id, c.Shared.Now)
		}
	}
	maps.DeleteFunc(c.startedAt, func(id fsm.InstanceID, _ election.Instant) bool { return nodes[id].ID != id })
}
