package protocol

import "testing"

// TestHeartbeatsFitEveryTimeout checks that a follower with the shortest timeout does not time out
// on a leader with the longest one.
func TestHeartbeatsFitEveryTimeout(t *testing.T) {
	if MaxHeartbeatInterval >= MinRaftTimeout {
		t.Errorf("MaxHeartbeatInterval = %v, want less than MinRaftTimeout = %v, "+
			"or a follower can time out on a live leader",
			MaxHeartbeatInterval, MinRaftTimeout)
	}
}
