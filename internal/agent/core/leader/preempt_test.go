package leader_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

const preemptDelay = 3 * time.Second

// A preemptScene is a cluster in which n2 has priority 110, n3 has 100, and n1 has 0. The node
// under test is n1, the leader.
type preemptScene struct {
	*coretest.Cluster
	t *testing.T
}

// newPreemptScene returns a scene in which n3 has owned the group for longer than the preempt delay.
// Each weight is a health check, and n2 and n3 report the given sums of their weights.
func newPreemptScene(t *testing.T, weights []int, n2, n3 int16) *preemptScene {
	s := &preemptScene{coretest.NewCluster(t, 3, 0), t}
	doc := coretest.DocumentWithChecks()
	doc.Checks = doc.Checks[:len(weights)]
	g := &doc.Groups[0]
	g.Checks = nil
	for i, w := range weights {
		doc.Checks[i].Weight = w
		g.Checks = append(g.Checks, doc.Checks[i].Name)
	}
	g.TrackInterfaces = nil
	g.Placement = fsm.PlacementPriority
	g.Priority = map[string]uint8{"n1": 0, "n2": 110, "n3": 100}
	g.Preempt = fsm.Preempt{Yes: true, Delay: preemptDelay}
	s.ReplaceConfig(doc)
	s.adjust(1, n2)
	s.adjust(2, n3)
	s.OpenOn = s.Nodes[2].ID
	s.EditRenewal = mergeGroupStates
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.OpenOn, Reason: fsm.ReasonFirstOwner}})
	s.wantMoves("setup", 2*preemptDelay)
	return s
}

// mergeGroupStates combines the two reports that coretest sends for an owner with weights.
func mergeGroupStates(_ fsm.Node, r *election.Renewal) {
	if len(r.Groups) == 2 {
		r.Groups[0].Adjust = r.Groups[1].Adjust
		r.Groups = r.Groups[:1]
	}
}

func (s *preemptScene) adjust(i int, sum int16) { s.PriorityAdjust[s.Nodes[i].ID] = sum }

// wantMoves runs for d, and fails the test unless the leader makes exactly the given moves.
func (s *preemptScene) wantMoves(when string, d time.Duration, want ...string) {
	s.t.Helper()
	if got := s.RunAndCommit(d); !slices.Equal(got, want) {
		s.t.Fatalf("%s: the moves within %v = %q, want %q", when, d, got, want)
	}
}

// margin allows for a renewal and a tick.
const margin = 3 * coretest.RenewInterval

// wantMoveAfter fails the test unless the leader makes the given move after d, and none before.
func (s *preemptScene) wantMoveAfter(d time.Duration, want string) {
	s.t.Helper()
	s.wantMoves("during the preempt delay", d-margin)
	s.wantMoves("at the end of the preempt delay", 2*margin, want)
}

func TestRecoveryRestartsPreemptDelay(t *testing.T) {
	for name, tt := range map[string]struct {
		weights              []int
		before, after, owner int16
		want                 string
	}{
		"negative weight":                {[]int{-20}, -20, 0, 0, "n2 preempt"},
		"positive weight":                {[]int{20}, 0, 20, 20, "n2 preempt"},
		"from a tie":                     {[]int{-10}, -10, 0, 0, "n2 preempt"},
		"one of two checks recovers":     {[]int{-20, -5}, -25, -5, 0, "n2 preempt"},
		"the owner fails another check":  {[]int{-20, -5}, -20, 0, -5, "n2 check-failed"},
		"the owner fails the same check": {[]int{-20, -30}, -50, -30, -30, "n2 check-failed"},
		"the owner lacks a bonus":        {[]int{20, 5}, 0, 20, 20, "n2 check-failed"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPreemptScene(t, tt.weights, tt.before, tt.owner)
			s.adjust(1, tt.after)
			s.wantMoveAfter(preemptDelay, tt.want)
		})
	}
}

func TestReturnWaitsBesideLoweredOwner(t *testing.T) {
	s := newPreemptScene(t, []int{-20, -5}, -20, -5)
	s.Dead[s.Nodes[1].ID] = true
	s.adjust(1, 0)
	s.wantMoves("while n2 is down", 2*preemptDelay)
	clear(s.Dead)
	s.wantMoveAfter(preemptDelay, "n2 check-failed")
}

func TestOwnerFailureEndsPreemptDelay(t *testing.T) {
	for _, owner := range []int16{0, -5} {
		s := newPreemptScene(t, []int{-20, -5}, -20, owner)
		s.adjust(1, 0)
		s.wantMoves("during the preempt delay", time.Second)
		s.adjust(2, owner-20)
		s.wantMoves("after a failure on the owner", margin, "n2 check-failed")
	}
}

// After a power cut, the owner's service has not started, and the other node's has. The first results say
// nothing about how long the owner has been failing, and so must not look like a recovery of the other node.
func TestFirstResultsStartNoPreemptDelay(t *testing.T) {
	s := newPreemptScene(t, []int{-20}, -20, 0)
	s.EditRenewal = func(n fsm.Node, r *election.Renewal) {
		mergeGroupStates(n, r)
		for i := range r.Groups {
			r.Groups[i].Checks.Pending = true
		}
	}
	s.adjust(2, -20)
	s.wantMoves("before the first results", time.Second)
	s.EditRenewal = mergeGroupStates
	s.adjust(1, 0)
	s.wantMoves("after the first results", margin, "n2 check-failed")
}

// Flapping postpones the failback only if it changes which node ranks higher.
func TestFlappingWeight(t *testing.T) {
	s := newPreemptScene(t, []int{-20, -5}, -20, 0)
	for range 5 {
		s.adjust(1, 0)
		s.wantMoves("while the heavy check passes", preemptDelay/2)
		s.adjust(1, -20)
		s.wantMoves("while the heavy check fails", margin)
	}
	for _, sum := range []int16{0, -5, 0, -5} {
		s.adjust(1, sum)
		s.wantMoves("while the light check flaps", preemptDelay/6)
	}
	s.adjust(1, 0)
	s.wantMoveAfter(preemptDelay/3, "n2 preempt")
}

func TestNewLeaderContinuesPreemptDelay(t *testing.T) {
	for owner, want := range map[int16]string{0: "n2 preempt", -5: "n2 check-failed"} {
		s := newPreemptScene(t, []int{-20, -5}, -20, owner)
		s.Step(LeaderChanged{ID: s.Nodes[2].ID, Term: 2})
		s.adjust(1, 0)
		s.wantMoves("as a follower", time.Second)
		s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 3})
		s.wantMoveAfter(preemptDelay-time.Second, want)
	}
}
