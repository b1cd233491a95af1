package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A waitScene is a cluster whose first node serves the group, and whose peers report the given health.
type waitScene struct {
	*coretest.Cluster
	health map[string]election.Health // by name; a missing node is ready
}

var (
	starting = election.Health{}
	stopping = election.Health{Stopping: true}
)

func newWaitScene(t *testing.T, voters, nonvoters int) *waitScene {
	s := &waitScene{coretest.NewCluster(t, voters, nonvoters), map[string]election.Health{}}
	s.Step(LeaderChanged{ID: s.Nodes[1].ID, Term: 2}) // the simulated leader changes nothing
	s.Assign(0)
	s.EditRenewal = func(n fsm.Node, r *election.Renewal) {
		if health, ok := s.health[n.Name]; ok {
			r.Health = health
			r.Lease = 5 * time.Second // so that a start may take longer than the wait
		}
	}
	s.Run(time.Second)
	return s
}

// report makes the named peers report the given health, and runs until their renewals have arrived.
func (s *waitScene) report(health election.Health, names ...string) {
	for _, name := range names {
		s.health[name] = health
	}
	s.Run(2 * coretest.RenewInterval)
}

// kill silences the peer with index i, and runs until it is unreachable.
func (s *waitScene) kill(i int) {
	s.Dead[s.Nodes[i].ID] = true
	s.Run(s.Core.Shared.LongSilence(s.Nodes[i].ID))
}

func (s *waitScene) hasBegun() bool { return len(coretest.Effects[ShutdownBegun](s.Emitted)) > 0 }

// loggedVoters returns the voters that each log message with the given prefix names.
func (s *waitScene) loggedVoters(prefix string) (voters []string) {
	for _, l := range coretest.Effects[Log](s.Emitted) {
		if strings.HasPrefix(l.Text, prefix) {
			voters = append(voters, l.Args[1].(string))
		}
	}
	return voters
}

func TestStopWaitsOnlyForNeededVoter(t *testing.T) {
	for name, tt := range map[string]struct {
		voters, nonvoters int
		do                func(s *waitScene)
		want              string // the awaited voters
	}{
		"all are ready":           {3, 0, func(*waitScene) {}, ""},
		"one of three starts":     {3, 0, func(s *waitScene) { s.report(starting, "n3") }, "n3"},
		"two of three start":      {3, 0, func(s *waitScene) { s.report(starting, "n2", "n3") }, "n2,n3"},
		"one of three stops":      {3, 0, func(s *waitScene) { s.report(stopping, "n3") }, ""},
		"one of three is dead":    {3, 0, func(s *waitScene) { s.kill(2) }, ""},
		"one starts, one is dead": {3, 0, func(s *waitScene) { s.kill(1); s.report(starting, "n3") }, ""},
		"one starts, one stops":   {3, 0, func(s *waitScene) { s.report(starting, "n2"); s.report(stopping, "n3") }, ""},
		"one of two starts":       {2, 0, func(s *waitScene) { s.report(starting, "n2") }, ""},
		"a non-voter starts":      {3, 1, func(s *waitScene) { s.report(starting, "n4") }, ""},
		"one of five starts":      {5, 0, func(s *waitScene) { s.report(starting, "n3") }, ""},
		"two of five start":       {5, 0, func(s *waitScene) { s.report(starting, "n3", "n5") }, "n3,n5"},
		"one of five starts, one is dead": {5, 0, func(s *waitScene) {
			s.kill(4)
			s.report(starting, "n3")
		}, "n3"},
		"one has been unready for long": {3, 0, func(s *waitScene) {
			s.report(starting, "n3")
			s.Run(20 * time.Second)
		}, ""},
		"this node has no vote": {4, 0, func(s *waitScene) {
			s.SetVoters(s.Nodes[1:]...)
			s.report(starting, "n3", "n4")
		}, ""},
		"this node is a shared witness": {3, 0, func(s *waitScene) {
			s.report(starting, "n3")
			s.Core.Shared.SharedWitness = true
		}, ""},
		"a new process has sent no renewal yet": {3, 0, func(s *waitScene) {
			s.report(stopping, "n3")
			s.Step(PeerRestarted{ID: s.Nodes[2].ID})
		}, "n3"},
		"a new process stays silent": {3, 0, func(s *waitScene) {
			s.Step(PeerRestarted{ID: s.Nodes[2].ID})
			s.Dead[s.Nodes[2].ID] = true
			s.Run(4 * time.Second)
		}, ""},
		"a new process is ready": {3, 0, func(s *waitScene) {
			s.Step(PeerRestarted{ID: s.Nodes[2].ID})
			s.Run(2 * coretest.RenewInterval)
		}, ""},
		"a shared witness replies without a state": {3, 0, func(s *waitScene) {
			s.Step(Datagram{Message: election.Answer{Sender: election.Sender{From: s.Nodes[2].ID}}})
		}, "n3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWaitScene(t, tt.voters, tt.nonvoters)
			tt.do(s)
			s.Step(Stop{})
			got := strings.Join(s.loggedVoters("delaying the shutdown"), " ")
			if got != tt.want || s.hasBegun() != (tt.want == "") {
				t.Errorf("after Stop the node waits for %q, and has begun its shutdown = %t; want %q and %t",
					got, s.hasBegun(), tt.want, tt.want == "")
			}
		})
	}
}

func TestEndOfWaitForVoter(t *testing.T) {
	ready := election.Health{VoterReady: true}
	for name, end := range map[string]func(s *waitScene){
		"the voter is ready":    func(s *waitScene) { s.report(ready, "n3") },
		"the voter stops":       func(s *waitScene) { s.report(stopping, "n3") },
		"the other voter stops": func(s *waitScene) { s.report(stopping, "n2") },
		"the other voter dies":  func(s *waitScene) { s.kill(1) },
		"a second request":      func(s *waitScene) { s.Step(Stop{}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newWaitScene(t, 3, 0)
			s.report(starting, "n3")
			s.Step(Stop{})
			calls := s.Run(time.Second)
			if s.Core.Shared.Stopping || s.VIP().State != "active" || len(calls) > 0 {
				t.Fatalf("1s into the wait: Stopping = %t, the group is %s, and the Raft requests are %q; "+
					"want false, active and none", s.Core.Shared.Stopping, s.VIP().State, calls)
			}
			end(s)
			if !s.hasBegun() {
				t.Fatal("the node still waits, want it to have begun its shutdown")
			}
			s.report(starting, "n3")
			s.Step(Stop{})
			s.Run(reassignTimeout + time.Second)
			if n := len(coretest.Effects[Done](s.Emitted)); n != 1 || len(s.loggedVoters("delaying")) != 1 {
				t.Errorf("after another start of n3: got %d Done effects and the waits %q, want one of each",
					n, s.loggedVoters("delaying"))
			}
		})
	}
}

// The wait is limited even if the voter never finishes starting, or restarts again and again.
func TestWaitForVoterTimesOut(t *testing.T) {
	for lease, want := range map[time.Duration]time.Duration{
		250 * time.Millisecond: 2250 * time.Millisecond,
		3 * time.Second:        5 * time.Second,
		30 * time.Second:       8 * time.Second,
	} {
		s := newWaitScene(t, 3, 0)
		s.report(starting, "n3")
		s.Core.Shared.Lease = lease
		s.Step(Stop{})
		began := s.Now
		for !s.hasBegun() && s.Now.Sub(began) < time.Minute {
			s.Step(PeerRestarted{ID: s.Nodes[2].ID})
			s.Run(5 * time.Millisecond)
		}
		if took := s.Now.Sub(began); took < want || took > want+20*time.Millisecond {
			t.Errorf("lease %v: the shutdown began after %v, want %v", lease, took, want)
		}
		if got := s.loggedVoters("stopping although"); !slices.Equal(got, []string{"n3"}) {
			t.Errorf("lease %v: the warnings name the voters %q, want one warning that names n3", lease, got)
		}
	}
}
