package history

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

const testTick = 50 * time.Millisecond

var errRejected = errors.New("rejected")

// An outboxRig is the Recorder of a single leader. The test plays the part of Raft and of the groups.
type outboxRig struct {
	*Recorder
	stop     fsm.NodeHookResult // the result of the stop hook; zero if it has not run
	proposed []*fsm.Report
}

func newOutboxRig() *outboxRig {
	self := fsm.Node{ID: fsm.InstanceID{1}}
	s := core.NewNodeState(core.Config{
		Self:          self,
		StartedAt:     election.Instant(time.Hour),
		Lease:         4 * testTick,
		RenewInterval: testTick,
	})
	s.SetState(&fsm.State{
		Level:    fsm.Level,
		Nodes:    map[fsm.InstanceID]fsm.Node{self.ID: self},
		Document: fsm.Document{Groups: []fsm.Group{{Name: "web"}}, Checks: []fsm.Check{{Name: "app"}}},
	})
	s.SetVoterLog(election.VoterLog{Last: election.VoterSet{Voters: []fsm.InstanceID{self.ID}}, LastCommitted: true})
	s.Leader = core.LeaderChanged{ID: self.ID, Self: true}
	return &outboxRig{Recorder: New(s, nil)}
}

func (r *outboxRig) HookResults() iter.Seq[HookResults] {
	failed := isFailure(r.stop)
	return slices.Values([]HookResults{{Group: "web", Stop: r.stop, StopKnown: failed, AnyFailed: failed}})
}

func (r *outboxRig) FailingChecks() iter.Seq[string] { return slices.Values([]string{"app"}) }

func (r *outboxRig) failStopHook() {
	r.stop = fsm.NodeHookResult{Group: "web", Node: r.shared.Self.ID, Hook: "backup", Error: "exit status 1"}
	r.OnStopFailed(r.stop)
	r.OnHookFinished()
}

func (r *outboxRig) addTimings(n int) {
	r.AddTimings(fsm.Report{Opened: make([]fsm.TakeoverTiming, n)})
}

// run lets d pass, and returns the kinds of the reports that were proposed meanwhile.
func (r *outboxRig) run(d time.Duration) (kinds []string) {
	for range d / testTick {
		r.shared.BeginStep(r.shared.Now.Add(testTick))
		r.OnTick(Tick{Due: r.shared.Now})
		r.Flush(r)
		for _, e := range r.shared.Effects {
			report := e.(core.Propose).Command.Report
			r.proposed = append(r.proposed, report)
			kinds = append(kinds, kindOf(report))
		}
	}
	return kinds
}

func (r *outboxRig) finishLast(err error) { r.OnProposed(r.proposed[len(r.proposed)-1], err) }

func kindOf(report *fsm.Report) (kind string) {
	if len(report.Opened) > 0 {
		kind += "timings"
	}
	if len(report.NodeHooks) > 0 {
		kind += "hooks"
	}
	if len(report.HealthChanges) > 0 {
		kind += "health"
	}
	return kind
}

// Every stream always has something to report. One of them fails each time, or none does.
func TestStreamsDoNotStarveEachOther(t *testing.T) {
	all := []string{"timings", "hooks", "health"}
	for _, rejected := range append(all, "none") {
		r := newOutboxRig()
		r.failStopHook() // never applied, and so reported again and again
		r.addTimings(1000 * maxReportItems)
		counts := map[string]int{}
		const rounds = 5
		for round := range rounds {
			r.ObserveCheck("app", round%2 == 0)
			before := maps.Clone(counts)
			for range 3 * time.Second / testTick {
				for _, kind := range r.run(testTick) {
					counts[kind]++
					if kind == rejected {
						r.finishLast(errRejected)
					} else {
						r.finishLast(nil)
					}
				}
			}
			for _, kind := range all {
				if kind != rejected && counts[kind] == before[kind] {
					t.Errorf("with %s rejected, round %d of 3 s had no report of %s, want at least one",
						rejected, round, kind)
				}
			}
		}
		if counts["hooks"] > 3*rounds || rejected != "none" && counts[rejected] < 2 {
			t.Errorf("with %s rejected, the reports in 15 s = %v, want retries, and at most 15 of hooks", rejected, counts)
		}
	}
}

func TestOneReportIsInFlight(t *testing.T) {
	r := newOutboxRig()
	r.failStopHook()
	r.addTimings(1)
	r.ObserveCheck("app", true)
	if got := r.run(time.Minute); !slices.Equal(got, []string{"hooks"}) {
		t.Fatalf("reports while no result arrives = %q, want only hooks", got)
	}
	r.finishLast(errRejected)
	if got := r.run(retryDelay - testTick); got != nil {
		t.Fatalf("reports within retryDelay of a failure = %q, want none", got)
	}
	if got := r.run(time.Minute); !slices.Equal(got, []string{"timings"}) {
		t.Errorf("reports after retryDelay = %q, want only timings", got)
	}
}

// A stopping node has one second to record the failure of a stop hook, less than a proposal may take.
func TestStopFailureOvertakesOtherReports(t *testing.T) {
	r := newOutboxRig()
	r.addTimings(1)
	r.run(reportDelay)
	r.shared.Stopping = true
	r.failStopHook()
	if got := r.run(testTick); !slices.Equal(got, []string{"hooks"}) {
		t.Fatalf("reports of a stopping node whose timings have no result = %q, want hooks", got)
	}
	r.OnProposed(r.proposed[0], errRejected)
	if got := r.run(time.Second); got != nil {
		t.Fatalf("reports after the late result of the timings = %q, want none while hooks is in flight", got)
	}
	r.finishLast(errRejected)
	if got := r.run(stoppingHookReportInterval); !slices.Equal(got, []string{"hooks"}) {
		t.Errorf("reports of a stopping node after a failure = %q, want hooks again", got)
	}
}
