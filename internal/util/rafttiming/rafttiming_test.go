package rafttiming

import "testing"

// A follower with the shortest timeout must not miss a leader with the longest one.
func TestHeartbeatsFitEveryTimeout(t *testing.T) {
	if MaxHeartbeatInterval >= MinTimeout {
		t.Errorf("heartbeats can be %v apart, and a follower may time out after %v", MaxHeartbeatInterval, MinTimeout)
	}
}
