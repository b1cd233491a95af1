package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
)

var flapN1, flapN2 = fsm.InstanceID{1}, fsm.InstanceID{2}

// A flapScene builds the history of the group web, which n1 has served since before the history begins.
type flapScene struct {
	fsm.State
	now   time.Time
	owner fsm.InstanceID
}

func newFlapScene() *flapScene {
	nodes := map[fsm.InstanceID]fsm.Node{flapN1: {ID: flapN1, Name: "n1"}, flapN2: {ID: flapN2, Name: "n2"}}
	return &flapScene{State: fsm.State{Level: fsm.Level, Nodes: nodes}, now: time.Unix(1_700_000_000, 0), owner: flapN1}
}

// assign gives the group to a node, which brings it up, the given number of seconds after the last event.
func (s *flapScene) assign(seconds int, to fsm.InstanceID, reason fsm.Reason) *fsm.Event {
	s.now = s.now.Add(time.Duration(seconds) * time.Second)
	e := &fsm.Event{Index: uint64(len(s.Events) + 1), At: s.now, Kind: fsm.EventOwnerChanged, Group: "web",
		From: s.owner, To: to, Reason: reason, Opened: !to.IsZero()}
	s.Events = append(s.Events, e)
	s.owner = to
	return e
}

func (s *flapScene) standby() fsm.InstanceID {
	if s.owner == flapN1 {
		return flapN2
	}
	return flapN1
}

// move moves the group to the other node after each of the stays, in seconds, and returns the last move.
func (s *flapScene) move(reason fsm.Reason, stays ...int) (last *fsm.Event) {
	for _, stay := range stays {
		last = s.assign(stay, s.standby(), reason)
	}
	return last
}

// flapping returns the result on a node with the status v, whose wall clock is at the given time after the
// last event.
func (s *flapScene) flapping(v nodestatus.VIPStatus, wallAge time.Duration) *nodestatus.Flapping {
	v.Name = "web"
	v.Epoch = uint64(len(s.Events))
	status := nodestatus.Status{VIPs: []nodestatus.VIPStatus{v}}
	describeFlapping(&s.State, &status, s.now.Add(wallAge))
	return status.VIPs[0].Flapping
}

func TestFlappingCountsFailovers(t *testing.T) {
	const failed = fsm.ReasonCheck
	var nobody fsm.InstanceID
	repeat := func(f func(s *flapScene)) func(*flapScene) {
		return func(s *flapScene) {
			for range 4 {
				f(s)
			}
		}
	}
	for _, tc := range []struct {
		name    string
		history func(s *flapScene)
		want    string
	}{
		{"three failovers", func(s *flapScene) { s.move(failed, 5, 5, 5) }, ""},
		{"four failovers", func(s *flapScene) { s.move(failed, 5, 5, 5, 5) }, "4 in 15s"},
		{"just within the window", func(s *flapScene) { s.move(failed, 0, 100, 100, 99) }, "4 in 4m59s"},
		{"just beyond the window", func(s *flapScene) { s.move(failed, 0, 100, 100, 100) }, ""},
		{"a long stay before the fourth", func(s *flapScene) { s.move(failed, 0, 5, 5, 200) }, "4 in 3m30s"},
		{"flapping slows down", func(s *flapScene) { s.move(failed, 0, 5, 5, 5, 119, 119, 119) }, "7 in 6m12s"},
		{"one failover long afterwards", func(s *flapScene) { s.move(failed, 0, 5, 5, 5, 300) }, ""},
		{"flapping resumes", func(s *flapScene) { s.move(failed, 0, 5, 5, 5, 150) }, "4 in 2m40s"},
		{"a drain during the flapping", func(s *flapScene) {
			s.move(failed, 0, 5, 5, 5)
			s.move(fsm.ReasonDrain, 119)
		}, "4 in 15s"},
		{"a drain after the group has settled", func(s *flapScene) {
			s.move(failed, 0, 5, 5, 5)
			s.move(fsm.ReasonDrain, 120)
		}, ""},
		{"a failback after each failover", repeat(func(s *flapScene) {
			s.move(fsm.ReasonLost, 10)
			s.move(fsm.ReasonPreempt, 10)
		}), "4 in 1m0s"},
		{"owners that never served", repeat(func(s *flapScene) { s.move(failed, 5).Opened = false }), ""},
		{"owners that served after a restart", repeat(func(s *flapScene) {
			s.move(failed, 5).Opened = false
			s.Events = append(s.Events, &fsm.Event{Kind: fsm.EventOwnerResumed, Group: "web", To: s.owner})
		}), "4 in 15s"},
		{"configuration changes in between", repeat(func(s *flapScene) {
			s.assign(1, s.owner, fsm.ReasonConfigChanged).Opened = false
			s.move(failed, 4)
		}), "4 in 15s"},
		{"quorate release", repeat(func(s *flapScene) { s.move(fsm.ReasonUnfit, 5).Released = "released-by-hand" }), ""},
		{"failovers through a time without an owner", repeat(func(s *flapScene) {
			next := s.standby()
			s.assign(4, nobody, fsm.ReasonNoHealthyNode)
			s.assign(1, next, fsm.ReasonCheckRecovered)
		}), "4 in 15s"},
		{"the service restarts on the only eligible node", repeat(func(s *flapScene) {
			s.assign(4, nobody, fsm.ReasonNoHealthyNode)
			s.assign(1, flapN1, fsm.ReasonCheckRecovered)
		}), ""},
		{"failovers of other groups", repeat(func(s *flapScene) { s.move(failed, 5).Group = "db" }), ""},
		{"the group was created again", func(s *flapScene) {
			s.move(failed, 0, 5, 5, 5)
			s.owner = nobody
			s.move(fsm.ReasonFirstOwner, 5)
		}, ""},
		{"a new leader's clock is slightly behind", func(s *flapScene) { s.move(failed, 0, 5, -2, 5) }, "4 in 12s"},
		{"the clock is set back between old failovers", func(s *flapScene) { s.move(failed, 0, 5, -86400, 5) }, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newFlapScene()
			tc.history(s)
			got := ""
			if f := s.flapping(nodestatus.VIPStatus{}, 0); f != nil {
				got = fmt.Sprintf("%d in %v", f.Failovers, time.Duration(f.PeriodMS)*time.Millisecond)
			}
			if got != tc.want {
				t.Errorf("failovers of the flapping group = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestFlappingByReason(t *testing.T) {
	causes := map[fsm.Reason]string{
		fsm.ReasonLost:            "n2 was unreachable",
		fsm.ReasonTakeoverTimeout: "n2 did not renew its lease in time",
		fsm.ReasonUnfit:           "n2 became ineligible",
		fsm.ReasonCheck:           "n2 failed a health check",
		fsm.ReasonNoHealthyNode:   "n2 failed a health check",
		fsm.ReasonNoLAN:           "n2 could not reach the clients' network",
	}
	for reason := fsm.ReasonFirstOwner; reason <= fsm.ReasonStartFailed; reason++ {
		s := newFlapScene()
		s.move(reason, 5, 5, 5, 5)
		var want *nodestatus.Flapping
		if cause, counts := causes[reason]; counts {
			want = &nodestatus.Flapping{Failovers: 4, PeriodMS: 15000, From: "n2", Reason: reason.String(), Cause: cause}
		}
		if diff := cmp.Diff(want, s.flapping(nodestatus.VIPStatus{}, 0)); diff != "" {
			t.Errorf("Flapping after four moves for %s differs (-want +got):\n%s", reason, diff)
		}
	}
}

// The cause is that of the last failover, also if a planned move has followed.
func TestFlappingPrefersTheOwnersReport(t *testing.T) {
	for want, report := range map[string]func(e *fsm.Event){
		"check haproxy failed on n2":      func(e *fsm.Event) { e.Why = "check haproxy" },
		"n2 lacked an address of its own": func(e *fsm.Event) { e.Why = "no-source-address" },
		"n2 had 40% packet loss":          func(e *fsm.Event) { e.Cause = fsm.LapseCause{Kind: fsm.CausePacketLoss, LossPercent: 40} },
		"n2 had released the group: " + nodestatus.DescribeReason("no-carrier"): func(e *fsm.Event) {
			e.Released = "no-carrier"
		},
	} {
		s := newFlapScene()
		report(s.move(fsm.ReasonLost, 5, 5, 5, 5))
		s.move(fsm.ReasonMove, 5)
		if got := s.flapping(nodestatus.VIPStatus{}, 0); got == nil || got.Cause != want {
			t.Errorf("Flapping = %+v, want the cause %q", got, want)
		}
	}
}

func TestFlappingEnds(t *testing.T) {
	const almost = flapSettleTime - time.Second
	type view = nodestatus.VIPStatus
	for _, tc := range []struct {
		name         string
		view         view
		wallAge      time.Duration
		reconfigured bool
		want         bool
	}{
		{name: "not settled yet", view: view{AssignedFor: almost}, wallAge: almost, want: true},
		{name: "settled", view: view{AssignedFor: flapSettleTime}, wallAge: flapSettleTime},
		{name: "restarted during the flapping", wallAge: almost, want: true},
		{name: "restarted or caught up later", wallAge: flapSettleTime},
		{name: "restarted with a clock in the past", wallAge: -24 * time.Hour},
		{name: "settled, and the clock was set back", view: view{AssignedFor: flapSettleTime}},
		{name: "the owner's clock is ahead", view: view{AssignedFor: almost, TakenOverHere: true}, wallAge: time.Hour, want: true},
		{name: "the owner's clock is behind", view: view{AssignedFor: almost, TakenOverHere: true}, wallAge: -time.Hour, want: true},
		{name: "settled on the owner", view: view{AssignedFor: flapSettleTime, TakenOverHere: true}, wallAge: -time.Hour},
		{name: "a later configuration change", view: view{TakenOverHere: true}, wallAge: time.Hour, reconfigured: true},
	} {
		s := newFlapScene()
		s.move(fsm.ReasonCheck, 5, 5, 5, 5)
		if tc.reconfigured {
			s.assign(0, s.owner, fsm.ReasonConfigChanged)
		}
		if got := s.flapping(tc.view, tc.wallAge) != nil; got != tc.want {
			t.Errorf("%s: the group flaps = %t, want %t", tc.name, got, tc.want)
		}
	}
}

// BenchmarkDescribeFlapping covers the worst case: a full history, and many groups that have all just moved.
func BenchmarkDescribeFlapping(b *testing.B) {
	s := newFlapScene()
	var status nodestatus.Status
	for i := range config.MaxGroups {
		status.VIPs = append(status.VIPs, nodestatus.VIPStatus{Name: fmt.Sprint("g", i)})
	}
	for i := range fsm.HistoryLength {
		s.move(fsm.ReasonLost, 0).Group = status.VIPs[i%len(status.VIPs)].Name
	}
	for b.Loop() {
		describeFlapping(&s.State, &status, s.now)
	}
}
