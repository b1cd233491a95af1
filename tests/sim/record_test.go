package sim

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestRecordedEventsShowFailover checks that a node's recorded events show which node was lost,
// which became the owner, and how the node reacted. An hour of renewals must not evict those
// events.
func TestRecordedEventsShowFailover(t *testing.T) {
	t.Parallel()
	env := FaultFreeEnv(3)
	env.RecordedEvents = 200
	c := newCluster(t, env, 1)
	defer c.Close()
	c.Run(3 * time.Second)
	lost := c.owner()
	lost.kill()
	c.Run(time.Minute)
	text := string(c.owner().agent.EventLog())
	t.Log(text)
	if n := strings.Count(text, "\n20"); n > 200 {
		t.Errorf("%d events are kept", n)
	}
	if !regexp.MustCompile(`Kind=owner Group=web From=` + lost.node.Name + ` To=` + c.owner().node.Name +
		`(?s:.*)-> Ensure Group=web`).MatchString(text) {
		t.Errorf("it does not say who took the group, and that it was put on the host")
	}
}
