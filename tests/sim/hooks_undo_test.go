package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// This file tests the moves that are undone, because the service fails to stop on the old owner.

const failsToStop = "n1 VIP down, n1 backup begins, n1 backup fails"

func (c *hookCluster) failStop(node string) {
	for _, hook := range []string{" backup", " fault"} {
		c.behaviors[node+hook] = hookBehavior{slowHookTime, hookFails}
	}
}

// withPartner adds the group db, which must be together with web and has the same hooks.
func withPartner(e *Env) {
	db := e.Document.Groups[0]
	db.Name, db.Addresses, db.VRRP, db.Checks = "db", Addresses[1:2], fsm.VRRP{}, nil
	db.Together = []string{"web"}
	e.Document.Groups = append(e.Document.Groups, db)
}

// count returns how often the history has the event.
func (c *hookCluster) count(event string) int {
	return len(slices.DeleteFunc(c.history(), func(e string) bool { return e != event }))
}

// wantOwners lets the cluster come to rest, and checks that the groups are on the given hosts and stay there.
func (c *hookCluster) wantOwners(want ...*host) {
	c.t.Helper()
	c.Run(15 * time.Second)
	events := len(c.services.timeline)
	c.Run(30 * time.Second)
	for i, h := range want {
		if got := c.Holder(i); got != h {
			c.fail("%v is not on n%d; history: %q", Addresses[i], h.i+1, c.history())
		}
	}
	if later := c.history()[events:]; len(later) > 0 {
		c.fail("the cluster has not come to rest after 15 s, and continues with %q", later)
	}
}

func TestFailedStopUndoesUnforcedMove(t *testing.T) {
	t.Parallel()
	setPriority := func(node string, priority uint8) func(*hookCluster) {
		return func(c *hookCluster) {
			c.changeEveryGroup(func(g *fsm.Group) {
				g.Preempt.Yes = true
				g.Priority = map[string]uint8{"n1": 200, "n2": 150, node: priority}
			})
		}
	}
	for name, handOver := range map[string]func(*hookCluster){
		"move":       plannedHandovers["move"],
		"drain":      plannedHandovers["drain"],
		"preemption": setPriority("n2", 250),
		"priority 0": setPriority("n1", 0),
	} {
		for _, result := range []hookResult{hookFails, hookHangs} {
			t.Run(name+"/"+result.String(), func(t *testing.T) {
				c := newHookCluster(t)
				c.behaviors["n1 backup"] = hookBehavior{slowHookTime, result}
				handOver(c)
				c.wantOwners(c.n1)
				c.wantHistory("n1 VIP down, n1 backup begins, n1 backup "+result.String(), prepares("n1"), serves("n1"))
				e := c.wantTakeover(fsm.ReasonStopFailed, fsm.StopSucceeded)
				recorded, _ := e.Outage()
				c.wantDuration("the outage on record", recorded, c.lastOutage()-testLease)
			})
		}
	}
}

// The history learns only after a second that a node has brought the group up.
func TestFailedStopUndoesMoveRightAfterTakeover(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t)
	c.behaviors["n2 active"] = hookBehavior{}
	c.behaviors["n2 backup"] = hookBehavior{result: hookFails}
	c.move("web", c.n2)
	c.runUntil("n2 VIP up")
	c.move("web", c.n1)
	c.wantOwners(c.n2)
	if n := c.count("n1 before_active begins"); n != 0 {
		c.fail("n1 started the service %d times although it still ran on n2, want 0", n)
	}
}

func TestFailoverProceedsAfterFailedStop(t *testing.T) {
	t.Parallel()
	duringMove := func(fault func(*hookCluster)) func(*hookCluster) {
		return func(c *hookCluster) {
			c.move("web", c.n2)
			c.runUntil("n1 backup begins")
			fault(c)
		}
	}
	for name, fault := range map[string]func(*hookCluster){
		"graceful stop":               plannedHandovers["graceful stop"],
		"failed check":                plannedHandovers["failed check"],
		"graceful stop during a move": duringMove(plannedHandovers["graceful stop"]),
		"failed check during a move":  duringMove(plannedHandovers["failed check"]),
	} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t)
			c.failStop("n1")
			fault(c)
			c.runUntil("n2 active succeeds")
			c.Run(historyReportTime)
			c.wantDuration("the outage", c.lastOutage(), 2*slowHookTime)
			if e := c.wantTakeover(c.state(c.n2).Assignments["web"].Reason, fsm.StopHookFailed); e.To != c.n2.node.ID {
				c.fail("the group went to %s, want n2", e.To.Short())
			}
			if !isFailureOnRecord(c.state(c.n2), c.services.service(c.n1, "web")) {
				c.fail("stop hook failures on record = %v, want that of n1", c.state(c.n2).StopFailures)
			}
		})
	}
}

// The old owner runs its health check once the stop hook has failed, to distinguish a busy service from one that hangs.
func TestHealthCheckDecidesAfterFailedStop(t *testing.T) {
	t.Parallel()
	const (
		passed, failed = core.RunPassed, core.RunFailed
		quick, slow    = 50 * time.Millisecond, 1500 * time.Millisecond
	)
	type runs = []core.RunOutcome
	weighted := func(c *fsm.Check) { c.Weight = -10 }
	throughVIP := func(c *fsm.Check) { c.Process, c.TCP = "", "10.0.0.200:80" }
	for name, tt := range map[string]struct {
		edit    func(*fsm.Check)
		runs    runs // the first is from before the move, and the last repeats
		runTime time.Duration
		owner   int
		delay   time.Duration // from the failure of the hook to the verdict
	}{
		"it passes":               {nil, runs{passed, passed}, quick, 0, quick},
		"it has failed earlier":   {nil, runs{failed, passed}, slow, 0, slow},
		"it fails twice":          {nil, runs{passed, failed, failed, passed}, quick, 0, 450 * time.Millisecond},
		"it keeps failing":        {nil, runs{passed, failed}, quick, 1, time.Second},
		"it fails slowly":         {nil, runs{passed, failed}, slow, 1, slow},
		"it has a weight":         {weighted, runs{passed, failed}, quick, 1, time.Second},
		"it goes through the VIP": {throughVIP, runs{passed, failed}, quick, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t, func(e *Env) {
				if tt.edit != nil {
					tt.edit(&e.Document.Checks[0])
				}
			})
			report := func(request uint64) {
				c.n1.post(core.CheckResult{Check: serviceCheck, Pass: true, LastRun: tt.runs[0], Request: request})
				tt.runs = tt.runs[min(1, len(tt.runs)-1):]
			}
			isRunning := false
			c.onRunCheck = func(h *host, run core.RunCheck) {
				if h != c.n1 || !run.Unlimited {
					return
				}
				if c.count("n1 backup fails") == 0 {
					t.Error("n1 runs its health check before the stop hook has failed, want no extra run in an ordinary move")
				}
				if isRunning {
					t.Error("n1 requests a run of its health check before the last has ended, want one at a time")
				}
				isRunning = true
				c.after(tt.runTime, func() {
					isRunning = false
					report(run.Gen)
				})
			}
			c.failStop("n1")
			report(0)
			c.move("web", c.n2)
			c.wantOwners(c.hosts[tt.owner])
			c.wantDuration("the outage", c.lastOutage(), 2*slowHookTime+tt.delay)
		})
	}
}

// The stop of the target's daemon is no failover away from the old owner, also in a second attempt.
func TestFollowerReturnsAgainIfTargetStops(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t, withPartner)
	c.services.behave = func(h *host, run core.RunHook) hookBehavior {
		if h == c.n1 && run.Group == "db" && run.Hook.IsStop() {
			return hookBehavior{2 * slowHookTime, hookFails}
		}
		return hookBehavior{}
	}
	c.move("web", c.n2)
	c.wantOwners(c.n1, c.n1)
	c.changeEveryGroup(func(g *fsm.Group) { g.Priority = map[string]uint8{"n3": 200} })
	c.Run(time.Second)
	c.move("web", c.n2)
	c.Run(slowHookTime)
	c.n2.post(core.Stop{})
	c.wantOwners(c.n1, c.n1)
}

// The target has stopped waiting for an old owner that was cut off, and may have newer data by the time that the
// hook fails there.
func TestNoReturnAfterStartElsewhere(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t)
	c.campaign(c.n3.i, raftmodel.Forced)
	c.Run(time.Second)
	c.behaviors["n1 backup"] = hookBehavior{result: hookHangs}
	c.move("web", c.n2)
	c.runUntil("n1 backup begins")
	c.isolate(c.n1.i)
	c.runUntil("n2 before_active begins")
	c.healNetwork()
	c.wantOwners(c.n2)
}

func TestReturnSurvivesLossOfLeaderOrTarget(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]int{"target": 1, "leader": 2} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t)
			c.campaign(c.n3.i, raftmodel.Forced)
			c.Run(time.Second)
			c.failStop("n1")
			c.drain(c.n1)
			c.runUntil("n1 backup begins")
			c.Run(slowHookTime - 50*time.Millisecond)
			c.hosts[lost].kill()
			c.wantOwners(c.n1)
			c.wantHistory(failsToStop, prepares("n1"), serves("n1"))
		})
	}
}

func TestDrainAfterReturnTriesAgain(t *testing.T) {
	t.Parallel()
	renewDrain := func(c *hookCluster) {
		for _, a := range c.state(c.n3).RenewDrain(c.n1.node.ID) {
			c.submitCommand(fsm.Command{Assign: &a})
		}
	}
	for name, tt := range map[string]struct{ first, second func(*hookCluster) }{
		"first drain":    {plannedHandovers["move"], plannedHandovers["drain"]},
		"repeated drain": {plannedHandovers["drain"], renewDrain},
	} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t)
			c.failStop("n1")
			tt.first(c)
			c.wantOwners(c.n1)
			clear(c.behaviors)
			tt.second(c)
			c.wantHistory(failsToStop, prepares("n1"), serves("n1"), "n1 VIP down", stops("n1"), prepares("n2"), serves("n2"))
		})
	}
}

func TestReturnedGroupStillFailsOver(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t)
	c.failStop("n1")
	c.drain(c.n1)
	c.wantOwners(c.n1)
	c.n1.reportHealth(false)
	c.wantOwners(c.n2)
}

// Each case names the stop hooks that fail, as "NODE GROUP". No group may pass back and forth.
func TestFailedStopOfGroupsThatAreTogether(t *testing.T) {
	t.Parallel()
	moveWeb, drain := plannedHandovers["move"], plannedHandovers["drain"]
	excludeN1 := func(groups ...string) func(*hookCluster) {
		return func(c *hookCluster) {
			c.changeEveryGroup(func(g *fsm.Group) {
				if slices.Contains(groups, g.Name) {
					g.Priority = map[string]uint8{"n1": 0, "n2": 150}
				}
			})
		}
	}
	for name, tt := range map[string]struct {
		failing  []string
		handOver func(*hookCluster)
		web, db  int // the indexes of the final owners
	}{
		"the follower pulls the group back": {[]string{"n1 db"}, moveWeb, 0, 0},
		"the follower returns too":          {[]string{"n1 web"}, moveWeb, 0, 0},
		"both fail":                         {[]string{"n1 web", "n1 db"}, drain, 0, 0},
		"drain":                             {[]string{"n1 db"}, drain, 0, 0},
		"priority 0 for both":               {[]string{"n1 db"}, excludeN1("web", "db"), 0, 0},
		"priority 0 for the partner":        {[]string{"n1 db"}, excludeN1("web"), 0, 0},
		"each fails on another host":        {[]string{"n1 db", "n2 web"}, moveWeb, 1, 0},
		"the partner fails over":            {[]string{"n1 db"}, plannedHandovers["failed check"], 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t, withPartner)
			c.services.behave = func(h *host, run core.RunHook) hookBehavior {
				if run.Hook.IsStop() && slices.Contains(tt.failing, h.node.Name+" "+run.Group) {
					return hookBehavior{slowHookTime, hookFails}
				}
				return hookBehavior{took: 50 * time.Millisecond}
			}
			tt.handOver(c)
			c.wantOwners(c.hosts[tt.web], c.hosts[tt.db])
			for _, failing := range tt.failing {
				if n := c.count(strings.TrimSuffix(failing, " web") + " backup fails"); n != 1 {
					c.fail("the stop hook of %s failed %d times, want once; history: %q", failing, n, c.history())
				}
			}
		})
	}
}
