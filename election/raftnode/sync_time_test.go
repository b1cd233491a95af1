package raftnode

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func TestSlowestSyncIgnoresDeadNodesAndNonvoters(t *testing.T) {
	s := &syncTimes{
		self:       instance('a'),
		voters:     func() election.VoterLog { return election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc")} },
		isRenewing: func(id fsm.InstanceID) bool { return id == instance('b') || id == instance('d') },
	}
	for _, step := range []struct {
		what       string
		node       byte
		sync, want time.Duration
	}{
		{"this node", 'a', 10, 10},
		{"a slower voter", 'b', 20, 20},
		{"a dead voter", 'c', 90, 20},
		{"a non-voter", 'd', 90, 20},
		{"the voter, now faster", 'b', 5, 10},
	} {
		s.set(instance(step.node), step.sync)
		if got := s.slowest(); got != step.want {
			t.Errorf("slowest() after %v from %s = %v, want %v", step.sync, step.what, got, step.want)
		}
	}
}
