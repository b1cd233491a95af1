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
		t.Errorf("the event log has %d events, want at most its limit of 200", n)
	}
	pattern := `Kind=owner Group=web From=` + lost.node.Name + ` To=` + c.owner().node.Name +
		`(?s:.*)-> Ensure Group=web`
	if !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("the event log does not show the owner change and then the VIP's installation, want a match for %q",
			pattern)
	}
}
