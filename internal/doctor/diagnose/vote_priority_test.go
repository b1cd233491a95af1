package diagnose

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/votes"
)

// The peers of a pod still list the nodes that were removed after the pod started.
func TestDrainAfterEarlierRemovals(t *testing.T) {
	s := nodestatus.Status{
		Node: "1", ClusterID: "c", Ready: true, FormatVersion: fsm.Level, Members: voters(3), ConfiguredNodes: 5,
	}
	for i := 1; i < len(s.Members); i++ {
		s.Members[i].Voter = false
		s.Members[i].VotePriority = string(fsm.VoteLow)
	}
	if got := WaitReason(s); got != "" {
		t.Errorf("WaitReason() with two of three nodes demoted and five peers = %q, want none", got)
	}
}

// TestWaitReasonProtectsQuorum varies which of up to five members vote, are alive and have a low priority.
// Once `status --wait` passes, the votes are at rest, and the nodes of low priority can be powered off.
func TestWaitReasonProtectsQuorum(t *testing.T) {
	const bitsPerNode = 3
	passed := 0
	for size := 1; size <= 5; size++ {
		for bits := range 1 << (bitsPerNode * size) {
			s := nodestatus.Status{Node: "1", ClusterID: "c", Ready: true, FormatVersion: fsm.Level, Members: voters(size)}
			for i := range s.Members {
				m := &s.Members[i]
				own := bits >> (bitsPerNode * i)
				m.Voter = own&1 != 0
				m.Alive = own&2 != 0
				if own&4 != 0 {
					m.VotePriority = string(fsm.VoteLow)
				}
			}
			if all, _ := s.VoterCounts(); all > 0 && s.Members[0].Alive && WaitReason(s) == "" {
				passed++
				checkSafeToPowerOff(t, s)
			}
		}
	}
	if passed == 0 {
		t.Error("WaitReason() always returned a reason, want none for some clusters")
	}
}

func checkSafeToPowerOff(t *testing.T, s nodestatus.Status) {
	t.Helper()
	if action, i := NewVoteView(s).cluster.Next(); action != votes.None {
		t.Fatalf("WaitReason() for %+v is empty, want it to wait for the vote of node %d", s.Members, i+1)
	}
	keepsRunning := func(m nodestatus.MemberStatus) bool { return m.Alive && !mayLeave(m) }
	left := len(slicesx.Filter(s.AllVoters(), keepsRunning))
	if slices.ContainsFunc(s.Members, keepsRunning) && 2*left <= len(s.AllVoters()) {
		t.Fatalf("WaitReason() for %+v is empty, want a reason: the %d voters that keep running are no majority",
			s.Members, left)
	}
}
