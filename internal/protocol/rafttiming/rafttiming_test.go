package rafttiming

import "testing"

// TestHeartbeatsFitEveryTimeout checks that a follower with the shortest timeout does not time out
// on a leader with the longest one.
func TestHeartbeatsFitEveryTimeout(t *testing.T) {
	if MaxHeartbeatInterval >= MinTimeout {
		t.Errorf("heartbeats can be %v apart, and a follower may time out after %v", MaxHeartbeatInterval, MinTimeout)
	}
}
