package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestHangingNotificationsDelayNoTakeover(t *testing.T) {
	t.Parallel()
	mail := serviceParts[1:]
	c := newHookCluster(t, func(e *Env) {
		e.Document.Hooks = fsm.Hooks{Active: mail, Backup: mail, Fault: mail, Timeout: 20 * time.Second}
	})
	notifications := 0
	c.services.behave = func(_ *host, run core.RunHook) hookBehavior {
		if run.Argv[0] == mail[0] {
			notifications++
			return hookBehavior{result: hookHangs}
		}
		return hookBehavior{took: slowHookTime}
	}
	c.move("web", c.n2)
	c.wantHistory("n1 VIP down", stops("n1"), prepares("n2"), serves("n2"))
	e := c.wantTakeover(fsm.ReasonMove, fsm.StopSucceeded)
	c.wantDuration("the wait for the previous owner", e.Phases.Stopped, slowHookTime)
	c.Run(25 * time.Second)
	if st := c.state(c.n2); notifications != 2 || st.StopFailures != nil || st.HookFailure("web") != "" {
		c.fail("after %d notifications have timed out, the failures on record are %v and %q; want 2 and none",
			notifications, st.StopFailures, st.HookFailure("web"))
	}
}

func TestIsolatedRestartStopsService(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		edit    func(*Env)
		prepare func(*hookCluster)
	}{
		"before_active":   {},
		"only active":     {edit: withoutBeforeActive},
		"no record":       {prepare: func(c *hookCluster) { c.n1.serviceRecord = core.ServiceRecord{} }},
		"outdated record": {prepare: func(c *hookCluster) { c.n1.serviceRecord.Own = nil }},
		"old snapshot": {prepare: func(c *hookCluster) {
			c.raft.Compact(c.n1.i)
			doc := c.state(c.n1).Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].Hooks.Backup = []string{serviceParts[0], "new"}
			c.replaceDocument(doc)
			c.Run(time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var edits []func(*Env)
			if tt.edit != nil {
				edits = append(edits, tt.edit)
			}
			c := newHookCluster(t, edits...)
			if tt.prepare != nil {
				tt.prepare(c)
			}
			var ran [][]string
			c.services.behave = func(h *host, run core.RunHook) hookBehavior {
				if h == c.n1 {
					ran = append(ran, run.Argv)
				}
				return hookBehavior{took: testLease}
			}
			want := [][]string{c.state(c.n1).Document.Groups[0].Hooks.Backup}
			c.isolate(c.n1.i)
			c.n1.restart(10 * time.Millisecond)
			c.Run(4 * testLease)
			if runs := c.services.service(c.n1, "web").isRunning(); runs || !cmp.Equal(ran, want) {
				c.fail("four leases after the restart, the service runs = %t and n1 ran %q; want false and %q",
					runs, ran, want)
			}
			c.healNetwork()
			c.Run(5 * time.Second)
		})
	}
}

// A stop hook that fails in the first run of a daemon counts only if the service may be running.
func TestFailedStopAfterRestart(t *testing.T) {
	t.Parallel()
	handOver := func(c *hookCluster) { c.move("web", c.n2); c.runUntil("n2 active succeeds") }
	failStops := func(c *hookCluster) {
		c.behaviors["n1 backup"] = hookBehavior{result: hookFails}
		c.behaviors["n1 fault"] = hookBehavior{result: hookFails}
	}
	failOver := func(c *hookCluster) {
		failStops(c)
		c.n1.reportHealth(false)
		c.runUntil("n2 active succeeds")
		c.Run(2 * time.Second)
	}
	for name, tt := range map[string]struct {
		before func(*hookCluster)
		want   bool
	}{
		"a crash of the owner":  {func(*hookCluster) {}, true},
		"a successful stop":     {handOver, false},
		"a failed stop":         {failOver, true},
		"a crash while cut off": {func(c *hookCluster) { c.isolate(c.n1.i) }, true},
	} {
		for _, hasRecord := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, record %t", name, hasRecord), func(t *testing.T) {
				c := newHookCluster(t)
				tt.before(c)
				failStops(c)
				c.n1.kill()
				if !hasRecord {
					c.n1.serviceRecord = core.ServiceRecord{}
				}
				for run := 1; run <= 2; run++ {
					c.Run(3 * time.Second)
					c.n1.start()
					c.Run(3 * time.Second)
					c.healNetwork()
					c.Run(5 * time.Second)
					if got := isFailureOnRecord(c.state(c.n2), c.services.service(c.n1, "web")); got != tt.want {
						c.fail("after restart %d, the failure of n1 is on record = %t, want %t", run, got, tt.want)
					}
					c.n1.kill()
				}
			})
		}
	}
}

// The failure must reach the history even if the node starts the service again as soon as it has a quorum.
func TestFailedStopWithoutQuorumIsRecorded(t *testing.T) {
	t.Parallel()
	for i := range 12 {
		t.Run(fmt.Sprint("timing ", i), func(t *testing.T) {
			c := newHookCluster(t, withoutBeforeActive)
			c.behaviors["n1 backup"] = hookBehavior{result: hookFails}
			c.behaviors["n1 active"] = hookBehavior{took: 10 * time.Millisecond}
			c.isolate(c.n1.i)
			c.isolate(c.n2.i)
			c.n1.restart(10 * time.Millisecond)
			c.Run(4*time.Second + time.Duration(i)*137*time.Millisecond)
			c.healNetwork()
			c.Run(10 * time.Second)
			if !slices.ContainsFunc(c.state(c.n2).Events, func(e *fsm.Event) bool { return e.Kind == fsm.EventHookFailed }) {
				c.fail("no hook-failed event after %q, want one", c.history())
			}
		})
	}
}

func TestFailedStopOfRemovedGroupIsReported(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t)
	web := c.state(c.n1).Document.Groups[0]
	isReported := func() bool {
		return slices.ContainsFunc(c.n1.agent.Core().Shared.HostProblems(), func(p nodestatus.Problem) bool {
			return p.Code == nodestatus.CodeRemovedGroupNotStopped
		})
	}
	c.behaviors["n1 backup"] = hookBehavior{result: hookFails}
	c.replaceGroups()
	c.Run(3 * time.Second)
	if !isReported() {
		c.fail("n1 reports no problem after the stop hook of a removed group failed, want one")
	}
	clear(c.behaviors)
	c.replaceGroups(web)
	c.Run(3 * time.Second)
	if isReported() {
		c.fail("n1 still reports the problem after the group was added again, want none")
	}
}
