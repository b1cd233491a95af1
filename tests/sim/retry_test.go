package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	svc "github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// This file tests what happens to a failed service if no other node is better than its owner.

// withOwnerCheck gives the group web an owner-only health check.
func withOwnerCheck(e *Env) { addOwnerCheck(&e.Document, &e.Document.Groups[0]) }

// withoutStandbys leaves n1 as the only node that may hold the group web.
func withoutStandbys(e *Env) { e.Document.Groups[0].Priority = map[string]uint8{"n2": 0, "n3": 0} }

func withRelease(e *Env) { e.Document.Groups[0].WhenAllFail = fsm.AllFailRelease }

func (c *hookCluster) crash(h *host) { c.services.service(h, "web").crashed = true }

// runToFirst advances the simulation until the event occurs, and returns how long that took. It clears
// the history first.
func (c *hookCluster) runToFirst(event string) time.Duration {
	c.t.Helper()
	began := c.now
	c.services.timeline = nil
	c.runUntil(event)
	return c.now - began
}

// recoverFor makes the owner-only health check pass only once a service has run for d without a stop.
func (c *hookCluster) recoverFor(d time.Duration) {
	c.services.passesOwnerCheck = func(s *service) bool {
		for _, e := range slices.Backward(c.services.timeline) {
			if e.what == s.String()+" active begins" {
				return s.isRunning() && !s.crashed && c.now-e.at >= d
			}
		}
		return false
	}
}

const faultsN1 = "n1 fault begins, n1 fault succeeds"

func TestCrashedServiceRestartsInPlace(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t, withOwnerCheck, withoutStandbys)
	epoch := c.state(c.n1).Assignments["web"].Epoch
	c.crash(c.n1)
	c.wantHistory("n1 VIP down", faultsN1, stops("n1"), prepares("n1"), serves("n1"))
	st := c.state(c.n1)
	isRestart := func(e *fsm.Event) bool {
		return e.Kind == fsm.EventOwnerResumed && e.Why == nodestatus.ReasonServiceRestarted
	}
	if got := st.Assignments["web"].Epoch; got != epoch || !slices.ContainsFunc(st.Events, isRestart) {
		c.fail("after the restart: epoch %d, event recorded = %t; want epoch %d and an event",
			got, slices.ContainsFunc(st.Events, isRestart), epoch)
	}
}

func TestActiveHookRestartsServiceInPlace(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t, withOwnerCheck, withoutStandbys, withoutBeforeActive)
	c.crash(c.n1)
	c.wantHistory("n1 VIP down, n1 fault begins, n1 VIP up, n1 fault succeeds", stops("n1"),
		"n1 active begins, n1 active succeeds")
}

func TestStandbyComesBeforeRestartInPlace(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t, withOwnerCheck)
	c.crash(c.n1)
	c.wantHistory("n1 VIP down", faultsN1, prepares("n2"), serves("n2"), stops("n1"))
}

// Each crash soon after a start doubles the delay, and a stable service resets it.
func TestRestartDelayDoublesInCrashLoop(t *testing.T) {
	t.Parallel()
	c := newHookCluster(t, withOwnerCheck, withoutStandbys)
	for _, step := range []struct{ uptime, delay time.Duration }{
		{time.Second, 5 * time.Second},
		{time.Second, 10 * time.Second},
		{time.Second, 20 * time.Second},
		{svc.StableAfter + 2*time.Second, 5 * time.Second},
	} {
		c.Run(step.uptime)
		c.crash(c.n1)
		c.wantDuration("the time from a crash to the restart", c.runToFirst("n1 VIP down"), step.delay)
		c.runUntil("n1 active succeeds")
	}
}

func TestNoRestartInPlace(t *testing.T) {
	t.Parallel()
	withoutStartHooks := func(e *Env) {
		withoutBeforeActive(e)
		e.Document.Groups[0].Hooks.Active = nil
	}
	holdWithoutQuorum := func(e *Env) { e.Document.Groups[0].OnQuorumLoss = fsm.QuorumLossHold }
	for name, tt := range map[string]struct {
		edit func(*Env)
		fail func(*hookCluster)
	}{
		"without a start hook": {withoutStartHooks, func(c *hookCluster) { c.crash(c.n1) }},
		"for an ordinary health check": {func(*Env) {}, func(c *hookCluster) {
			c.n1.post(core.CheckResult{Check: serviceCheck, Reason: "it is down"})
		}},
		"for a service that recovers in time": {func(*Env) {}, func(c *hookCluster) {
			c.crash(c.n1)
			c.after(svc.MinDelay/2, func() { c.services.service(c.n1, "web").crashed = false })
		}},
		"without a quorum": {holdWithoutQuorum, func(c *hookCluster) {
			c.isolate(c.n1.i)
			c.crash(c.n1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t, withOwnerCheck, withoutStandbys, tt.edit)
			c.services.passesOwnerCheck = func(s *service) bool { return !s.crashed }
			tt.fail(c)
			c.Run(3 * svc.MinDelay)
			if got := c.history(); len(got) > 0 {
				c.fail("history of the service = %q, want no hook and no interruption", got)
			}
		})
	}
}

func TestRerunRestartsFailedService(t *testing.T) {
	t.Parallel()
	for name, policy := range map[string]func(*Env){"keep": func(*Env) {}, "release": withRelease} {
		t.Run(name, func(t *testing.T) {
			c := newHookCluster(t, withOwnerCheck, withoutStandbys, policy)
			c.behaviors["n1 fault"] = hookBehavior{}
			c.behaviors["n1 backup"] = hookBehavior{}
			c.crash(c.n1)
			c.Run(time.Second)
			if err := c.n1.rerunHooks("web"); err != nil {
				c.fail("rerun of a failed service = %v, want nil", err)
			}
			c.wantDuration("the time from the rerun to the start", c.runToFirst("n1 before_active begins"), 0)
		})
	}
}

// newRecoveringCluster returns a cluster whose standbys are drained, and whose service has failed on n1
// and has been started there again. From now on, a service needs a recovery of the given length.
func newRecoveringCluster(t *testing.T, recovery time.Duration, edits ...func(*Env)) *hookCluster {
	c := newHookCluster(t, append(edits, withOwnerCheck)...)
	c.drain(c.n2)
	c.drain(c.n3)
	c.recoverFor(recovery)
	c.runUntil("n1 active succeeds")
	return c
}

// A recovery that outlasts the start period must finish once the delay has grown enough.
func TestLongRecoveryFinishes(t *testing.T) {
	t.Parallel()
	for name, policy := range map[string]func(*Env){"keep": func(*Env) {}, "release": withRelease} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveringCluster(t, 18*time.Second, policy)
			c.Run(4 * time.Second)
			if isUp := c.Holder(0) != nil; isUp != (name == "keep") {
				c.fail("the VIP is up after the start period = %t, want %t", isUp, !isUp)
			}
			c.Run(50 * time.Second)
			starts := strings.Count(strings.Join(c.history(), ","), "n1 before_active begins")
			works := c.services.passesOwnerCheck(c.services.service(c.n1, "web"))
			if starts != 3 || !works || c.Holder(0) != c.n1 {
				c.fail("%d starts, the service works = %t, history %q; want 3 starts, the last of which works behind the VIP",
					starts, works, c.history())
			}
		})
	}
}

// A service that keeps running without an owner must stop before it can run anywhere else.
func TestUnownedServiceStops(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*hookCluster){
		"another node takes the group": func(c *hookCluster) { c.undrain() },
		"the node loses its quorum":    func(c *hookCluster) { c.isolate(c.n1.i) },
		"the node is drained":          func(c *hookCluster) { c.drain(c.n1) },
		"the daemon stops":             func(c *hookCluster) { c.n1.post(core.Stop{}) },
		"the group is deleted":         func(c *hookCluster) { c.replaceGroups() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newRecoveringCluster(t, time.Hour, withRelease)
			c.runToFirst("n1 VIP down")
			c.Run(time.Second)
			if got := c.history(); len(got) != 1 {
				c.fail("history after the release = %q, want no stop hook", got)
			}
			event(c)
			if took := c.runToFirst("n1 fault succeeds"); took > slowHookTime+time.Second {
				c.fail("the service stopped after %v, want the stop hook to begin at once", took)
			}
		})
	}
}

// An operator who removes a mistyped health check must get the VIPs back without waiting for its backoff.
func TestRemovedOwnerCheckEndsBackoff(t *testing.T) {
	t.Parallel()
	c := newRecoveringCluster(t, time.Hour, withRelease)
	c.runToFirst("n1 VIP down")
	web := c.state(c.n1).Document.Groups[0]
	web.Checks = []string{serviceCheck}
	doc := c.state(c.n1).Document
	doc.Groups = []fsm.Group{web}
	doc.Checks = doc.Checks[:1]
	c.replaceDocument(doc)
	if took := c.runToFirst("n1 VIP up"); took > 4*slowHookTime {
		c.fail("the VIP came up %v after the health check was removed, want only the time of three hooks", took)
	}
}

// Starts that fail while no node serves the group interrupt nothing, also if a health check fails on all
// nodes meanwhile. They must not delay a later failover.
func TestFailuresAtColdStartDoNotDelayFailover(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newHookCluster(t)
	setHealth := func(pass bool, hosts ...*host) {
		for _, h := range hosts {
			h.post(core.CheckResult{Check: serviceCheck, Pass: pass, Reason: "it is down"})
		}
	}
	for _, h := range c.hosts {
		c.behaviors[h.node.Name+" before_active"] = hookBehavior{slowHookTime, hookFails}
	}
	c.move("web", c.n2)
	setHealth(false, c.hosts...)
	c.Run(4 * time.Minute)
	delete(c.behaviors, "n1 before_active")
	c.Run(70 * time.Second)
	clear(c.behaviors)
	setHealth(true, c.hosts...)
	setHealth(false, c.n1)
	c.Run(70 * time.Second)
	if owner := c.Holder(0); owner == nil || owner == c.n1 {
		c.fail("the group has not left n1 more than a minute after the other nodes became healthy, want a failover")
	}
}
