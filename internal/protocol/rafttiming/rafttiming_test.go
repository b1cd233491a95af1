package rafttiming

import "testing"

// TestHeartbeatsFitEveryTimeout checks that a follower with the shortest timeout does not time out
// on a leader with the longest one.
func TestHeartbeatsFitEveryTimeout(t *testing.T) {
	if MaxHeartbeatInterval >= MinTimeout {
		t.Errorf("MaxHeartbeatInterval = %v, want less than MinTimeout = %v, or a follower can time out on a live leader",
			MaxHeartbeatInterval, MinTimeout)
	}
}
